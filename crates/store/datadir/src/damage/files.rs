//! Names and verifies the files that hold jobs: checkpoints, run files and the segments of the log.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use beanpole_cold::{RunCheck, RunUid};
use beanpole_system::chain::Chain;
use beanpole_system::disk::Disk;
use beanpole_wal::Owner;
use beanpole_wal::checkpoint::{self, CheckpointReader};
use beanpole_wal::error::{Context, Part, StorageError};
use beanpole_wal::search::list_if_there;
use beanpole_wal::wal::{SegmentCheck, Segments};

/// How much one step of a [`FileCheck`] reads, bytes. A step does not end within a record of a checkpoint.
pub(crate) const STEP_BYTES: usize = 256 << 10;

/// A file with jobs. It is stored and sent between members, so the order of the variants is fixed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum DataFile {
    /// The checkpoint that ends at this log index.
    Checkpoint(u64),
    /// The run file with this UID.
    Run(u128),
    /// The segment of the log with this number. It is never copied or moved, because it has this member's votes.
    Segment(u64),
}

/// The files of one data directory. All methods that touch them block.
#[derive(Clone)]
pub(crate) struct DataFiles {
    pub(crate) disk: Arc<dyn Disk>,
    pub(crate) dir: PathBuf,
    pub(crate) owner: Owner,
}

/// A file that is being verified.
pub(crate) enum FileCheck {
    Checkpoint(Box<CheckpointReader>),
    Run(RunCheck),
    Segment(Box<SegmentCheck>),
}

impl DataFile {
    /// The checkpoint or run file that `error` shows to be damaged, unreadable or missing.
    pub(crate) fn lost_by(error: &StorageError) -> Option<Self> {
        Self::named(error.path.file_name()?.to_str()?).filter(|_| error.is_loss())
    }

    /// The checkpoint or run file with this name.
    pub fn named(name: &str) -> Option<Self> {
        match name.split_once('-')? {
            ("checkpoint", index) => index.parse().ok().map(Self::Checkpoint),
            ("run", uid) => u128::from_str_radix(uid, 16).ok().map(Self::Run),
            _ => None,
        }
    }

    pub(crate) fn name(self) -> String {
        match self {
            Self::Checkpoint(index) => checkpoint::name(index),
            Self::Run(uid) => beanpole_cold::name(RunUid(uid)),
            Self::Segment(number) => Segments::file_name(number),
        }
    }

    pub(crate) fn part(self) -> Part {
        match self {
            Self::Checkpoint(_) => Part::Checkpoint,
            Self::Run(_) => Part::Run,
            Self::Segment(_) => Part::Log,
        }
    }

    pub(crate) fn is_segment(self) -> bool {
        matches!(self, Self::Segment(_))
    }
}

impl From<&RunUid> for DataFile {
    fn from(uid: &RunUid) -> Self {
        Self::Run(uid.0)
    }
}

impl DataFiles {
    pub(crate) fn path(&self, file: DataFile) -> PathBuf {
        let folder = match file {
            DataFile::Checkpoint(_) => "checkpoints",
            DataFile::Run(_) => "runs",
            DataFile::Segment(_) => "wal",
        };
        self.dir.join(folder).join(file.name())
    }

    /// The complete files in a folder of the data directory, in order. A missing folder is empty.
    pub(crate) fn list(&self, folder: &str) -> Result<Vec<DataFile>, StorageError> {
        let dir = self.dir.join(folder);
        let names = list_if_there(&*self.disk, &dir).context(Part::Directory, "list", &dir)?;
        let mut files: Vec<DataFile> = names.iter().filter_map(|it| DataFile::named(it)).collect();
        files.sort_unstable();
        Ok(files)
    }

    /// Creates the folders that are missing. The data directory must be in place.
    pub(crate) fn restore_folders(&self) -> Result<(), StorageError> {
        ["runs", "checkpoints"].into_iter().try_for_each(|name| {
            let dir = self.dir.join(name);
            match self.disk.list(&dir) {
                Err(error) if error.kind() == std::io::ErrorKind::NotFound => {
                    self.disk.create_dir(&dir).context(Part::Directory, "create", &dir)
                }
                listed => listed.map(drop).context(Part::Directory, "list", &dir),
            }
        })
    }

