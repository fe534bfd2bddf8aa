//! The rule for creating something at a path that a user has named.
//!
//! A missing parent means a typing error or a volume that is not mounted. Data that is written there seems to be lost
//! as soon as the volume is back, so only the last part of the path is created, and nothing on an absent volume.

use std::ffi::OsString;
use std::io;
use std::os::unix::ffi::OsStringExt;
use std::path::{Path, PathBuf};

use crate::disk::{Disk, read_small_file};

/// The largest table of mounts, bytes. A host of containers has thousands of lines.
const TABLE_BYTES_MAX: u64 = 64 << 20;

/// Creates `dir` if it is missing, for new data.
///
/// # Errors
/// As [`check`], or an error of the disk.
pub fn create_dir(disk: &dyn Disk, dir: &Path) -> io::Result<()> {
    disk.machine_path(dir).as_deref().map_or(Ok(()), check)?;
    disk.create_dir(dir)
}

/// Checks that new data may be put at `path`, and changes nothing.
///
/// # Errors
/// As [`require_mounted`], or its parent does not exist.
pub fn check(path: &Path) -> io::Result<()> {
    require_mounted(path)?;
    let is_missing =
        |it: &&Path| !it.as_os_str().is_empty() && matches!(it.try_exists(), Ok(false));
    path.parent().filter(is_missing).map_or(Ok(()), |parent| {
        let parent = parent.display();
        Err(io::Error::other(format!("{parent} does not exist: mount its volume, or create it")))
    })
}

/// The part of [`check`] that also applies to a default path, whose parents may be created.
///
/// # Errors
/// `path` is at or below an entry of `/etc/fstab` that is not mounted.
pub fn require_mounted(path: &Path) -> io::Result<()> {
    let listed = mount_points("/etc/fstab").unwrap_or_default();
    let Some(mounted) = mounted() else { return Ok(()) };
    let path = resolved(path);
    // Mounted entries are not resolved, because the server of an unrelated one may hang.
    let others = listed.iter().filter(|it| !mounted.contains(it)).map(|it| resolved(it));
    // The table of a chroot may lack the root.
    let mut absent = others.filter(|it| it.parent().is_some() && !mounted.contains(it));
    absent.find(|it| path.starts_with(it)).map_or(Ok(()), |point| {
        let point = point.display();
        Err(io::Error::other(format!("{point} is in /etc/fstab, but is not mounted: mount it")))
    })
}

/// The places at which this process sees a file system mounted; `None` if the kernel does not tell.
pub fn mounted() -> Option<Vec<PathBuf>> {
    mount_points("/proc/self/mounts")
}

/// The absolute path without links, as far as it exists.
fn resolved(path: &Path) -> PathBuf {
    let path = std::path::absolute(path).unwrap_or_else(|_| path.to_owned());
    let through = |it: &Path| Some(it.canonicalize().ok()?.join(path.strip_prefix(it).ok()?));
    path.ancestors().find_map(through).unwrap_or(path).components().collect()
}

/// Reads a table in the format of fstab(5). Swap space has no absolute path.
fn mount_points(table: &str) -> Option<Vec<PathBuf>> {
    let bytes = read_small_file(table.as_ref(), TABLE_BYTES_MAX).ok()?.bytes;
    let points = bytes.split(|it| *it == b'\n').filter_map(|line| {
        let mut fields = line.split(u8::is_ascii_whitespace).filter(|it| !it.is_empty());
        fields.next().filter(|device| !device.starts_with(b"#"))?;
        fields.next().map(unescaped).filter(|it| it.is_absolute())
    });
    Some(points.collect())
}

/// A backslash and three octal digits stand for a byte, such as a space.
pub(crate) fn unescaped(mut field: &[u8]) -> PathBuf {
    let mut bytes = Vec::new();
    while let [first, rest @ ..] = field {
        let digits = rest.get(..3).filter(|_| *first == b'\\');
        let escaped = digits.and_then(|it| u8::from_str_radix(str::from_utf8(it).ok()?, 8).ok());
        bytes.push(escaped.unwrap_or(*first));
        field = if escaped.is_some() { &rest[3..] } else { rest };
    }
    OsString::from_vec(bytes).into()
}
