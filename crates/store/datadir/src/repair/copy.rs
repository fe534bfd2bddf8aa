//! The folder with the copy of another member's files. All methods block.
//!
//! A file gets its name there once it is verified, and the checkpoint last. So a folder with a checkpoint is complete.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use crate::checkpoint::restore::read_runs;
use crate::damage::{DataFile, DataFiles};
use crate::error::OpenError;
use beanpole_wal::error::{Context, Part, StorageError};

const FOLDER: &str = "repair";

impl DataFiles {
    pub(super) fn copy_dir(&self) -> PathBuf {
        self.dir.join(FOLDER)
    }

    pub(super) fn copy_path(&self, file: DataFile) -> PathBuf {
        self.copy_dir().join(file.name())
    }

    /// The verified files of the copy.
    pub(super) fn copied(&self) -> Result<Vec<DataFile>, StorageError> {
        self.list(FOLDER)
    }

    /// The index of the copy's checkpoint, if the copy is complete.
    pub(super) fn complete_copy(&self) -> Result<Option<u64>, StorageError> {
        Ok(match self.copied()?.first() {
            Some(DataFile::Checkpoint(index)) => Some(*index),
            _ => None,
        })
    }

    /// The run files that the checkpoint at `path` lists, with their lengths.
    pub(super) fn listed_by(
        &self,
        index: u64,
        path: &Path,
    ) -> Result<BTreeMap<DataFile, u64>, OpenError> {
        let (states, _) = read_runs(self.checkpoint(index, path)?)?;
        Ok(states.iter().map(|state| (DataFile::from(&state.uid), state.file_bytes)).collect())
    }

    /// Creates `dir` if necessary, and durably removes its files, except those whose names `is_kept` accepts.
    pub(super) fn clear(
        &self,
        dir: &Path,
        is_kept: impl Fn(&str) -> bool,
    ) -> Result<(), StorageError> {
        self.disk.create_dir(dir).context(Part::Directory, "create", dir)?;
        let names = self.disk.list(dir).context(Part::Directory, "list", dir)?;
        for path in names.iter().filter(|name| !is_kept(name)).map(|name| dir.join(name)) {
            self.disk.remove(&path).context(Part::Directory, "remove", &path)?;
        }
        self.disk.sync_dir(dir).context(Part::Directory, "sync", dir)
    }

    /// Makes the copy incomplete. Its run files stay, because the next download may need the same ones.
    pub(super) fn reopen_copy(&self) -> Result<(), StorageError> {
        self.clear(&self.copy_dir(), |name| matches!(DataFile::named(name), Some(DataFile::Run(_))))
    }

    pub(super) fn discard_copy(&self) {
        let dir = self.copy_dir();
        if self.disk.list(&dir).is_ok()
            && let Err(error) = self.disk.remove_dir_all(&dir)
        {
            tracing::warn!(%error, "cannot remove {}", dir.display());
        }
    }
}
