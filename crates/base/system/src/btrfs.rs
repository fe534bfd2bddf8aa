//! Decides which files btrfs overwrites in place.
//!
//! A file that is *marked* (`chattr +C`) needs no free space for that. But it has no checksums, without which btrfs cannot
//! tell a good copy from a stale one, and silently serves either. So files are marked only on a *plain* file system, which
//! is known to have one device and one copy of the data. A new file is marked if its directory is.

use std::io::{self, BufRead, BufReader};
use std::os::fd::{AsRawFd, OwnedFd};
use std::os::unix::fs::{MetadataExt, chown};
use std::path::{Path, PathBuf};

use rustix::fs::{IFlags, Mode, OFlags};
use rustix::io::Errno;

use crate::disk::{self, Disk, RealDisk, is_full, remove_if_there};

const MAGIC: u32 = 0x9123_683e;

/// A file is copied in pieces of this length.
const PIECE_BYTES: usize = 1 << 20;

/// The most that is read of a file of the kernel, bytes.
const INFO_BYTES_MAX: u64 = 4096;

/// The depth of the folders in a data directory.
const DEPTH_MAX: usize = 3;

/// Marks a directory if the file system is plain, so that its future files are overwritten in place. Otherwise removes a
/// mark, which it may have inherited.
pub fn mark_if_plain(disk: &dyn Disk, dir: &Path) {
    let Some((opened, flags)) = disk.machine_path(dir).and_then(|dir| flags(&dir)) else { return };
    let wanted = if is_plain(&opened) { flags | IFlags::NOCOW } else { flags - IFlags::NOCOW };
    // Without the mark, the directory is still usable. A server tries again to remove one.
    let _ = rustix::fs::ioctl_setflags(&opened, wanted);
}

/// Whether a file lacks the mark that a new one in its directory would have.
pub fn is_still_copied(disk: &dyn Disk, path: &Path) -> bool {
    disk.machine_path(path).and_then(|path| marks(&path)) == Some((false, true))
}

/// Whether btrfs keeps no checksums for a file, but would for a new one in its directory.
pub fn lacks_checksums(disk: &dyn Disk, path: &Path) -> bool {
    disk.machine_path(path).and_then(|path| marks(&path)) == Some((true, false))
}

/// Whether a file and its directory are marked; `None` if they are not on btrfs.
fn marks(path: &Path) -> Option<(bool, bool)> {
    let is_marked = |path| flags(path).map(|(_, flags)| flags.contains(IFlags::NOCOW));
    is_marked(path).zip(path.parent().and_then(is_marked))
}

/// If the file system is known not to be plain, has the future files of these directories keep their checksums. Returns
/// whether that has changed anything. A doubt is not enough here, because a lack of descriptors would cause one.
///
/// # Errors
/// An error of the system.
pub fn unmark_if_redundant(dirs: &[PathBuf]) -> io::Result<bool> {
    let mut is_changed = false;
    for opened in dirs.iter().filter_map(|dir| flags(dir)).filter(|it| it.1.contains(IFlags::NOCOW))
    {
        if Mount::of(&opened.0).is_none_or(|mount| mount.may_mark() != Some(false)) {
            break;
        }
        is_changed |= unmark(&opened)?;
    }
    Ok(is_changed)
}

/// Unless the file system is plain, unmarks `dir`, and replaces the marked files among and below its entries `names` by
/// copies. Nothing may have them open. A file for whose copy there is no space stays as it is. Returns the numbers of
/// the files that were replaced, and of those that stay.
///
/// # Errors
/// An error of the system, except that the disk is full.
pub fn restore_checksums(dir: &Path, names: &[&str]) -> io::Result<(usize, usize)> {
    let Some(opened) = flags(dir) else { return Ok((0, 0)) };
    if Mount::of(&opened.0)
        .is_some_and(|it| it.has_no_checksums() && it.has_one_copy() == Some(false))
    {
        tracing::warn!(target: "beanpole", "this btrfs has several disks or copies, but its mount options turn off its checksums, so a stale copy can lose jobs. Remove nodatacow and nodatasum");
    }
    if is_plain(&opened.0) {
        return Ok((0, 0));
    }
    unmark(&opened)?;
    let mut marked = Vec::new();
    names.iter().try_for_each(|name| find_marked(&dir.join(name), DEPTH_MAX, &mut marked))?;
    let mut staying = 0;
    for path in &marked {
        match replace_by_copy(path) {
            Err(error) if is_full(&error) => staying += 1,
            replaced => replaced?,
        }
    }
    Ok((marked.len() - staying, staying))
}

