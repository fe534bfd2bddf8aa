//! The lock that gives a data directory to one process.
//!
//! It has two parts. The `flock` of the file `lock` is all that 0.6.0 knows, and all that other hosts see on NFS. But
//! that file can be deleted, so the directory itself is claimed too. Setup commands keep an `flock` on the directory
//! while their server starts, so the claim is an open file description lock, which is independent of that.

use std::io::{self, ErrorKind};
use std::os::fd::OwnedFd;
use std::path::Path;

use nix::errno::Errno;
use nix::fcntl::{FcntlArg, OFlag, fcntl, open};
use nix::libc::{F_RDLCK, F_UNLCK, F_WRLCK, c_int, flock};
use nix::sys::stat::{Mode, fstat, stat};

use beanpole_system::disk::{Disk, DiskLock, probe_lock, retry_lock, share_lock};

/// The name of the lock file.
pub const NAME: &str = "lock";

/// Both parts of the lock.
pub(crate) struct Held {
    // It is dropped first, so that the next holder of the file finds no claim.
    claim: Option<OwnedFd>,
    _file: Box<dyn DiskLock>,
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
}

impl DiskLock for Held {}

impl Held {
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
        return Ok(Held { claim: None, _file: disk.lock(&dir.join(NAME))? });
    };
    // This comes first, so that a refused process leaves no lock file, which might belong to the wrong user.
    retry_lock(|| require_unclaimed(&real))?;
    let file = disk.lock(&dir.join(NAME))?;
    Ok(Held { claim: claim(&real)?, _file: file })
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
