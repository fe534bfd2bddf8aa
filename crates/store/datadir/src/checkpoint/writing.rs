//! Makes a checkpoint when one is due.
//!
//! Entries are applied meanwhile: the state is frozen at one point and copied in slices between
//! entries, and the background writer writes the file.

use std::sync::Arc;
use std::time::Duration;

use beanpole_cold::{Frozen, RunState, Unwritten};
use beanpole_planted::{self as planted, Bug};
use beanpole_queue::{JobId, Record};
use beanpole_system::chain::Chain;
use beanpole_system::clock::{Clock, since_boot};
use beanpole_system::simulated::reached;
use beanpole_system::{offload, task};
use beanpole_wal::background::Background;
use beanpole_wal::checkpoint::{
    CheckpointHead, CheckpointInfo, CheckpointWriter, Checkpoints, KEPT_MAX,
};
use beanpole_wal::error::StorageError;
use beanpole_wal::reserve::Reserve;
use beanpole_wal::wal::Wal;
use tokio::sync::{Notify, oneshot};

use super::due::{CheckpointLimits, Due, Usage};
use super::listed::ListedRuns;
use super::restore::CheckpointRecord;
use super::snapshot::SnapshotSource;
use crate::codec::{self, SnapshotMeta};
use crate::cold::ColdRuns;
use crate::damage::DataFile;
use crate::history::{CheckpointMade, History};
use crate::host::Host;
use crate::snapshot_source::{RunsToSend, Transfers};
use crate::space::{DiskSpace, SpaceReading};
use crate::state::{SharedState, State};

/// The least and the most space reserved for the next checkpoint, in case other programs fill the
/// disk, bytes.
const RESERVE_BYTES_MIN: u64 = 1 << 20;
const RESERVE_BYTES_MAX: u64 = 64 << 20;

/// The reserve grows when it has been too small for this long. So a burst that workers finish soon causes no write.
const RESERVE_GROWS_AFTER: Duration = Duration::from_secs(10);

/// Time between two checks whether the run files that a checkpoint lists are durable.
const RUNS_INTERVAL: Duration = Duration::from_millis(10);

/// Time between two checks whether the log is durable up to the checkpoint's last entry.
const LOG_INTERVAL: Duration = Duration::from_millis(100);

/// A record that changes during a checkpoint is copied first. With more copies than this the
/// checkpoint is given up, so that a slow disk does not cost memory without bound.
const COPIES_MAX: usize = 262_144;

/// The most jobs that are recalled between two entries from run files that cannot be written.
const RECALLED_JOBS_MAX: usize = 4096;

/// A checkpoint that a member still rejects or borrows after this time is replaced.
const DEMAND_MAX: Duration = Duration::from_mins(2);

/// The number of records copied between two entries.
const SLICE_RECORDS: usize = 256;

/// Why a checkpoint failed. It is tried again when it is due again.
#[derive(Debug, thiserror::Error)]
pub(crate) enum NoCheckpoint {
    #[error(transparent)]
    Storage(#[from] StorageError),
    #[error(
        "the disk is too slow: {copies} records changed before they were written, and the limit is \
         {limit}"
    )]
    TooManyCopies { copies: usize, limit: usize },
    #[error("not enough disk space for its run files")]
    NoRoomForRuns,
    #[error("log writes are blocked because the disk is full")]
    LogWaits,
    #[error("a snapshot from another member replaced the local state")]
    Superseded,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct KeptCheckpoint {
    index: u64,
    file_bytes: u64,
    /// [`State::applied_ops`] when it was made.
    applied_ops: u64,
}

impl KeptCheckpoint {
    /// A checkpoint that the start has found.
    pub(crate) fn found(info: &CheckpointInfo) -> Self {
        Self { index: info.head.applied_index, file_bytes: info.file_bytes, applied_ops: 0 }
    }
}

/// The state at one entry. The queue copies records that change later.
struct FrozenState {
    /// Its run files.
    cold: Frozen,
    meta: SnapshotMeta,
    jobs: u64,
    applied_ops: u64,
    /// [`State::snapshot_installed`] at that entry.
    snapshot_installed: u64,
}

