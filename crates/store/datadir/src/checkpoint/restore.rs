//! Restores the state from a checkpoint and its run files, at a start and from a received snapshot.
//!
//! A start has two steps. [`FoundState`] only reads, because the log may still refuse the
//! directory. Then the queue is built, which may write: if there is no memory for all jobs, some go
//! to run files.

use std::cell::RefCell;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::listed::ListedRuns;
use crate::codec::{self, SnapshotMeta};
use crate::cold::{self, ColdRuns, Evictor};
use crate::damage::Damage;
use crate::error::OpenError;
use crate::snapshot_source::{RunsToSend, SnapshotSource, Transfers};
use crate::state::State;
use beanpole_cold::{RunOptions, RunSet, RunState};
use beanpole_queue::{HotLimit, JobId, Queue, Record};
use beanpole_system::chain::Chain;
use beanpole_wal::background::Pace;
use beanpole_wal::checkpoint::{CheckpointInfo, CheckpointReader, Checkpoints};
use beanpole_wal::error::{Fault, StorageError};

/// Time between two checks whether the background writer has written a run.
pub(crate) const WRITER_INTERVAL: Duration = Duration::from_millis(2);

/// Progress is logged each time this many records of a checkpoint have been loaded.
const PROGRESS_RECORDS: u64 = 500_000;

#[derive(Serialize, Deserialize)]
pub(crate) enum CheckpointRecord {
    /// An encoded [`RunState`]. These come first.
    Run(Bytes),
    Queue(Record),
}

/// The newest usable checkpoint, with its run files open. Nothing on the disk was changed yet.
pub(crate) struct FoundState {
    checkpoint: Option<FoundCheckpoint>,
    /// The run files of the checkpoint.
    cold: ColdRuns,
    /// The run files of all usable checkpoints.
    listed: ListedRuns,
    runs: RunOptions,
}

struct FoundCheckpoint {
    info: CheckpointInfo,
    meta: SnapshotMeta,
    /// The records after the run files.
    records: Records,
}

pub(crate) struct Restored {
    pub(crate) state: State,
    pub(crate) chosen: Option<CheckpointInfo>,
    pub(crate) cold: ColdRuns,
    pub(crate) listed: ListedRuns,
}

impl FoundState {
    /// Finds the newest usable checkpoint and opens its run files.
    ///
    /// # Errors
    ///
    /// If there are checkpoints and none is usable, if a run file is missing or damaged, or an
    /// error of the disk.
    pub(crate) fn find(checkpoints: &Checkpoints, runs: RunOptions) -> Result<Self, OpenError> {
        let cluster = runs.cluster;
        let listed = ListedRuns::default();
        let Some(choice) = checkpoints.newest_valid(cluster)? else {
            let cold = ColdRuns::new(RunSet::open(runs.clone(), Vec::new())?);
            return Ok(Self { checkpoint: None, cold, listed, runs });
        };
        for damaged in &choice.damaged {
            tracing::error!("{damaged}: falling back to the previous checkpoint");
        }
        let index = choice.chosen.head.applied_index;
        for older in checkpoints.list()?.into_iter().filter(|other| *other < index) {
            list_runs(checkpoints, (cluster, older), &listed)?;
        }
        Self::open(checkpoints, choice.chosen, runs, listed)
    }

    fn open(
        checkpoints: &Checkpoints,
        info: CheckpointInfo,
        runs: RunOptions,
        listed: ListedRuns,
    ) -> Result<Self, OpenError> {
        let index = info.head.applied_index;
        let (states, records) = read_runs(checkpoints.read(runs.cluster, index)?)?;
        listed.add(index, states.iter().map(|state| state.uid).collect());
        let cold = ColdRuns::new(RunSet::open(runs.clone(), states)?);
        let meta = codec::decode("checkpoint", &info.head.meta)?;
        Ok(Self { checkpoint: Some(FoundCheckpoint { info, meta, records }), cold, listed, runs })
    }

    /// Has run files that cannot be read reported to `damage`.
    pub(crate) fn report_to(&self, damage: &Arc<Damage>) {
        self.cold.report_to(damage);
    }

    pub(crate) fn chosen(&self) -> Option<&CheckpointInfo> {
        self.checkpoint.as_ref().map(|found| &found.info)
    }

    /// Removes the run files that no usable checkpoint lists. Only allowed once the log has
    /// accepted the directory.
    ///
    /// # Errors
    ///
    /// An error of the disk.
    pub(crate) fn remove_unlisted(&self, checkpoints: &Checkpoints) -> Result<(), OpenError> {
        self.cold.with(|set| set.claim(&self.listed.uids()))?;
        self.listed.forget_removed(checkpoints, &self.cold)
    }

