//! The permission to write the files of a host.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use nix::unistd::Uid;

use super::exchange::{self, DRAFT, ENTRIES, give};
use super::refusal::Refusal;
use crate::configuration;
use crate::directory_lock::DirectoryLock;
use crate::error::{SetupError, cannot};
use crate::files::create_private_dir;
use crate::layout::{Layout, Service};
use beanpole_system::disk::{Disk, DiskLock, RealDisk};
use beanpole_wal::lock;

/// How often a command checks whether its server has locked the directory, and the pause in between.
const START_CHECKS_MAX: u32 = 1000;
const START_PAUSE: Duration = Duration::from_millis(20);

/// Excludes other commands from a data directory. Dropping it removes an uncommitted draft.
#[derive(Debug)]
pub struct HostLock {
    pub(super) layout: Layout,
    _directory: DirectoryLock,
}

impl HostLock {
    /// Locks the data directory, and completes an interrupted exchange of its contents.
    ///
    /// # Errors
    ///
    /// Another command uses it, or it cannot be written.
    pub fn take(layout: &Layout) -> Result<Self, SetupError> {
        layout.require_own_credentials()?;
        let dir = &layout.data_dir;
        let lock = Self { layout: layout.clone(), _directory: DirectoryLock::take(dir)? };
        exchange::complete(dir).map_err(cannot("complete the earlier replacement of", dir))?;
        Ok(lock)
    }

    /// Like [`Self::take`], for a directory that a command fills without starting a server.
    ///
    /// # Errors
    ///
    /// As [`Self::take`].
    pub fn of_new_directory(dir: &Path) -> Result<Self, SetupError> {
        Self::take(&Layout::choose(None, Some(dir.to_owned()), true)?)
    }

    /// Whether a command was interrupted while it exchanged the contents of `dir`. They must not be used until the
    /// lock has been taken again.
    pub fn is_interrupted(dir: &Path) -> bool {
        exchange::is_interrupted(dir)
    }

    /// Refuses a directory in which a server runs or waits.
    ///
    /// # Errors
    ///
    /// One does, or its lock file cannot be opened.
    pub fn require_no_server(layout: &Layout) -> Result<(), SetupError> {
        if exchange::is_in_use(&layout.data_dir)? {
            Err(Refusal::ServerRunning.explain(layout))
        } else {
            Ok(())
        }
    }

    /// The files that it protects.
    pub fn layout(&self) -> &Layout {
        &self.layout
    }

    /// Creates the empty directory for a new queue.
    ///
    /// # Errors
    ///
    /// It cannot be created, or could not replace the contents of the data directory.
    pub fn new_draft(&self) -> Result<PathBuf, SetupError> {
        let (dir, draft) = (&self.layout.data_dir, self.draft());
        exchange::require_exchangeable(dir).map_err(cannot("replace the contents of", dir))?;
        RealDisk.remove_dir_all(&draft).map_err(cannot("remove", &draft))?;
        create_private_dir(&draft).map(|()| draft)
    }

    pub(super) fn draft(&self) -> PathBuf {
        self.layout.data_dir.join(DRAFT)
    }

    /// Adds settings to the configuration file. A key of the table `[cluster]` begins with `cluster.`.
    ///
    /// # Errors
    ///
    /// The file is invalid, or cannot be written.
    pub fn configure(&self, settings: &BTreeMap<&str, toml::Value>) -> Result<(), SetupError> {
        configuration::add(&self.layout.config, settings)
    }

    /// Gives a queue that root has written to the owner of the directory.
    ///
    /// # Errors
    ///
    /// An owner cannot be changed.
    pub fn give_queue_to_owner(&self) -> Result<(), SetupError> {
        self.give_to_owner(ENTRIES.iter().chain(&[lock::NAME, "config.toml", "skipped"]))
    }

    /// Returns when a server has locked the directory. Until then, another command could change the keys that the
    /// server has already loaded.
    pub async fn wait_for_server(&self) {
        for _ in 0..START_CHECKS_MAX {
            if lock::share(&self.layout.data_dir).is_err_and(|it| it.kind() != ErrorKind::NotFound)
            {
                return;
            }
            tokio::time::sleep(START_PAUSE).await;
        }
    }

    /// Moves the draft into place. Returns where the previous contents are, if there were any.
    pub(super) fn commit(&self) -> Result<Option<PathBuf>, SetupError> {
        let (dir, _no_server) = (&self.layout.data_dir, self.exclude_servers()?);
        self.give_to_owner([DRAFT, lock::NAME].iter())?;
        // systemd does this only for the default directory.
        if self.layout.is_service {
            Service::MEMBER.hand_over(dir)?;
        }
        exchange::commit(dir).map_err(cannot("replace the contents of", dir))
    }

    /// A supervisor may have started the server since the state was read.
    fn exclude_servers(&self) -> Result<Box<dyn DiskLock>, SetupError> {
        lock::take(&RealDisk, &self.layout.data_dir).map_err(|error| match error.kind() {
            ErrorKind::WouldBlock => Refusal::ServerRunning.explain(&self.layout),
            _ => cannot("lock", &self.layout.data_dir)(error),
        })
    }

    fn give_to_owner<'a>(
        &self,
        names: impl Iterator<Item = &'a &'a str>,
    ) -> Result<(), SetupError> {
        let dir = &self.layout.data_dir;
        let owner = match self.layout.is_service {
            true => Service::MEMBER.user()?,
            false => dir.metadata().map(|it| (it.uid(), it.gid())).map_err(cannot("find", dir))?,
        };
        let mut paths =
            names.map(|name| dir.join(name)).filter(|it| Uid::effective().is_root() && it.exists());
        paths.try_for_each(|path| give(&path, owner).map_err(cannot("change the owner of", &path)))
    }
}

impl Drop for HostLock {
    fn drop(&mut self) {
        // The next attempt removes what is left.
        drop(RealDisk.remove_dir_all(&self.draft()));
    }
}
