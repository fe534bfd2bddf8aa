//! The directory of the checkpoints: finds, opens and removes them.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::format::{self, CheckpointInfo};
use super::reader::CheckpointReader;
use crate::background::BackgroundHandle;
use crate::error::{Context, Fault, Part, StorageError};
use crate::reserve::Reserve;
use beanpole_system::disk::{Disk, DiskFile, remove_if_there};
use beanpole_system::draft::DraftFile;

/// The number of checkpoints that are kept.
pub const KEPT_MAX: usize = 2;

/// The directory of the checkpoints.
#[derive(Clone)]
pub struct Checkpoints {
    pub(super) disk: Arc<dyn Disk>,
    pub(super) dir: PathBuf,
    pub(super) background: BackgroundHandle,
    reserve: Option<Arc<Reserve>>,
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
    /// Opens the directory, makes it if needed, and removes unfinished checkpoints. If the disk is
    /// full while a checkpoint is written, `reserve` is removed.
    ///
    /// # Errors
    /// An error of the disk.
    pub fn open(
        disk: Arc<dyn Disk>,
        dir: &Path,
        background: BackgroundHandle,
        reserve: Option<Arc<Reserve>>,
    ) -> Result<Self, StorageError> {
        disk.create_dir(dir).context(Part::Checkpoint, "create", dir)?;
        for name in disk.list(dir).context(Part::Checkpoint, "list", dir)? {
            if format::is_draft_name(&name) {
                let path = dir.join(name);
                remove_if_there(&*disk, &path).context(Part::Checkpoint, "remove", &path)?;
            }
        }
        Ok(Self { disk, dir: dir.to_path_buf(), background, reserve })
    }

    /// As [`open`](Self::open) for a directory that is only read.
    pub fn of_damaged(disk: Arc<dyn Disk>, dir: &Path, background: BackgroundHandle) -> Self {
        Self { disk, dir: dir.to_path_buf(), background, reserve: None }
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

    /// The path of the checkpoint of `index`. The file is never changed, only removed.
    pub fn path(&self, index: u64) -> PathBuf {
        self.dir.join(format::name(index))
    }

    /// Opens the file of the checkpoint of `index`. It stays readable after it is removed.
    ///
    /// # Errors
    /// An error of the disk.
    pub fn file(&self, index: u64) -> Result<Arc<dyn DiskFile>, StorageError> {
        let path = self.path(index);
        self.disk.open(&path).context(Part::Checkpoint, "open", &path)
    }

    /// Removes all but the newest [`KEPT_MAX`] checkpoints, and received parts of one that is not
    /// newer. The newest must have been verified.
    pub(super) fn remove_old(&self) -> Result<(), StorageError> {
        let indexes = self.list()?;
        let newest = indexes.first().copied();
        let old = indexes.into_iter().skip(KEPT_MAX).map(format::name);
        let names = self.disk.list(&self.dir).context(Part::Checkpoint, "list", &self.dir)?;
        let is_outdated =
            |name: &String| format::incoming_index_of(name).is_some_and(|at| Some(at) <= newest);
        for name in old.chain(names.into_iter().filter(is_outdated)) {
            let path = self.dir.join(name);
            remove_if_there(&*self.disk, &path).context(Part::Checkpoint, "remove", &path)?;
        }
        Ok(())
    }

    /// Removes the checkpoints that are older than the verified one of `index`.
    ///
    /// # Errors
    /// An error of the disk.
    pub fn remove_before(&self, index: u64) -> Result<(), StorageError> {
        for path in self.list()?.into_iter().filter(|it| *it < index).map(|it| self.path(it)) {
            remove_if_there(&*self.disk, &path).context(Part::Checkpoint, "remove", &path)?;
        }
        Ok(())
    }

    /// Releases the reserve if `bytes` are free only without it. Returns the space that is free then.
    pub fn make_room(&self, bytes: u64) -> u64 {
        // If the file system does not tell its free space, a full disk shows by a failed write.
        let free = self.free_bytes().unwrap_or(u64::MAX);
        match &self.reserve {
            Some(reserve) if free < bytes && free + reserve.held_bytes() >= bytes => {
                free + reserve.release().unwrap_or(0)
            }
            _ => free,
        }
    }

    /// Appends a piece to a draft. Releases the reserve if the disk is full.
    pub(super) fn append(&self, draft: &mut DraftFile, piece: &[u8]) -> Result<(), StorageError> {
        let release = |reserve: &Arc<Reserve>| reserve.release().is_ok_and(|bytes| bytes > 0);
        let make_room = || self.reserve.as_ref().is_some_and(release);
        let appended = draft.append_or_make_room(piece, make_room);
        appended.context(Part::Checkpoint, "write", draft.path())
    }
}