pub(crate) struct Checkpointer {
    pub cluster: u128,
    pub background: Background,
    pub reserve: Arc<Reserve>,
    pub checkpoints: Checkpoints,
    pub transfers: Arc<Transfers>,
    pub listed: ListedRuns,
    pub cold: ColdRuns,
    pub history: Arc<History>,
    pub clock: Arc<dyn Clock>,
    pub limits: CheckpointLimits,
    pub wal: Arc<Wal>,
    /// Oldest first, at most [`KEPT_MAX`].
    pub kept: Vec<KeptCheckpoint>,
    /// [`State::snapshot_installed`] of the last received checkpoint in `kept`.
    pub taken_over: u64,
    /// The space that a checkpoint may need, when it was last measured, bytes.
    pub state_bytes: u64,
    /// The boot time since which the reserve is too small for that checkpoint.
    pub reserve_small_since: Option<Duration>,
}

impl Checkpointer {
    pub(crate) fn measure(
        &mut self,
        state: &SharedState,
        space: &DiskSpace,
        reading: SpaceReading,
    ) {
        let (run_bytes, compaction_bytes) = self.cold.with(|set| set.needed_bytes());
        self.state_bytes = state.lock().queue.checkpoint_bytes() + run_bytes;
        let replaced = self.kept.first().filter(|_| self.kept.len() >= KEPT_MAX);
        let replaced_bytes = replaced.map_or(0, |kept| kept.file_bytes);
        let room = space.divide(reading, self.state_bytes, replaced_bytes, compaction_bytes);
        self.cold.with(|set| set.measured(room));
    }

    /// What has to be done to keep the log short.
    pub(crate) fn due(&self, state: &SharedState, space: &DiskSpace) -> Due {
        let (applied, ops) = {
            let state = state.lock();
            (state.applied.map(|applied| applied.index), state.applied_ops)
        };
        let newest = self.kept.last();
        let log = self.wal.state();
        let surplus = |kept: &KeptCheckpoint| kept.file_bytes.saturating_sub(self.state_bytes);
        let usage = Usage {
            log_bytes: self.wal.bytes_since(log.purged.map_or(0, |purged| purged.index)),
            new_log_bytes: self.wal.bytes_since(newest.map_or(0, |kept| kept.index)),
            new_ops: ops - newest.map_or(0, |kept| kept.applied_ops),
            has_new_entry: applied > self.newest_index(),
            is_wanted: state.wanted_checkpoint() > self.newest_index().unwrap_or(0)
                || newest.is_some_and(|kept| self.is_too_large_to_send(kept)),
            newest_bytes: newest.map(|kept| kept.file_bytes),
            surplus_bytes: self.kept.iter().map(surplus).sum(),
            state_bytes: self.state_bytes,
            left_bytes: space.left_bytes(),
            is_short: space.is_short(),
            is_stalled: log.stalled,
            has_failed: state.checkpoint_failure().is_some(),
        };
        usage.due(self.limits)
    }

    /// Whether a member needs this checkpoint, and may have space for a new one, because workers have finished jobs.
    fn is_too_large_to_send(&self, kept: &KeptCheckpoint) -> bool {
        let Some(demanded_for) = self.transfers.demanded_for(kept.index) else { return false };
        let needed_runs = self.cold.with(|set| set.durable_files().len());
        let are_most_jobs_finished = kept.file_bytes / 2 > self.state_bytes + RESERVE_BYTES_MIN
            || self.listed.of(kept.index).len() > 2 * needed_runs;
        are_most_jobs_finished || demanded_for > DEMAND_MAX
    }

    /// The last entry in the newest checkpoint.
    pub(crate) fn newest_index(&self) -> Option<u64> {
        self.kept.last().map(|kept| kept.index)
    }

    /// The last entry that may be purged if the checkpoint at `index` is kept. While there is
    /// space, the log is also kept for members that are being sent an older checkpoint.
    pub(crate) fn purge_limit(&self, index: u64, space: &DiskSpace) -> u64 {
        match self.transfers.oldest_needed_index() {
            Some(needed) if !space.is_short() => index.min(needed.saturating_sub(1)),
            _ => index,
        }
    }

