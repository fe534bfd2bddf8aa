//! A checkpoint that can be sent. Keeps its file, its run files and the log after it while it is
//! sent.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;

use crate::cold::ColdRuns;
use crate::damage::{Damage, DataFile};
use beanpole_cold::{Exchange, Held, RunUid};
use beanpole_system::clock::since_boot;
use beanpole_system::disk::DiskFile;
use beanpole_system::task;
use beanpole_wal::background::{BackgroundHandle, Lane, PIECE_BYTES_MAX, once};
use beanpole_wal::checkpoint::{CheckpointInfo, Checkpoints};
use beanpole_wal::error::{Fault, Part, StorageError};

/// The most bytes of a file in one message.
pub(crate) const CHUNK_BYTES_MAX: usize = 256 << 10;

/// How long the log after a checkpoint is kept once the checkpoint was sent. By then openraft has
/// begun to send that log, and keeps it by itself.
const KEPT_AFTERWARDS: Duration = Duration::from_secs(10);

/// How often the same failure of a transfer has files verified. A receiver with a full disk may refuse for days.
const SUSPICION_INTERVAL: Duration = Duration::from_mins(5);

/// A checkpoint of this member. Its file is open, so it can be sent even after newer checkpoints
/// have replaced it.
pub struct SnapshotSource {
    /// `None` only while it is dropped.
    file: Option<Arc<dyn DiskFile>>,
    info: CheckpointInfo,
    runs: RunsToSend,
    transfers: Arc<Transfers>,
    /// The argument of the last [`Self::suspect`], and its time since boot.
    suspected: Mutex<Option<(Option<DataFile>, Duration)>>,
}

/// The run files that a checkpoint lists.
pub(crate) struct RunsToSend {
    /// Keeps the files from being removed.
    held: Held,
    /// Reads them.
    exchange: Exchange,
    damage: Option<Arc<Damage>>,
}

/// The checkpoints that are being sent.
pub(crate) struct Transfers {
    /// The number of transfers by the last entry of their checkpoint.
    running: Mutex<BTreeMap<u64, usize>>,
    /// The newest checkpoint.
    newest: Mutex<Weak<SnapshotSource>>,
    demand: Mutex<Option<Demand>>,
    background: BackgroundHandle,
}

/// A checkpoint that another member needs, and may have no space for.
#[derive(Clone, Copy)]
struct Demand {
    /// Its last entry.
    index: u64,
    /// The boot times of the first and the last time that it was rejected or lent.
    first_at: Duration,
    last_at: Duration,
}

/// Keeps the log after a checkpoint until it is dropped.
pub(crate) struct LogGuard {
    transfers: Arc<Transfers>,
    index: u64,
}

impl RunsToSend {
    /// The files `uids` of `cold`, all of which exist.
    pub(crate) fn new(cold: &ColdRuns, uids: BTreeSet<RunUid>) -> Self {
        let damage = cold.damage().cloned();
        cold.with(|set| Self { held: set.hold(uids), exchange: set.exchange(), damage })
    }
}

impl SnapshotSource {
    /// Opens the file of a durable checkpoint.
    ///
    /// # Errors
    ///
    /// When the disk refuses.
    pub(crate) fn open(
        checkpoints: &Checkpoints,
        info: CheckpointInfo,
        transfers: &Arc<Transfers>,
        runs: RunsToSend,
    ) -> Result<Arc<Self>, StorageError> {
        let file = Some(checkpoints.file(info.head.cluster, info.head.applied_index)?);
        let source = Arc::new(Self {
            file,
            info,
            runs,
            transfers: Arc::clone(transfers),
            suspected: Mutex::default(),
        });
        let mut newest = transfers.newest.lock();
        if newest.upgrade().is_none_or(|newest| newest.index() < source.index()) {
            *newest = Arc::downgrade(&source);
        }
        Ok(source)
    }

    /// A newer checkpoint of this member, if there is one.
    pub(crate) fn newer(&self) -> Option<Arc<Self>> {
        let newest = self.transfers.newest.lock().upgrade();
        newest.filter(|newest| newest.index() > self.index())
    }

    /// The run files that the checkpoint lists.
    pub fn runs(&self) -> &BTreeSet<RunUid> {
        self.runs.held.uids()
    }

    pub(crate) fn checkpoint(&self) -> DataFile {
        DataFile::Checkpoint(self.index())
    }

    /// The checkpoint and its run files.
    pub fn files(&self) -> Vec<DataFile> {
        std::iter::once(self.checkpoint()).chain(self.runs().iter().map(DataFile::from)).collect()
    }

    /// Notes that a member needs it, and may have space only for a smaller one. It is then replaced sooner.
    pub fn note_demand(&self) {
        let (mut demand, index, now) = (self.transfers.demand.lock(), self.index(), since_boot());
        let first_at = demand.filter(|it| it.index == index).map_or(now, |it| it.first_at);
        *demand = Some(Demand { index, first_at, last_at: now });
    }

