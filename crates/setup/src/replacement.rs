//! Replaces the contents of a data directory, and keeps the previous ones in a subdirectory.
//!
//! Everything happens inside the directory, because it may be a mount point, and the systemd unit may write nowhere
//! else. The name of the subdirectory with the new contents records the progress, so that the next command can
//! complete an interrupted exchange.

use std::io::{self, ErrorKind};
use std::os::fd::OwnedFd;
use std::os::unix::fs::{MetadataExt, lchown};
use std::path::{Path, PathBuf};

use nix::unistd::Uid;
use rustix::fs::FlockOperation;

use super::error::{SetupError, cannot};
use super::files::{create_private_dir, lock_dir};
use super::layout::{Layout, Service};
use super::open_dir::OpenDir;
use beanpole_storage::identity;
use beanpole_system::disk::{Disk, RealDisk, share_lock};

/// The new contents: while they are written, while the previous ones move out, and while they move in.
const DRAFT: &str = "replacement-draft";
const COMPLETE: &str = "replacement-complete";
const ARRIVING: &str = "replacement-arriving";

/// With a number, the name of the previous contents.
const PREVIOUS: &str = "previous";

const LOCK: &str = "lock";

/// What is exchanged. A server refuses a directory that has only one of the first and the last.
const ENTRIES: [&str; 11] = [
    "wal",
    "checkpoints",
    "runs",
    "catalog",
    "credentials",
    "lives",
    "last-backup",
    "reserve",
    "rolled-back",
    "unfinished",
    "identity",
];

/// New contents for a data directory. Unless they are committed, dropping this leaves the directory as it was.
#[derive(Debug)]
pub struct Replacement {
    layout: Layout,
    /// The directories that did not exist before, innermost first.
    created: Vec<PathBuf>,
    _no_other: OwnedFd,
}

impl Replacement {
    /// Creates the empty [`Self::draft`].
    ///
    /// # Errors
    ///
    /// A server or another command uses the directory, or it cannot be written.
    pub fn begin(layout: &Layout) -> Result<Self, SetupError> {
        let dir = &layout.data_dir;
        layout.require_own_credentials()?;
        if is_in_use(dir) {
            return Err(in_use(layout));
        }
        let created = dir.ancestors().take_while(|it| !it.exists()).map(Path::to_owned).collect();
        RealDisk.create_dir(dir).map_err(cannot("create", dir))?;
        require_exchangeable(dir).map_err(cannot("replace the contents of", dir))?;
        let locked = lock_dir(dir, FlockOperation::NonBlockingLockExclusive);
        let _no_other = locked.map_err(|error| match error.kind() {
            ErrorKind::WouldBlock => SetupError::Refused(format!(
                "another command is replacing {}, or an empty peer is waiting there: stop it",
                dir.display()
            )),
            _ => cannot("lock", dir)(error),
        })?;
        let replacement = Self { layout: layout.clone(), created, _no_other };
        exchange(dir).map_err(cannot("complete the earlier replacement of", dir))?;
        let draft = replacement.draft();
        RealDisk.remove_dir_all(&draft).map_err(cannot("remove", &draft))?;
        create_private_dir(&draft)?;
        Ok(replacement)
    }

    /// Whether a command was interrupted during the exchange in `dir`, whose contents must not be used until
    /// [`Self::begin`] has completed it.
    pub fn is_interrupted(dir: &Path) -> bool {
        [COMPLETE, ARRIVING].iter().any(|name| is_real_dir(&dir.join(name)))
    }

    /// The ids of the clusters whose data has made way for the present queue.
    pub fn former_clusters(&self) -> Vec<u128> {
        let dir = &self.layout.data_dir;
        let Some(present) = cluster_in(dir) else { return Vec::new() };
        previous_dirs(dir).filter_map(|it| cluster_in(&it)).filter(|it| *it != present).collect()
    }

    /// The directory for the new contents.
    pub fn draft(&self) -> PathBuf {
        self.layout.data_dir.join(DRAFT)
    }

    /// Moves the draft into place, with the right owner. Returns where the previous contents are, if there were any.
    ///
    /// # Errors
    ///
    /// A server has started meanwhile, or an error of the disk.
    pub fn commit(self) -> Result<Option<PathBuf>, SetupError> {
        let (dir, draft) = (&self.layout.data_dir, self.draft());
        let _no_server = RealDisk.lock(&dir.join(LOCK)).map_err(|error| match error.kind() {
            ErrorKind::WouldBlock => in_use(&self.layout),
            _ => cannot("lock", dir)(error),
        })?;
        let owner = match self.layout.is_service {
            true => Service::MEMBER.user()?,
            false => dir.metadata().map(|it| (it.uid(), it.gid())).map_err(cannot("find", dir))?,
        };
        if Uid::effective().is_root() {
            let given = give(&draft, owner).and_then(|()| give(&dir.join(LOCK), owner));
            given.map_err(cannot("change the owner of", &draft))?;
        }
        // systemd does this only for the default directory.
        if self.layout.is_service {
            Service::MEMBER.hand_over(dir)?;
        }
        let renamed = RealDisk.rename(&draft, &dir.join(COMPLETE));
        renamed.and_then(|()| exchange(dir)).map_err(cannot("replace the contents of", dir))
    }
}

impl Drop for Replacement {
    fn drop(&mut self) {
        // The next attempt removes what is left.
        drop(RealDisk.remove_dir_all(&self.draft()));
        self.created.iter().for_each(|dir| _ = rustix::fs::rmdir(dir));
    }
}

/// The subdirectories with previous contents.
pub(crate) fn previous_dirs(dir: &Path) -> impl Iterator<Item = PathBuf> {
    let names = RealDisk.list(dir).unwrap_or_default().into_iter();
    names.filter(|name| name.starts_with(PREVIOUS)).map(move |name| dir.join(name))
}

pub(crate) fn cluster_in(dir: &Path) -> Option<u128> {
    Some(identity::read(&RealDisk, dir).ok()??.owner.cluster)
}

/// Whether a server is running in a data directory.
pub(crate) fn is_in_use(dir: &Path) -> bool {
    share_lock(&dir.join(LOCK)).is_err_and(|it| it.kind() == ErrorKind::WouldBlock)
}

fn in_use(layout: &Layout) -> SetupError {
    let how =
        if layout.is_service { " with `systemctl stop beanpole beanpole-member`" } else { "" };
    let dir = layout.data_dir.display();
    SetupError::Refused(format!(
        "a server is running in {dir}: stop it{how}, and repeat this command"
    ))
}

/// Refuses what would otherwise fail after the exchange has begun: another user's link, or a mount point inside.
fn require_exchangeable(dir: &Path) -> io::Result<()> {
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
fn give(path: &Path, (user, group): (u32, u32)) -> io::Result<()> {
    if path.symlink_metadata()?.is_dir() {
        RealDisk.list(path)?.iter().try_for_each(|name| give(&path.join(name), (user, group)))?;
    }
    lchown(path, Some(user), Some(group))
}

/// Carries out what is left of an exchange, if one has begun.
fn exchange(dir: &Path) -> io::Result<Option<PathBuf>> {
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
            let layout =
                Layout { config: path("config.toml"), data_dir: path(""), is_service: false };
            drop(Replacement::begin(&layout).unwrap());
            let files = ["wal", "identity", "previous-2/wal", "previous-2/identity"];
            assert_eq!(
                files.map(|it| fs::read_to_string(path(it)).unwrap()),
                ["new", "new", "old", "old"]
            );
            assert_eq!(fs::read_dir(home.path()).unwrap().count(), 4, "{done}");
        }
    }
}