    /// Removes the older of two checkpoints, and returns the index of the other. The next one may fit nowhere else, and
    /// without it the log would end up blocked. Damage may make the older one valuable, so it stays then.
    pub(crate) async fn give_up_older(&mut self) -> Option<u64> {
        let (newest, damage) = (*self.kept.last()?, self.cold.damage()?);
        // `kept` lacks the older checkpoint after a restart.
        let checkpoints = self.checkpoints.clone();
        let indexes = offload::blocking(move || checkpoints.list()).await.ok()?;
        let has_older = indexes.iter().any(|index| *index < newest.index);
        if !has_older
            || !damage.damaged().is_empty()
            || !damage.reread(DataFile::Checkpoint(newest.index)).await
        {
            return None;
        }
        let checkpoints = self.checkpoints.clone();
        if let Err(error) = offload::blocking(move || checkpoints.remove_before(newest.index)).await
        {
            tracing::warn!("cannot remove an old checkpoint: {}", Chain(&error));
            return None;
        }
        self.kept = vec![newest];
        self.forget_removed().await;
        Some(newest.index)
    }

    /// Releases the run files that only removed checkpoints have listed.
    async fn forget_removed(&self) {
        let (listed, checkpoints, cold) =
            (self.listed.clone(), self.checkpoints.clone(), self.cold.clone());
        let forget = move || listed.forget_removed(&checkpoints, &cold);
        if let Err(error) = offload::blocking(forget).await {
            tracing::warn!("removal of unused run files may be delayed: {}", Chain(&error));
        }
    }

    /// Makes a checkpoint of the present state, and sets it as the newest in `state`.
    pub(crate) async fn make<H: Host>(
        &mut self,
        state: &SharedState,
        space: &DiskSpace,
        host: &H,
    ) -> Result<(), NoCheckpoint> {
        if self.cold.with(|set| set.is_out_of_room()) {
            self.recall(state).await;
        }
        let began = self.clock.boot_nanos();
        let frozen = state.between_entries(|state| FrozenState::freeze(state, &self.cold)).await;
        if planted::is(Bug::PurgeTooEarly) {
            state.lock().set_snapshot(frozen.meta.clone(), None);
            host.checkpoint_made(Some(frozen.meta.applied.index)).await;
            tokio::time::sleep(Duration::from_secs(2)).await;
        }
        let info = match self.write(state, space, host, &frozen).await {
            Ok(info) => info,
            Err(error) => {
                state.lock().queue.abandon_checkpoint();
                return Err(error);
            }
        };
        tracing::info!(
            index = info.head.applied_index,
            bytes = info.file_bytes,
            records = info.records,
            "checkpoint"
        );
        let runs = RunsToSend::new(&self.cold, frozen.cold.held().uids().clone());
        let (checkpoints, transfers, opened) =
            (self.checkpoints.clone(), Arc::clone(&self.transfers), info.clone());
        let open = move || SnapshotSource::open(&checkpoints, opened, &transfers, runs);
        let source = offload::blocking(open).await?;
        let millis = self.clock.boot_nanos().saturating_sub(began) / 1_000_000;
        self.add(&info, frozen.applied_ops, frozen.jobs, Some(millis)).await;
        state.lock().set_snapshot(frozen.meta, Some(source));
        Ok(())
    }

    /// Takes jobs back into memory that wait to be written to run files for which there is no
    /// space. So the checkpoint has them, and they need space only once, and only if they are not
    /// deleted by then.
    async fn recall(&self, state: &SharedState) {
        tracing::warn!(
            "not enough disk space for run files: their jobs are written to the checkpoint instead"
        );
        loop {
            {
                let queue = &mut state.lock().queue;
                let unwritten = self.cold.with(|set| set.unwritten(RECALLED_JOBS_MAX));
                let Unwritten { ids, files } = unwritten;
                if ids.is_empty() {
                    return queue.recall_bodies(&files.iter().map(|uid| uid.0).collect());
                }
                queue.recall(ids.into_iter().map(JobId));
            }
            tokio::task::yield_now().await;
        }
    }