    /// Builds the queue, after [`remove_unlisted`](Self::remove_unlisted). Blocks while jobs are
    /// written to run files. If the checkpoint is inconsistent, uses the older one, provided that
    /// the log, which begins after the entry `purged`, reaches back to it.
    ///
    /// # Errors
    ///
    /// If records contradict each other, or an error of the disk.
    pub(crate) fn restore(
        self,
        checkpoints: &Checkpoints,
        transfers: &Arc<Transfers>,
        hot_bytes_max: Option<u64>,
        purged: u64,
    ) -> Result<Restored, OpenError> {
        let (cold, listed) = (self.cold.clone(), self.listed.clone());
        // A second attempt must not reuse the names of the files that the first has written.
        let runs = RunOptions { life: beanpole_system::random::number(), ..self.runs.clone() };
        let loaded = self.load(checkpoints, transfers, hot_bytes_max);
        let Err(error @ OpenError::Restore { index, .. }) = &loaded else { return loaded };
        let older = checkpoints.list()?.into_iter().find(|older| (purged..*index).contains(older));
        let Some(older) = older else { return loaded };
        tracing::error!("{error}: falling back to checkpoint {older}");
        let info = checkpoints.read(runs.cluster, older)?.verify()?;
        let found = Self::open(checkpoints, info, runs, listed)?;
        cold.damage().inspect(|damage| found.report_to(damage));
        found.cold.with(|set| cold.with(|abandoned| set.inherit(abandoned)));
        found.load(checkpoints, transfers, hot_bytes_max)
    }

    fn load(
        self,
        checkpoints: &Checkpoints,
        transfers: &Arc<Transfers>,
        hot_bytes_max: Option<u64>,
    ) -> Result<Restored, OpenError> {
        let Self { checkpoint, cold, listed, runs: options } = self;
        let mut state = State::default();
        let Some(FoundCheckpoint { info, meta, records }) = checkpoint else {
            state.queue = Queue::with_cold(Box::new(cold.clone()));
            return Ok(Restored { state, chosen: None, cold, listed });
        };
        // Not strict: a member must start on a full disk too, or no job could ever be deleted.
        let hot = HotShare { bytes_max: hot_bytes_max, is_strict: false };
        // All clients wait for these evictions, and the log has no writes yet that they could delay.
        options.background.set_pace(Pace::Hurried);
        let queue = restore_queue(records, &cold, hot, &AtomicU64::new(0));
        options.background.set_pace(Pace::Calm);
        state.queue = queue?;
        state.applied = Some(meta.applied);
        state.membership = meta.membership.clone();
        state.snapshot = Some(meta);
        let runs = RunsToSend::new(&cold, listed.of(info.head.applied_index));
        state.source = Some(SnapshotSource::open(checkpoints, info.clone(), transfers, runs)?);
        Ok(Restored { state, chosen: Some(info), cold, listed })
    }
}

/// Adds the run files of an older checkpoint to `listed`. If it is damaged, it will not be used,
/// and they are not needed.
fn list_runs(
    checkpoints: &Checkpoints,
    (cluster, index): (u128, u64),
    listed: &ListedRuns,
) -> Result<(), OpenError> {
    let read = checkpoints.read(cluster, index).map_err(OpenError::from).and_then(read_runs);
    match read {
        Ok((states, _)) => listed.add(index, states.iter().map(|state| state.uid).collect()),
        Err(error) if error.is_invalid_data() => tracing::warn!("cannot fall back to it: {error}"),
        Err(error) => return Err(error),
    }
    Ok(())
}

/// The queue's records in a checkpoint.
pub(crate) struct Records {
    reader: CheckpointReader,
    /// The first record, which was read already.
    first: Option<Record>,
}

/// How much of a restored state may be hot.
#[derive(Clone, Copy, Debug)]
pub(crate) struct HotShare {
    /// The memory for hot jobs, bytes; `None` for no limit.
    pub(crate) bytes_max: Option<u64>,
    /// If the other jobs cannot be written to the disk, the restore fails. Else they stay hot.
    pub(crate) is_strict: bool,
}

