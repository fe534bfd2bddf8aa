//! The directory of the checkpoints: finds, opens and removes them.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64};

use parking_lot::Mutex;

use super::format::{self, CheckpointInfo};
use super::reader::CheckpointReader;
use crate::background::BackgroundHandle;
use crate::error::{Context, Fault, Part, StorageError};
use beanpole_system::btrfs;
use beanpole_system::disk::{Disk, DiskFile, remove_if_there};

/// The number of checkpoints that are kept.
pub const KEPT_MAX: usize = 2;

/// The directory of the checkpoints.
#[derive(Clone)]
pub struct Checkpoints {
    pub(super) disk: Arc<dyn Disk>,
    pub(super) dir: PathBuf,
    pub(super) background: BackgroundHandle,
    pub(super) spares: Arc<Spares>,
}

/// What the clones of [`Checkpoints`] share.
#[derive(Default)]
pub(super) struct Spares {
    /// The spare that is being overwritten. It is locked while any spare changes its name or its length.
    pub(super) in_use: Mutex<Option<usize>>,
    /// The file of an old checkpoint replaces a spare that is shorter than this, bytes.
    pub(super) needed_bytes: AtomicU64,
    /// See [`Checkpoints::has_lent_spares`].
    pub(super) is_lent: AtomicBool,
}

/// What [`Checkpoints::newest_valid`] found.
#[derive(Debug)]
pub struct Choice {
    /// The newest undamaged checkpoint.
    pub chosen: CheckpointInfo,
    /// Newer ones that are damaged, newest first. The caller decides whether the log covers the
    /// gap.
    pub damaged: Vec<StorageError>,
}

impl Checkpoints {
    /// Opens the directory, makes it if needed, and removes unfinished checkpoints.
    ///
    /// # Errors
    /// An error of the disk.
    pub fn open(
        disk: Arc<dyn Disk>,
        dir: &Path,
        background: BackgroundHandle,
    ) -> Result<Self, StorageError> {
        disk.create_dir(dir).context(Part::Checkpoint, "create", dir)?;
        btrfs::mark_if_plain(&*disk, dir);
        for name in disk.list(dir).context(Part::Checkpoint, "list", dir)? {
            if format::is_draft_name(&name) {
                let path = dir.join(name);
                remove_if_there(&*disk, &path).context(Part::Checkpoint, "remove", &path)?;
            }
        }
        Ok(Self::of_damaged(disk, dir, background))
    }

    /// As [`open`](Self::open) for a directory that is only read.
    pub fn of_damaged(disk: Arc<dyn Disk>, dir: &Path, background: BackgroundHandle) -> Self {
        Self { disk, dir: dir.to_path_buf(), background, spares: Arc::default() }
    }

    /// The applied indexes of all checkpoints, newest first. The files are not read.
    ///
    /// # Errors
    /// An error of the disk.
    pub fn list(&self) -> Result<Vec<u64>, StorageError> {
        let names = self.disk.list(&self.dir).context(Part::Checkpoint, "list", &self.dir)?;
        let mut indexes: Vec<_> = names.iter().filter_map(|name| format::index_of(name)).collect();
        indexes.sort_unstable_by(|one, other| other.cmp(one));
        Ok(indexes)
    }

    /// Finds the newest undamaged checkpoint by reading them completely, newest first. `None` if
    /// there are no checkpoints.
    ///
    /// # Errors
    /// The error of the newest if all are damaged; else an error of the disk.
    pub fn newest_valid(&self, cluster: u128) -> Result<Option<Choice>, StorageError> {
        let mut damaged = Vec::new();
        for index in self.list()? {
            match self.read(cluster, index).and_then(CheckpointReader::verify) {
                Ok(chosen) => return Ok(Some(Choice { chosen, damaged })),
                Err(error @ StorageError { fault: Fault::Damaged { .. }, .. }) => {
                    damaged.push(error)
                }
                Err(error) => return Err(error),
            }
        }
        if damaged.is_empty() { Ok(None) } else { Err(damaged.swap_remove(0)) }
    }

    /// Opens the checkpoint of `index` for reading its records.
    ///
    /// # Errors
    /// When its head or its footer is damaged, or an error of the disk.
    pub fn read(&self, cluster: u128, index: u64) -> Result<CheckpointReader, StorageError> {
        CheckpointReader::open(&*self.disk, &self.path(index), cluster, index)
    }

    /// The path of the checkpoint of `index`. The file is never changed while it has this name.
    pub fn path(&self, index: u64) -> PathBuf {
        self.dir.join(format::name(index))
    }

    /// Opens the [content](CheckpointReader::into_content) of the checkpoint of `index`.
    ///
    /// # Errors
    /// As [`read`](Self::read).
    pub fn file(&self, cluster: u128, index: u64) -> Result<Arc<dyn DiskFile>, StorageError> {
        Ok(self.read(cluster, index)?.into_content())
    }

    /// Removes all but the newest [`KEPT_MAX`] checkpoints, and received parts of one that is not
    /// newer. The newest must have been verified.
    pub(super) fn remove_old(&self) -> Result<(), StorageError> {
        let indexes = self.list()?;
        let newest = indexes.first().copied();
        indexes.iter().skip(KEPT_MAX).try_for_each(|old| self.retire(self.path(*old)))?;
        let names = self.disk.list(&self.dir).context(Part::Checkpoint, "list", &self.dir)?;
        let is_outdated =
            |name: &String| format::incoming_index_of(name).is_some_and(|at| Some(at) <= newest);
        names.into_iter().filter(is_outdated).try_for_each(|name| self.retire(self.dir.join(name)))
    }

    /// Removes the checkpoints that are older than the verified one of `index`. Their files become spares if those are
    /// too short.
    ///
    /// # Errors
    /// An error of the disk.
    pub fn remove_before(&self, index: u64) -> Result<(), StorageError> {
        self.list()?
            .into_iter()
            .filter(|old| *old < index)
            .try_for_each(|old| self.retire(self.path(old)))
    }
}