    /// Opens the checkpoint of `index`, or a copy of it, at `path`.
    pub(crate) fn checkpoint(
        &self,
        index: u64,
        path: &Path,
    ) -> Result<CheckpointReader, StorageError> {
        CheckpointReader::open(&*self.disk, path, self.owner.cluster, index)
    }

    /// Opens `file` as a start would, and reads only its ends. That shows whether it is deleted or cut short.
    pub(crate) fn probe(&self, file: DataFile) -> Result<(), StorageError> {
        let path = &self.path(file);
        let open = || self.disk.open(path).context(file.part(), "open", path);
        match file {
            DataFile::Checkpoint(index) => self.checkpoint(index, path).map(drop),
            DataFile::Run(uid) => RunCheck::new(open()?, path, RunUid(uid)).map(drop),
            // Only the log knows how long it must be.
            DataFile::Segment(_) => open().map(drop),
        }
    }

    /// False if it exists, or if an error of the disk hides whether it does.
    pub(crate) fn is_deleted(&self, file: DataFile) -> bool {
        self.disk.open(&self.path(file)).is_err_and(|it| it.kind() == std::io::ErrorKind::NotFound)
    }

    /// The length of a file, bytes; `None` if it cannot be opened.
    pub(crate) fn length(&self, path: &Path) -> Option<u64> {
        self.disk.open(path).and_then(|file| file.length()).ok()
    }

    /// Begins to verify `file`, or a copy of it, at `path`. A segment is read up to [`Segments::unwritten_from`].
    pub(crate) fn check(
        &self,
        file: DataFile,
        path: &Path,
        unwritten_from: u64,
    ) -> Result<FileCheck, StorageError> {
        let open = self.disk.open(path).context(file.part(), "open", path)?;
        // The page cache would hide damage on the disk.
        open.forget_cached(0..open.length().context(file.part(), "measure", path)?);
        Ok(match file {
            DataFile::Checkpoint(index) => {
                FileCheck::Checkpoint(Box::new(self.checkpoint(index, path)?))
            }
            DataFile::Run(uid) => FileCheck::Run(RunCheck::new(open, path, RunUid(uid))?),
            DataFile::Segment(number) => {
                let check = SegmentCheck::new(open, path, self.owner, number, unwritten_from)?;
                FileCheck::Segment(Box::new(check))
            }
        })
    }

    /// Corrects the flipped bits in a run file's records and indexes, and returns whether there were any. The other
    /// files need none of that, because new checkpoints replace them.
    pub(crate) fn mend(&self, file: DataFile) -> bool {
        let (DataFile::Run(uid), path) = (file, self.path(file)) else { return false };
        let Ok(open) = self.disk.open(&path) else { return false };
        match beanpole_cold::mend(&*open, &path, RunUid(uid)) {
            Ok(0) => false,
            Ok(bits) => {
                tracing::warn!(target: "beanpole", path = %path.display(), bits, "corrected flipped bits in a run file");
                true
            }
            Err(error) => {
                tracing::warn!(target: "beanpole", "{}", Chain(&error));
                false
            }
        }
    }

    /// Verifies all of `file`, or a copy of it, at `path`.
    pub(crate) fn verify(&self, file: DataFile, path: &Path) -> Result<(), StorageError> {
        let mut check = self.check(file, path, u64::MAX)?;
        while check.step()? {}
        Ok(())
    }
}

impl FileCheck {
    /// Reads about [`STEP_BYTES`]. Returns false once the whole file is verified.
    pub(crate) fn step(&mut self) -> Result<bool, StorageError> {
        match self {
            Self::Run(check) => Ok(check.step(STEP_BYTES)? > 0),
            Self::Segment(check) => check.step(STEP_BYTES as u64),
            Self::Checkpoint(reader) => {
                let mut bytes = 0;
                while bytes < STEP_BYTES {
                    let Some(record) = reader.next_record()? else { return Ok(false) };
                    bytes += record.len();
                }
                Ok(true)
            }
        }
    }
}
