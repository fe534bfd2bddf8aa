//! The lock that gives a data directory to one process.
//!
//! It has two parts. The `flock` of the file `lock` is all that other hosts see on NFS. But that
//! file can be deleted, so the directory itself is claimed too. Setup commands keep an `flock` on the directory
//! while their server starts, so the claim is an open file description lock, which is independent of that.

use std::io::{self, ErrorKind};
use std::os::fd::OwnedFd;
use std::path::Path;

use nix::errno::Errno;
use nix::fcntl::{FcntlArg, OFlag, fcntl, open};
use nix::libc::{F_RDLCK, F_UNLCK, F_WRLCK, c_int, flock};
use nix::sys::stat::{Mode, fstat, stat};
use parking_lot::Mutex;

use beanpole_system::disk::{Disk, DiskLock, probe_lock, retry_lock, share_lock};

/// The name of the lock file.
pub const NAME: &str = "lock";

/// Both parts of the lock.
pub(crate) struct Held {
    // It is dropped first, so that the next holder of the file finds no claim.
    claim: Option<OwnedFd>,
    file: Mutex<LockedFile>,
    /// The directory that contained it when it was locked.
    parent: Option<Inode>,
}

struct LockedFile {
    _lock: Box<dyn DiskLock>,
    inode: Option<Inode>,
}

/// Tells a file from a copy in its place. The system reuses the number only after the file is closed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Inode {
    device: nix::libc::dev_t,
    number: nix::libc::ino_t,
}

/// Where a locked directory is now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Whereabouts {
    /// Its path still leads to it.
    InPlace,
    /// It was renamed, or its volume was unmounted or covered.
    Moved,
    /// It no longer exists.
    Deleted,
    /// It has a valid identity that this process has not written.
    Replaced,
}

impl Inode {
    /// `None` if the path leads nowhere, or the disk is simulated.
    pub(crate) fn at(disk: &dyn Disk, path: &Path) -> Option<Self> {
        let found = stat(&disk.machine_path(path)?).ok()?;
        Some(Self { device: found.st_dev, number: found.st_ino })
    }

    fn of_parent(disk: &dyn Disk, dir: &Path) -> Option<Self> {
        Self::at(disk, &Path::new(".").join(dir.parent()?))
    }
}

impl LockedFile {
    fn take(disk: &dyn Disk, dir: &Path) -> io::Result<Self> {
        let path = dir.join(NAME);
        Ok(Self { _lock: disk.lock(&path)?, inode: Inode::at(disk, &path) })
    }
}

impl DiskLock for Held {}

impl Held {
    /// Whether a new directory at `dir` would have the same parent, and be on the same volume.
    pub(crate) fn has_same_parent(&self, disk: &dyn Disk, dir: &Path) -> bool {
        let (Some(Ok(held)), Some(parent)) = (self.claim.as_ref().map(fstat), self.parent) else {
            return false;
        };
        parent.device == held.st_dev && Inode::of_parent(disk, dir) == Some(parent)
    }

    /// Locks the file again if it was deleted or replaced, and returns whether it was. `dir` must be in place.
    pub(crate) fn renew(&self, disk: &dyn Disk, dir: &Path) -> io::Result<bool> {
        let (mut file, path) = (self.file.lock(), dir.join(NAME));
        if file.inode.is_none() || file.inode == Inode::at(disk, &path) {
            return Ok(false);
        }
        // Unlike the lock itself, this does not wait for another holder.
        match disk.machine_path(&path).map(|real| share_lock(&real).map(drop)) {
            Some(Err(error)) if error.kind() == ErrorKind::WouldBlock => return Err(error),
            _ => *file = LockedFile::take(disk, dir)?,
        }
        Ok(true)
    }

    /// Other errors than a missing path are left to the files in the directory.
    pub(crate) fn whereabouts(&self, dir: &Path) -> Whereabouts {
        let Some(Ok(held)) = self.claim.as_ref().map(fstat) else { return Whereabouts::InPlace };
        let is_elsewhere = match stat(dir) {
            Ok(found) => (found.st_dev, found.st_ino) != (held.st_dev, held.st_ino),
            Err(error) => error == Errno::ENOENT,
        };
        match is_elsewhere {
            false => Whereabouts::InPlace,
            true if held.st_nlink == 0 => Whereabouts::Deleted,
            true => Whereabouts::Moved,
        }
    }
}

/// Locks `dir` as a running server does. Waits a moment for a process that is exiting.
///
/// # Errors
/// `WouldBlock` when another process has it; else an error of the system.
pub fn take(disk: &dyn Disk, dir: &Path) -> io::Result<Box<dyn DiskLock>> {
    Ok(Box::new(hold(disk, dir)?))
}

pub(crate) fn hold(disk: &dyn Disk, dir: &Path) -> io::Result<Held> {
    let Some(real) = disk.machine_path(dir) else {
        return Ok(Held { claim: None, file: LockedFile::take(disk, dir)?.into(), parent: None });
    };
    // This comes first, so that a refused process leaves no lock file, which might belong to the wrong user.
    retry_lock(|| require_unclaimed(&real))?;
    let file = LockedFile::take(disk, dir)?.into();
    Ok(Held { claim: claim(&real)?, file, parent: Inode::of_parent(disk, dir) })
}

/// Waits as [`take`] does, but creates nothing and keeps nothing.
///
/// # Errors
/// As [`probe_lock`].
pub fn probe(dir: &Path) -> io::Result<()> {
    retry_lock(|| require_unclaimed(dir))?;
    probe_lock(&dir.join(NAME))
}

/// Makes [`take`] fail as long as the result is held, and changes nothing.
///
/// # Errors
/// As [`share_lock`].
pub fn share(dir: &Path) -> io::Result<Box<dyn DiskLock>> {
    require_unclaimed(dir)?;
    share_lock(&dir.join(NAME))
}

/// A directory cannot be opened for writing, so it only takes shared locks. Each process therefore locks first, and
/// then looks for another holder. Where the system has no such locks, the file alone protects the directory.
fn claim(dir: &Path) -> io::Result<Option<OwnedFd>> {
    let locked = |opened: &&OwnedFd| fcntl(opened, FcntlArg::F_OFD_SETLK(&whole(F_RDLCK))).is_ok();
    let claim = open_dir(dir);
    claim.iter().filter(locked).try_for_each(require_no_other).map(|()| claim)
}

fn require_unclaimed(dir: &Path) -> io::Result<()> {
    open_dir(dir).iter().try_for_each(require_no_other)
}

fn require_no_other(dir: &OwnedFd) -> io::Result<()> {
    let mut found = whole(F_WRLCK);
    match fcntl(dir, FcntlArg::F_OFD_GETLK(&mut found)) {
        Ok(_) if c_int::from(found.l_type) != F_UNLCK => Err(ErrorKind::WouldBlock.into()),
        _ => Ok(()),
    }
}

/// The error is left to the lock file, which is in the same directory.
fn open_dir(dir: &Path) -> Option<OwnedFd> {
    open(dir, OFlag::O_DIRECTORY | OFlag::O_CLOEXEC, Mode::empty()).ok()
}

fn whole(kind: c_int) -> flock {
    let l_type = kind.try_into().expect("the kinds of locks are small numbers");
    flock { l_type, l_whence: 0, l_start: 0, l_len: 0, l_pid: 0 }
}