    async fn write<H: Host>(
        &mut self,
        state: &SharedState,
        space: &DiskSpace,
        host: &H,
        frozen: &FrozenState,
    ) -> Result<CheckpointInfo, NoCheckpoint> {
        let runs = self.durable_runs(state, space, &frozen.cold).await?;
        let room = Arc::new(Notify::new());
        let on_room = Arc::clone(&room);
        let applied_index = frozen.meta.applied.index;
        let meta = codec::bytes(&frozen.meta).into();
        let head = CheckpointHead { cluster: self.cluster, applied_index, meta };
        let mut writer = self.checkpoints.begin(head, Arc::new(move || on_room.notify_one()));
        let run = |state: &RunState| CheckpointRecord::Run(state.encode().into());
        writer = push_all(writer, &room, runs.iter().map(run)).await;
        let mut records = Vec::new();
        let mut finished = false;
        while !finished {
            finished = frozen.slice(&mut state.lock(), &mut records)?;
            writer = push_all(writer, &room, records.drain(..).map(CheckpointRecord::Queue)).await;
            tokio::task::yield_now().await;
            let copies = state.lock().queue.checkpoint_copies();
            if copies > COPIES_MAX {
                return Err(NoCheckpoint::TooManyCopies { copies, limit: COPIES_MAX });
            }
        }
        // The log first, unless it waits for the room that its purge would make.
        while host.synced_index() < applied_index {
            if space.is_log_stalled() {
                return Err(NoCheckpoint::LogWaits);
            }
            tokio::time::sleep(LOG_INTERVAL).await;
        }
        self.listed.add(applied_index, frozen.cold.held().uids().clone());
        let (done, result) = oneshot::channel();
        writer.finish(Box::new(move |made| drop(done.send(made))));
        Ok(result.await.expect("a checkpoint that is not finished is told of too")?)
    }

    /// Waits until all run files that the checkpoint lists are durable.
    async fn durable_runs(
        &mut self,
        state: &SharedState,
        space: &DiskSpace,
        cold: &Frozen,
    ) -> Result<Vec<RunState>, NoCheckpoint> {
        loop {
            if let Some(states) = cold.states() {
                return Ok(states);
            }
            // The checkpoint may be what frees space, so it cannot wait for space.
            if self.cold.with(|set| set.is_out_of_room()) {
                return Err(NoCheckpoint::NoRoomForRuns);
            }
            tokio::time::sleep(RUNS_INTERVAL).await;
            self.measure(state, space, space.read().await);
        }
    }

    /// Adds the checkpoint of an installed snapshot, if there is a new one.
    pub(crate) async fn take_over_received(&mut self, state: &SharedState) {
        let (source, ops, jobs) = {
            let state = state.lock();
            let Some(source) = state.source.clone() else { return };
            if state.snapshot_installed <= self.taken_over {
                return;
            }
            self.taken_over = state.snapshot_installed;
            (source, state.applied_ops, state.jobs())
        };
        let info = source.info();
        tracing::info!(
            index = info.head.applied_index,
            bytes = info.file_bytes,
            "checkpoint taken over"
        );
        self.add(info, ops, jobs, None).await;
    }

    /// Adds a durable checkpoint to `kept` and to the history.
    async fn add(
        &mut self,
        info: &CheckpointInfo,
        applied_ops: u64,
        jobs: u64,
        millis: Option<u64>,
    ) {
        let surplus = (self.kept.len() + 1).saturating_sub(KEPT_MAX);
        self.kept.drain(..surplus);
        self.kept.push(KeptCheckpoint { applied_ops, ..KeptCheckpoint::found(info) });
        self.forget_removed().await;
        let (index, bytes) = (info.head.applied_index, info.file_bytes);
        let made = CheckpointMade { index, at: self.clock.wall_nanos(), jobs, bytes, millis };
        let history = Arc::clone(&self.history);
        reached("checkpoint written");
        drop(task::blocking(move || history.checkpoint(&made)).await);
        self.ask_for_reserve().await;
    }

    /// Reserves space for a checkpoint of the present state, in case other programs fill the disk.
    pub(crate) async fn ask_for_reserve(&self) {
        let newest_bytes = self.kept.last().map_or(0, |kept| kept.file_bytes);
        self.resize_reserve(newest_bytes.max(self.state_bytes)).await;
    }