/// Unmarks the directories at and below `path`, and adds the marked files.
fn find_marked(path: &Path, depth: usize, marked: &mut Vec<PathBuf>) -> io::Result<()> {
    if path.is_dir() && depth > 0 {
        flags(path).as_ref().map(unmark).transpose()?;
        for name in RealDisk.list(path)? {
            find_marked(&path.join(name), depth - 1, marked)?;
        }
    } else if path.is_file() && !path.is_symlink() && lacks_checksums(&RealDisk, path) {
        marked.push(path.to_owned());
    }
    Ok(())
}

/// Only an empty file can lose its mark. A crash leaves the old file or the copy, and perhaps a draft that the next
/// attempt replaces.
fn replace_by_copy(path: &Path) -> io::Result<()> {
    let draft = path.with_file_name("checksummed.new");
    remove_if_there(&RealDisk, &draft)?;
    let copy = || {
        let (old, new, metadata) =
            (disk::open_to_read(path)?, RealDisk.create(&draft)?, path.metadata()?);
        let mut buffer = vec![0; PIECE_BYTES];
        for offset in (0..metadata.len()).step_by(PIECE_BYTES) {
            let piece = &mut buffer[..(metadata.len() - offset).min(PIECE_BYTES as u64) as usize];
            old.read_exact_at(piece, offset)?;
            new.write_all_at(piece, offset)?;
        }
        disk::set_mode(&draft, metadata.mode())?;
        if rustix::process::geteuid().is_root() {
            chown(&draft, Some(metadata.uid()), Some(metadata.gid()))?;
        }
        new.sync_all()?;
        RealDisk.rename(&draft, path)
    };
    copy().inspect_err(|_| drop(RealDisk.remove(&draft)))?;
    RealDisk.sync_dir(path.parent().unwrap_or(path))
}

/// Returns whether it has removed a mark.
fn unmark((opened, flags): &(OwnedFd, IFlags)) -> io::Result<bool> {
    if !flags.contains(IFlags::NOCOW) {
        return Ok(false);
    }
    match rustix::fs::ioctl_setflags(opened, *flags - IFlags::NOCOW) {
        // The top of a volume may belong to root. The jobs are in folders below it.
        Err(Errno::PERM) => Ok(false),
        unmarked => Ok(unmarked.map(|()| true)?),
    }
}

/// The open file or directory and its attributes, if it is on btrfs.
fn flags(path: &Path) -> Option<(OwnedFd, IFlags)> {
    rustix::fs::statfs(path).ok().filter(|found| found.f_type as u32 == MAGIC)?;
    let file = rustix::fs::open(path, OFlags::RDONLY | OFlags::CLOEXEC, Mode::empty()).ok()?;
    rustix::fs::ioctl_getflags(&file).ok().map(|flags| (file, flags))
}

fn is_plain(opened: &OwnedFd) -> bool {
    Mount::of(opened).and_then(|mount| mount.may_mark()) == Some(true)
}

/// A line of the table of mounts.
struct Mount {
    source: String,
    options: String,
}

impl Mount {
    fn of(opened: &OwnedFd) -> Option<Self> {
        let info = read_info(format!("/proc/self/fdinfo/{}", opened.as_raw_fd()).as_ref())?;
        let id = format!("{} ", info.lines().find_map(|line| line.strip_prefix("mnt_id:"))?.trim());
        let lines =
            BufReader::new(disk::open_stream("/proc/self/mountinfo".as_ref()).ok()?).split(b'\n');
        let line = lines.map_while(Result::ok).find(|line| line.starts_with(id.as_bytes()))?;
        let line = String::from_utf8_lossy(&line);
        let mut fields = line.split_once(" - ")?.1.split(' ').skip(1).map(str::to_owned);
        Some(Self { source: fields.next()?, options: fields.next()? })
    }