/// Reads the run files that a checkpoint lists. Returns the other records too.
///
/// # Errors
///
/// If the checkpoint is damaged there, or an error of the disk.
pub(crate) fn read_runs(
    mut reader: CheckpointReader,
) -> Result<(Vec<RunState>, Records), OpenError> {
    let mut states = Vec::new();
    loop {
        match next_record(&mut reader)? {
            Some(CheckpointRecord::Run(bytes)) => {
                states.push(RunState::decode(&bytes).ok_or(OpenError::RunState)?);
            }
            Some(CheckpointRecord::Queue(record)) => {
                return Ok((states, Records { reader, first: Some(record) }));
            }
            None => return Ok((states, Records { reader, first: None })),
        }
    }
}

/// Builds the queue from a checkpoint. `cold` has its cold jobs, and gets those for which there is
/// no memory (`hot`). Blocks while too many of them wait to be written. Counts the records in
/// `loaded`.
///
/// # Errors
///
/// If the checkpoint is damaged, its records contradict each other, or a run file that must be
/// written cannot be.
pub(crate) fn restore_queue(
    mut records: Records,
    cold: &ColdRuns,
    hot: HotShare,
    loaded: &AtomicU64,
) -> Result<Queue, OpenError> {
    let index = records.reader.info().head.applied_index;
    let total = records.reader.info().records;
    let failed = RefCell::new(None);
    let records = std::iter::from_fn(|| match records.next()? {
        // A failed write of a run file ends the iteration too.
        Ok(record) => failed.borrow().is_none().then_some(record),
        Err(error) => {
            failed.replace(Some(error));
            None
        }
    });
    let mut count = 0_u64;
    let records = records.inspect(|_| {
        count += 1;
        if count.is_multiple_of(PROGRESS_RECORDS) {
            tracing::info!("loading checkpoint {index}: {count} of {total} records");
        }
        loaded.fetch_add(1, Ordering::Relaxed);
    });
    let mut wait = || match wait_for_writer(cold) {
        Ok(()) => true,
        Err(error @ StorageError { fault: Fault::Io { .. }, .. }) if !hot.is_strict => {
            tracing::warn!(
                "cannot evict jobs from memory: {}. If this start runs out of memory, free disk space",
                Chain(&error)
            );
            false
        }
        Err(error) => {
            failed.replace(Some(error.into()));
            false
        }
    };
    let limit = HotLimit {
        bytes_max: hot.bytes_max.unwrap_or(u64::MAX),
        evicted_bytes: hot.bytes_max.map_or(0, Evictor::share),
        before_eviction: &mut wait,
    };
    let queue = Queue::restore_within(records, Box::new(cold.clone()), limit);
    match failed.into_inner() {
        Some(error) => Err(error),
        None => queue.map_err(|source| OpenError::Restore { index, source }),
    }
}

/// Checks that a checkpoint can be loaded and agrees with its run files. Shows each record to `look`.
///
/// # Errors
///
/// If it is inconsistent or damaged, or an error of the disk.
pub(crate) fn verify_queue(
    records: Records,
    runs: &RunSet,
    look: impl FnMut(&Record),
) -> Result<(), OpenError> {
    let index = records.reader.info().head.applied_index;
    let (mut hot_read, mut cold_read) = (Ok(()), Ok(()));
    let hot = records.map_while(|record| record.map_err(|error| hot_read = Err(error)).ok());
    let found = runs.scan().map_while(|found| found.map_err(|error| cold_read = Err(error)).ok());
    let jobs = found.map(|found| (JobId(found.place.id), cold::job(&found, found.body)));
    let verified = Queue::verify(hot.inspect(look), jobs);
    hot_read?;
    cold_read?;
    verified.map_err(|source| OpenError::Restore { index, source })
}

/// Waits until another run may wait to be written.
pub(crate) fn wait_for_writer(cold: &ColdRuns) -> Result<(), StorageError> {
    while cold.with(RunSet::press_writer)? >= ColdRuns::RESTORED_RUNS_MAX {
        beanpole_system::worker::pause(WRITER_INTERVAL);
    }
    Ok(())
}

impl Iterator for Records {
    type Item = Result<Record, OpenError>;

    /// The next record. Nothing can be read after an error.
    fn next(&mut self) -> Option<Self::Item> {
        if let Some(first) = self.first.take() {
            return Some(Ok(first));
        }
        match next_record(&mut self.reader).transpose()? {
            Ok(CheckpointRecord::Queue(record)) => Some(Ok(record)),
            Ok(CheckpointRecord::Run(_)) => Some(Err(OpenError::RunState)),
            Err(error) => Some(Err(error)),
        }
    }
}

fn next_record(reader: &mut CheckpointReader) -> Result<Option<CheckpointRecord>, OpenError> {
    let Some(bytes) = reader.next_record()? else { return Ok(None) };
    Ok(Some(codec::decode("checkpoint record", bytes)?))
}