    /// Enlarges the reserve if the state has outgrown it, or a checkpoint has used it. The next checkpoint, which would
    /// do that, may be days away.
    pub(crate) async fn grow_reserve(&mut self, space: &DiskSpace, reading: SpaceReading) {
        // A checkpoint is removed only after the next one is written, so two must fit in place of the present ones.
        let kept_bytes: u64 = self.kept.iter().map(|kept| kept.file_bytes).sum();
        let needed = self.state_bytes + self.state_bytes.saturating_sub(kept_bytes);
        if reading.ballast >= needed.clamp(RESERVE_BYTES_MIN, RESERVE_BYTES_MAX) {
            self.reserve_small_since = None;
            return;
        }
        let now = since_boot();
        let is_due = now >= *self.reserve_small_since.get_or_insert(now) + RESERVE_GROWS_AFTER;
        // The file is written as a whole, so it gets room for further growth.
        let wanted = (needed + needed / 4).clamp(RESERVE_BYTES_MIN, RESERVE_BYTES_MAX);
        if is_due && space.left_bytes() >= wanted {
            self.reserve_small_since = None;
            self.resize_reserve(wanted).await;
        }
    }

    async fn resize_reserve(&self, wanted: u64) {
        let (reserve, background) = (Arc::clone(&self.reserve), self.background.handle());
        // The reserve is locked while its file changes, and truncating one that is too large waits for the disk.
        offload::blocking(move || {
            reserve.set_wanted(wanted.clamp(RESERVE_BYTES_MIN, RESERVE_BYTES_MAX));
            reserve.refill(&background);
        })
        .await;
    }
}

impl FrozenState {
    fn freeze(state: &mut State, cold: &ColdRuns) -> Self {
        state.queue.begin_checkpoint();
        let applied = state.applied.expect("a checkpoint is due only after an entry was applied");
        Self {
            cold: cold.with(|set| set.freeze()),
            meta: SnapshotMeta { applied, membership: state.membership.clone() },
            jobs: state.jobs(),
            applied_ops: state.applied_ops,
            snapshot_installed: state.snapshot_installed,
        }
    }

    /// Adds the next records of the frozen state. Returns true when they are the last.
    fn slice(&self, state: &mut State, records: &mut Vec<Record>) -> Result<bool, NoCheckpoint> {
        match state.snapshot_installed == self.snapshot_installed {
            true => Ok(state.queue.checkpoint_slice(SLICE_RECORDS, records)),
            false => Err(NoCheckpoint::Superseded),
        }
    }
}

/// Takes `writer` and returns it, because a large job is copied on another thread.
async fn push_all(
    mut writer: CheckpointWriter,
    room: &Notify,
    records: impl Iterator<Item = CheckpointRecord>,
) -> CheckpointWriter {
    let mut bytes = Vec::new();
    for record in records {
        let size = match &record {
            CheckpointRecord::Queue(Record::Job(_, job)) => job.body().length() as usize,
            CheckpointRecord::Queue(Record::Transfer(_, transfer)) => transfer.bytes() as usize,
            _ => 0,
        };
        bytes.clear();
        let encode = move || {
            codec::append(&record, &mut bytes);
            bytes
        };
        bytes = offload::run(size, encode).await;
        loop {
            let pushed;
            let push = move || (writer.try_push(&bytes), writer, bytes);
            (pushed, writer, bytes) = offload::run(size, push).await;
            if pushed.is_ok() {
                break;
            }
            room.notified().await;
        }
    }
    writer
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_checkpoint_of_a_state_that_was_replaced_is_given_up() {
        let mut state = State::empty();
        state.queue.begin_checkpoint();
        let frozen = FrozenState {
            cold: Frozen::default(),
            meta: SnapshotMeta { applied: Default::default(), membership: Default::default() },
            jobs: 0,
            applied_ops: 0,
            snapshot_installed: 0,
        };
        state.queue = beanpole_queue::Queue::new();
        state.snapshot_installed = 1;
        let mut records = Vec::new();
        let slice = frozen.slice(&mut state, &mut records);
        assert!(matches!(slice, Err(NoCheckpoint::Superseded)));
        state.queue.abandon_checkpoint();
        assert!(records.is_empty());
    }
}
