//! Backups: a checkpoint and the run files that it lists, copied elsewhere.
//!
//! The files have the same names as in a data directory. They never change, and an open file can be read to
//! its end after the server has removed it, so whoever copies them needs no help from the server.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use beanpole_cold::{RunOptions, RunSet, RunState};
use beanpole_queue::{Backup, Body, Record};
use beanpole_system::disk::{Disk, DiskFile};
use beanpole_wal::background::{Background, BackgroundOptions};
use beanpole_wal::checkpoint::{self, CheckpointReader};
use beanpole_wal::error::{Context, Part};
use beanpole_wal::flipped_bit::Sums;

use super::successor;
use crate::checkpoint::restore::{Records, read_runs, verify_queue};
use crate::cold::{ColdRuns, pointer};
use crate::error::OpenError;

/// The cache for pages of run files, bytes. Each page is read once or twice, in order.
const CACHE_BYTES_MAX: usize = 16 << 20;

/// A checkpoint in a data directory, or in a backup.
#[derive(Clone)]
pub struct CheckpointFiles {
    /// The disk.
    pub disk: Arc<dyn Disk>,
    /// The directory.
    pub dir: PathBuf,
    /// The cluster.
    pub cluster: u128,
    /// The last entry of the checkpoint.
    pub index: u64,
}

/// An open file of a checkpoint.
pub struct OpenFile {
    /// Its path in the directory.
    pub path: PathBuf,
    /// The file.
    pub file: Arc<dyn DiskFile>,
    /// Its length, bytes.
    pub bytes: u64,
}

/// A backup that is read from start to end.
pub struct BackupReader {
    files: CheckpointFiles,
    runs: ColdRuns,
    /// Run files belong to a background writer, even if nothing is written.
    _background: Background,
}

impl CheckpointFiles {
    /// Opens all files: first the checkpoint, then its run files.
    ///
    /// # Errors
    ///
    /// When a file is missing, because the server has removed it meanwhile, or damaged, or an error of the disk.
    pub fn open(&self) -> Result<Vec<OpenFile>, OpenError> {
        let reader = self.reader()?;
        let bytes = reader.info().file_bytes;
        let checkpoint = OpenFile { path: self.path(), file: reader.into_content(), bytes };
        let (states, _) = self.read()?;
        let runs = states
            .iter()
            .map(|state| self.open_file(Path::new("runs").join(beanpole_cold::name(state.uid))));
        std::iter::once(Ok(checkpoint)).chain(runs).collect()
    }

    fn path(&self) -> PathBuf {
        Path::new("checkpoints").join(checkpoint::name(self.index))
    }

    fn open_file(&self, path: PathBuf) -> Result<OpenFile, OpenError> {
        let full = self.dir.join(&path);
        let file = self.disk.open(&full).context(Part::Directory, "open", &full)?;
        let bytes = file.length().context(Part::Directory, "measure", &full)?;
        Ok(OpenFile { path, file, bytes })
    }

    fn read(&self) -> Result<(Vec<RunState>, Records), OpenError> {
        read_runs(self.reader()?)
    }

    fn reader(&self) -> Result<CheckpointReader, OpenError> {
        let path = self.dir.join(self.path());
        Ok(CheckpointReader::open(&*self.disk, &path, self.cluster, self.index)?)
    }
}

impl BackupReader {
    /// Opens a backup. Changes nothing in it.
    ///
    /// # Errors
    ///
    /// When a file is missing or damaged, or an error of the disk.
    pub fn open(files: CheckpointFiles) -> Result<Self, OpenError> {
        let (states, _) = files.read()?;
        let (set, background) =
            open_runs(&files.disk, files.dir.join("runs"), files.cluster, states)?;
        Ok(Self { files, runs: ColdRuns::new(set), _background: background })
    }

    /// Verifies the checksums of all files, and that the queue can be loaded.
    ///
    /// # Errors
    ///
    /// When a file is damaged, or an error of the disk.
    pub fn check(&self) -> Result<Backup, OpenError> {
        let (states, records) = self.files.read()?;
        for state in &states {
            self.runs.with(|set| set.verify(state.uid))?;
        }
        let mut backup = Backup::default();
        self.runs.with(|set| verify_queue(records, set, |record| backup.look(record)))?;
        Ok(backup)
    }

    /// Leaves out the jobs whose bodies were lost before the backup was made. `backup` is what [`check`](Self::check)
    /// has returned, so the files are as the server wrote them.
    ///
    /// # Errors
    ///
    /// As [`check`](Self::check).
    pub fn leave_out_lost(&self, backup: &mut Backup) -> Result<(), OpenError> {
        let (_, records) = self.files.read()?;
        for record in records.chain(successor::cold_records(&self.runs)) {
            let Record::Job(id, job) = record? else { continue };
            let Body::Cold(at) = *job.body() else { continue };
            match self.runs.with(|set| set.body(&pointer(at))) {
                Err(error) if error.is_damage() => backup.leave_out(id, &job),
                read => drop(read?),
            }
        }
        Ok(())
    }

    /// The records of a new queue with these jobs. `backup` is what [`check`](Self::check) has returned. Nothing
    /// can be read after an error.
    ///
    /// # Errors
    ///
    /// When the checkpoint has no valid header, or as [`check`](Self::check).
    pub fn records(
        &self,
        backup: &Backup,
    ) -> Result<impl Iterator<Item = Result<Record, OpenError>>, OpenError> {
        let (_, records) = self.files.read()?;
        successor::records(backup, records, &self.runs)
    }
}

/// Opens the run files in `dir` for reading. The set needs its background writer.
pub(crate) fn open_runs(
    disk: &Arc<dyn Disk>,
    dir: PathBuf,
    cluster: u128,
    states: Vec<RunState>,
) -> Result<(RunSet, Background), OpenError> {
    let background = Background::start(BackgroundOptions::new(Arc::new(|| Duration::ZERO)));
    let background = background.map_err(OpenError::Thread)?;
    let options = RunOptions {
        disk: Arc::clone(disk),
        dir,
        cluster,
        member: 0,
        life: 0,
        sums: Sums::default(),
        background: background.handle(),
        cache_bytes_max: CACHE_BYTES_MAX,
        cursor_bytes_max: 0,
        on_change: Arc::new(|| ()),
    };
    Ok((RunSet::open(options, states)?, background))
}
