//! Replaces the contents of a data directory, and keeps the previous ones in a subdirectory.
//!
//! Everything happens inside the directory, because it may be a mount point, and the systemd unit may write nowhere
//! else. The name of the subdirectory with the new contents records the progress, so that the next command can
//! complete an interrupted exchange.

use std::io::{self, ErrorKind};
use std::os::unix::fs::{MetadataExt, lchown};
use std::path::{Path, PathBuf};

use crate::error::{SetupError, cannot};
use crate::open_dir::OpenDir;
use beanpole_system::disk::{Disk, RealDisk};
use beanpole_wal::lock;

/// The new contents: while they are written, while the previous ones move out, and while they move in.
pub(super) const DRAFT: &str = "replacement-draft";
const COMPLETE: &str = "replacement-complete";
const ARRIVING: &str = "replacement-arriving";

/// With a number, the name of the previous contents.
pub(crate) const PREVIOUS: &str = "previous";

/// What is exchanged. A server refuses a directory that has only one of the first and the last.
pub(super) const ENTRIES: [&str; 20] = [
    "wal",
    "checkpoints",
    "runs",
    "catalog",
    "credentials",
    "first-tokens",
    "lives",
    "last-backup",
    "advice",
    "history",
    "upgrade",
    "integrity",
    "scrub",
    "unreadable",
    "repair",
    "damaged",
    "reserve",
    "rolled-back",
    "unfinished",
    "identity",
];

pub(super) fn is_interrupted(dir: &Path) -> bool {
    [COMPLETE, ARRIVING].iter().any(|name| is_real_dir(&dir.join(name)))
}

/// Whether a server runs or waits in a data directory. Waits a moment for one that is exiting.
pub(super) fn is_in_use(dir: &Path) -> Result<bool, SetupError> {
    match lock::probe(dir) {
        Err(error) if error.kind() == ErrorKind::WouldBlock => Ok(true),
        Err(error) if error.kind() != ErrorKind::NotFound => Err(cannot("lock", dir)(error)),
        _ => Ok(false),
    }
}

/// The first rename is the commit point. Returns where the previous contents are, if there were any.
pub(super) fn commit(dir: &Path) -> io::Result<Option<PathBuf>> {
    RealDisk.rename(&dir.join(DRAFT), &dir.join(COMPLETE)).and_then(|()| complete(dir))
}

/// Refuses what would otherwise fail after the exchange has begun: another user's link, or a mount point inside.
pub(super) fn require_exchangeable(dir: &Path) -> io::Result<()> {
    let device = OpenDir::open(dir).and_then(|_| dir.metadata())?.dev();
    let is_mounted = |name: &&&str| {
        dir.join(name).symlink_metadata().is_ok_and(|it| it.is_dir() && it.dev() != device)
    };
    match ENTRIES.iter().find(is_mounted) {
        Some(name) => {
            Err(io::Error::other(format!("{name} is on another file system: use a new directory")))
        }
        None => Ok(()),
    }
}

/// Innermost first: until then, the new owner cannot put a link into a directory.
pub(super) fn give(path: &Path, (user, group): (u32, u32)) -> io::Result<()> {
    if path.symlink_metadata()?.is_dir() {
        RealDisk.list(path)?.iter().try_for_each(|name| give(&path.join(name), (user, group)))?;
    }
    lchown(path, Some(user), Some(group))
}

/// Carries out what is left of an exchange, if one has begun.
pub(super) fn complete(dir: &Path) -> io::Result<Option<PathBuf>> {
    let (complete, arriving) = (dir.join(COMPLETE), dir.join(ARRIVING));
    if is_real_dir(&complete) {
        move_entries(dir, &complete.join(PREVIOUS))?;
        RealDisk.rename(&complete, &arriving)?;
    }
    if !is_real_dir(&arriving) {
        return Ok(None);
    }
    move_entries(&arriving, dir)?;
    let previous = arriving.join(PREVIOUS);
    let mut names = (1..=u32::MAX).map(|number| dir.join(format!("{PREVIOUS}-{number}")));
    let kept = names.find(|it| !is_there(it)).filter(|_| is_there(&previous));
    if let Some(kept) = &kept {
        RealDisk.rename(&previous, kept)?;
    }
    RealDisk.sync_dir(dir)?;
    // The previous contents must never go with it.
    if !is_there(&previous) {
        RealDisk.remove_dir_all(&arriving)?;
    }
    Ok(kept)
}

fn move_entries(from: &Path, to: &Path) -> io::Result<()> {
    for name in ENTRIES.iter().filter(|name| is_there(&from.join(name))) {
        RealDisk.create_dir(to)?;
        if is_there(&to.join(name)) {
            let why = format!("{} is in the way: move it elsewhere", to.join(name).display());
            return Err(io::Error::other(why));
        }
        RealDisk.rename(&from.join(name), &to.join(name))?;
        RealDisk.sync_dir(to)?;
        RealDisk.sync_dir(from)?;
    }
    Ok(())
}

fn is_there(path: &Path) -> bool {
    path.symlink_metadata().is_ok()
}

fn is_real_dir(path: &Path) -> bool {
    path.symlink_metadata().is_ok_and(|it| it.is_dir())
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn the_next_command_completes_an_exchange_that_was_interrupted_after_any_step() {
        let steps = [
            ("wal", "replacement-complete/previous/wal"),
            ("identity", "replacement-complete/previous/identity"),
            (COMPLETE, ARRIVING),
            ("replacement-arriving/wal", "wal"),
            ("replacement-arriving/identity", "identity"),
            ("replacement-arriving/previous", "previous-2"),
        ];
        for done in 0..=steps.len() {
            let home = tempfile::tempdir().unwrap();
            let path = |name: &str| home.path().join(name);
            fs::create_dir_all(path("replacement-complete/previous")).unwrap();
            fs::create_dir(path("previous-1")).unwrap();
            for name in ["wal", "identity"] {
                fs::write(path(name), "old").unwrap();
                fs::write(path(COMPLETE).join(name), "new").unwrap();
            }
            steps[..done].iter().for_each(|(from, to)| fs::rename(path(from), path(to)).unwrap());
            complete(home.path()).unwrap();
            let files = ["wal", "identity", "previous-2/wal", "previous-2/identity"];
            assert_eq!(
                files.map(|it| fs::read_to_string(path(it)).unwrap()),
                ["new", "new", "old", "old"]
            );
            assert_eq!(fs::read_dir(home.path()).unwrap().count(), 4, "{done}");
        }
    }
}