    /// `None` if that is unknown. Without checksums, a mark costs nothing, and btrfs may set it by itself.
    fn may_mark(&self) -> Option<bool> {
        if self.has_no_checksums() { Some(true) } else { self.has_one_copy() }
    }

    fn has_no_checksums(&self) -> bool {
        self.options.split(',').any(|option| matches!(option, "nodatacow" | "nodatasum"))
    }

    fn has_one_copy(&self) -> Option<bool> {
        has_one_copy_on(Path::new("/sys/fs/btrfs"), &self.source)
    }
}

/// Whether the file system on the device `source` has no other device, and one copy of the data; `None` if `sysfs` does not
/// tell. It goes by the name, because a service or a container does not see the device itself.
fn has_one_copy_on(sysfs: &Path, source: &str) -> Option<bool> {
    let names = |dir: PathBuf| RealDisk.list(&dir).unwrap_or_default();
    let wanted = source.rsplit('/').next()?;
    let has_source = |dir: &PathBuf| {
        names(dir.join("devices")).iter().any(|device| {
            let mapped = read_info(&dir.join("devices").join(device).join("dm/name"));
            device == wanted || mapped.is_some_and(|name| name.trim_end() == wanted)
        })
    };
    let dir = names(sysfs.to_owned()).into_iter().map(|uuid| sysfs.join(uuid)).find(has_source)?;
    // The second list also has the devices that are missing.
    let has_others = ["devices", "devinfo"].iter().any(|list| names(dir.join(list)).len() > 1);
    let profiles =
        ["allocation/data", "allocation/mixed"].map(|kind| names(dir.join(kind))).concat();
    match has_others || profiles.iter().any(|it| it == "dup" || it.starts_with("raid")) {
        true => Some(false),
        false => profiles.iter().any(|it| it == "single").then_some(true),
    }
}

fn read_info(path: &Path) -> Option<String> {
    String::from_utf8(disk::read_small_file(path, INFO_BYTES_MAX).ok()?.bytes).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_one_known_device_with_one_copy_is_plain() {
        let single = "allocation/data/single";
        for (source, paths, is_plain) in [
            ("/dev/sda1", &["devices/sda1", single][..], Some(true)),
            ("/dev/sda1", &["devices/sda1", "allocation/mixed/single"], Some(true)),
            ("/dev/sda1", &["devices/sda1", single, "allocation/metadata/dup"], Some(true)),
            ("/dev/mapper/crypt", &["devices/dm-0", single], Some(true)),
            ("/dev/sda1", &["devices/sda1", "devices/sdb1", single], Some(false)),
            ("/dev/sda1", &["devices/sda1", "devinfo/1", "devinfo/2", single], Some(false)),
            ("/dev/sda1", &["devices/sda1", "allocation/data/dup"], Some(false)),
            ("/dev/sda1", &["devices/sda1", single, "allocation/data/raid1"], Some(false)),
            ("/dev/sda1", &["devices/sda1"], None),
            ("/dev/root", &["devices/sda1", single], None),
            ("/dev/sda1", &[], None),
        ] {
            let sysfs = tempfile::tempdir().unwrap();
            let dir = sysfs.path().join("uuid");
            paths.iter().for_each(|path| RealDisk.create_dir(&dir.join(path)).unwrap());
            let mapped = dir.join("devices/dm-0/dm");
            if paths.contains(&"devices/dm-0") {
                RealDisk.create_dir(&mapped).unwrap();
                disk::replace_file(&RealDisk, &mapped, "name", b"crypt\n").unwrap();
            }
            assert_eq!(has_one_copy_on(sysfs.path(), source), is_plain, "{source} {paths:?}");
        }
    }
}