    /// Has the checkpoint and the last run file of a failed transfer verified.
    pub(crate) fn suspect(&self, last_run: Option<DataFile>) {
        let Some(damage) = &self.runs.damage else { return };
        let (mut suspected, now) = (self.suspected.lock(), since_boot());
        let is_repeated =
            suspected.is_some_and(|(run, at)| run == last_run && now < at + SUSPICION_INTERVAL);
        if !is_repeated {
            *suspected = Some((last_run, now));
            last_run
                .into_iter()
                .chain([self.checkpoint()])
                .for_each(|file| damage.suspects.add(file));
        }
    }

    /// Reads up to 1 MiB at `offset` of one of those files, which has `file_bytes`. Blocks.
    ///
    /// # Errors
    ///
    /// The run file is not listed, missing or shorter, or an error of the disk.
    pub fn read_piece(&self, file: DataFile, offset: u64, file_bytes: u64) -> io::Result<Bytes> {
        let end = file_bytes.min(offset.saturating_add(PIECE_BYTES_MAX as u64));
        let starts = (offset..end).step_by(CHUNK_BYTES_MAX);
        let chunks = starts.map(|at| self.read_chunk(file, at, file_bytes));
        Ok(chunks.collect::<io::Result<Vec<Bytes>>>()?.concat().into())
    }

    /// Like [`Self::read_piece`], for up to [`CHUNK_BYTES_MAX`].
    pub(crate) fn read_chunk(
        &self,
        file: DataFile,
        offset: u64,
        file_bytes: u64,
    ) -> io::Result<Bytes> {
        match file {
            DataFile::Checkpoint(_) => self.read(offset),
            DataFile::Run(uid) => {
                self.read_run(RunUid(uid), offset, file_bytes).map_err(io::Error::other)
            }
            DataFile::Segment(_) => Err(io::Error::other("the log is not part of a checkpoint")),
        }
    }

    fn index(&self) -> u64 {
        self.info.head.applied_index
    }

    /// The head and the length of the checkpoint.
    pub fn info(&self) -> &CheckpointInfo {
        &self.info
    }

    /// Reads a chunk of the checkpoint at `offset`, shorter than [`CHUNK_BYTES_MAX`] only at the
    /// end. Blocks.
    fn read(&self, offset: u64) -> io::Result<Bytes> {
        let left = self.info.file_bytes.saturating_sub(offset);
        let length = usize::try_from(left).unwrap_or(usize::MAX).min(CHUNK_BYTES_MAX);
        let mut bytes = vec![0; length];
        let file = self.file.as_ref().expect("the file is open until this is dropped");
        file.read_exact_at(&mut bytes, offset)?;
        file.forget_cached(offset..offset + length as u64);
        Ok(bytes.into())
    }

    /// Reads a chunk at `offset` of a run file with `file_bytes`. Blocks.
    ///
    /// # Errors
    ///
    /// `Fault::Missing` also if the checkpoint does not list the file.
    fn read_run(&self, uid: RunUid, offset: u64, file_bytes: u64) -> Result<Bytes, StorageError> {
        let RunsToSend { held, exchange, .. } = &self.runs;
        if !held.uids().contains(&uid) {
            return Err(Part::Run.fault(format!("{uid:?}"), Fault::Missing));
        }
        let left = usize::try_from(file_bytes.saturating_sub(offset)).unwrap_or(usize::MAX);
        exchange.read(uid, offset, left.min(CHUNK_BYTES_MAX))
    }

    /// Keeps the log after the checkpoint until the guard is dropped.
    pub(crate) fn keep_log(&self) -> LogGuard {
        *self.transfers.running.lock().entry(self.index()).or_default() += 1;
        LogGuard { transfers: Arc::clone(&self.transfers), index: self.index() }
    }
}

impl Drop for SnapshotSource {
    fn drop(&mut self) {
        // The background thread closes it: if it has been removed, that frees all its blocks.
        let file = self.file.take();
        // A job that is refused is dropped, which closes the file here.
        let _ = self.transfers.background.try_submit(Lane::Bulk, once(move || drop(file)));
    }
}

impl LogGuard {
    /// Keeps the log for [`KEPT_AFTERWARDS`] longer: the snapshot was installed.
    pub(crate) fn drop_later(self) {
        task::spawn(async move {
            tokio::time::sleep(KEPT_AFTERWARDS).await;
            drop(self);
        });
    }
}

impl Transfers {
    pub(crate) fn new(background: BackgroundHandle) -> Self {
        Self {
            running: Mutex::default(),
            newest: Mutex::default(),
            demand: Mutex::default(),
            background,
        }
    }

    /// The first entry that the receivers of checkpoints will need.
    pub(crate) fn oldest_needed_index(&self) -> Option<u64> {
        self.running.lock().first_key_value().map(|(index, _)| index + 1)
    }

    /// For how long members have kept needing the checkpoint at `index`; `None` if none has needed it.
    pub(crate) fn demanded_for(&self, index: u64) -> Option<Duration> {
        let demand = self.demand.lock().filter(|it| it.index == index)?;
        Some(demand.last_at.saturating_sub(demand.first_at))
    }
}

impl Drop for LogGuard {
    fn drop(&mut self) {
        let mut running = self.transfers.running.lock();
        if let Some(count) = running.get_mut(&self.index) {
            *count -= 1;
            if *count == 0 {
                running.remove(&self.index);
            }
        }
    }
}
