//! Makes a checkpoint when one is due.
//!
//! Entries are applied meanwhile: the state is frozen at one point and copied in slices between
//! entries, and the background writer writes the file.

use std::sync::Arc;
use std::sync::atomic::AtomicU32;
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
use beanpole_wal::wal::Wal;
use tokio::sync::{Notify, oneshot};

use super::listed::ListedRuns;
use super::restore::CheckpointRecord;
use super::snapshot::SnapshotSource;
use crate::codec::{self, SnapshotMeta};
use crate::cold::{ColdRuns, FAILED_JOB_MEMORY_BYTES};
use crate::damage::DataFile;
use crate::history::{CheckpointMade, History};
use crate::host::Host;
use crate::log_format::kept_bytes_max;
use crate::snapshot_source::{RunsToSend, Transfers};
use crate::space::due::{CheckpointLimits, Due, LogRoom, Usage};
use crate::space::gauges::OwnedSpace;
use crate::space::recent::Recent;
use crate::state::{SharedState, State};

/// A checkpoint that is wanted by another member is replaced only if that saves so many bytes.
const SAVED_BYTES_MIN: u64 = 1 << 20;

/// The least time between a checkpoint and one that only frees space.
const REST: Duration = Duration::from_millis(500);

/// The log gets this part of a short segment at a time from the spares.
const LOAN_PART: u64 = 4;

/// A log that still waits for space after so many checks will not get any without this checkpoint.
const LOG_CHECKS_MAX: u32 = 3;

/// Time between two checks whether the run files that a checkpoint lists are durable.
const RUNS_INTERVAL: Duration = Duration::from_millis(10);

/// Time between two checks whether the log is durable up to the checkpoint's last entry.
const LOG_INTERVAL: Duration = Duration::from_millis(100);

/// A record that changes during a checkpoint is copied first. With more copies than this the
/// checkpoint is given up, so that a slow disk does not cost memory without bound.
const COPIES_MAX: usize = 262_144;

/// The most jobs that are recalled between two entries from run files that cannot be written.
const RECALLED_JOBS_MAX: usize = 4096;

/// The least time between two warnings about the space for run files. A full disk causes many checkpoints.
const WARNING_INTERVAL: Duration = Duration::from_secs(60);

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

impl NoCheckpoint {
    pub(crate) fn is_full(&self) -> bool {
        matches!(self, Self::NoRoomForRuns)
            || matches!(self, Self::Storage(error) if error.is_full())
    }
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
    /// The thread that writes the files.
    pub _background: Background,
    /// The format of the directory.
    pub level: Arc<AtomicU32>,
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
    pub pacing: Pacing,
}

/// What the last rounds of the upkeep have shown. Times are boot times.
#[derive(Default)]
pub(crate) struct Pacing {
    /// When the last checkpoint has ended.
    made_at: Duration,
    /// [`State::applied_ops`], and the bytes of the log.
    ops: Recent,
    log_bytes: Recent,
    /// [`ColdRuns::evicted_again`] when the newest checkpoint was begun.
    evicted_again: u64,
    /// Whether the last attempt has found the disk full.
    was_full: bool,
    /// The segment in which the log was when it last got space of the spares.
    lent_in: Option<u64>,
    /// Until when the lack of space for run files is not logged again.
    quiet_until: Duration,
}

impl Pacing {
    pub(crate) fn count(&mut self, applied_ops: u64, log_bytes: u64, now: Duration) {
        self.ops.count(applied_ops, now);
        self.log_bytes.count(log_bytes, now);
    }

    /// To be called when the space of a burst has been given back.
    pub(crate) fn forget_burst(&mut self) {
        self.ops.forget_peak();
        self.log_bytes.forget_peak();
    }
}

impl Checkpointer {
    /// What has to be done to keep the log short.
    pub(crate) fn due(&self, state: &SharedState, space: &OwnedSpace) -> Due {
        let (applied, ops) = {
            let state = state.lock();
            (state.applied.map(|applied| applied.index), state.applied_ops)
        };
        let (now, state_bytes) = (since_boot(), self.state_bytes(state));
        let (newest, log, measured) = (self.kept.last(), self.wal.state(), space.measured());
        let surplus = |kept: &KeptCheckpoint| kept.file_bytes.saturating_sub(state_bytes);
        let unused = measured.files.kept.map(|length| length.saturating_sub(measured.length_max));
        let (runs, is_short) = (self.cold.with(|set| set.disk_use()), space.is_short());
        let usage = Usage {
            log_bytes: self.wal.bytes_since(log.purged.map_or(0, |purged| purged.index)),
            new_log_bytes: self.wal.bytes_since(newest.map_or(0, |kept| kept.index)),
            new_ops: ops - newest.map_or(0, |kept| kept.applied_ops),
            unlisted_bytes: space.unlisted_bytes(),
            replay_overfills: (self.cold.evicted_again() - self.pacing.evicted_again)
                * FAILED_JOB_MEMORY_BYTES
                >= state.memory().jobs_limit(),
            has_load_fallen: self.pacing.ops.has_fallen() || self.pacing.log_bytes.has_fallen(),
            memory_bytes: state.memory().budget,
            has_new_entry: applied > self.newest_index(),
            is_wanted: state.wanted_checkpoint() > self.newest_index().unwrap_or(0)
                || newest.is_some_and(|kept| self.is_too_large_to_send(kept, state_bytes)),
            newest_bytes: newest.map(|kept| kept.file_bytes),
            surplus_bytes: unused.iter().sum::<u64>().max(self.kept.iter().map(surplus).sum()),
            state_bytes,
            run_bytes: runs.needed_bytes,
            dropped_bytes: runs.dropped_bytes,
            unneeded_log_bytes: (log.segment_bytes + log.spare_bytes)
                .saturating_sub(space.log_need()),
            left_bytes: space.left_bytes(),
            is_short,
            is_resting: now < self.pacing.made_at + REST,
            log_room: match (log.stalled, log.full, measured.log.is_cramped) {
                (true, _, _) => LogRoom::None,
                (_, true, _) => LogRoom::Last,
                (_, _, true) => LogRoom::Cramped,
                _ => LogRoom::Ample,
            },
            has_uncovered_segment: log.before_current.map(|id| id.index) > self.newest_index(),
            lacks_fallback: newest
                .is_some_and(|it| log.purged.is_some_and(|to| to.index >= it.index)),
            has_failed: state.checkpoint_failure().is_some(),
            recent_ops: self.pacing.ops.growth(ops),
            recent_log_bytes: self.pacing.log_bytes.growth(log.bytes_written),
        };
        usage.due(self.limits)
    }

    /// An estimate of the next checkpoint's size, with the jobs that wait for run files, in case those do not fit.
    fn state_bytes(&self, state: &SharedState) -> u64 {
        let waiting_bytes = self.cold.with(|set| set.needed_bytes().0);
        state.lock().queue.checkpoint_bytes() + waiting_bytes
    }

    /// Whether a member needs this checkpoint, and may have space for a new one, because workers have finished jobs.
    fn is_too_large_to_send(&self, kept: &KeptCheckpoint, state_bytes: u64) -> bool {
        let Some(demanded_for) = self.transfers.demanded_for(kept.index) else { return false };
        let needed_runs = self.cold.with(|set| set.durable_files().len());
        let are_most_jobs_finished = kept.file_bytes / 2 > state_bytes + SAVED_BYTES_MIN
            || self.listed.of(kept.index).len() > 2 * needed_runs;
        are_most_jobs_finished || demanded_for > DEMAND_MAX
    }

    /// The last entry in the newest checkpoint.
    pub(crate) fn newest_index(&self) -> Option<u64> {
        self.kept.last().map(|kept| kept.index)
    }

    /// The last entry that may be purged if the checkpoint at `index` is kept. While there is
    /// space, the log is also kept for members that are being sent an older checkpoint.
    pub(crate) fn purge_limit(&self, index: u64, space: &OwnedSpace) -> u64 {
        match self.transfers.oldest_needed_index() {
            Some(needed) if !space.is_short() => index.min(needed.saturating_sub(1)),
            _ => index,
        }
    }

    /// Decides where the next checkpoint goes, and makes room there. Returns true for a spare, and false for a new file.
    async fn choose_file<H: Host>(
        &mut self,
        state: &SharedState,
        space: &OwnedSpace,
        host: &H,
    ) -> bool {
        let (checkpoints, bytes) = (self.checkpoints.clone(), self.state_bytes(state));
        let measure = move || (checkpoints.free_bytes(), checkpoints.owned().unwrap_or_default());
        let (free, files) = offload::blocking(measure).await;
        // A new file has its exact length, and leaves transfers of the old ones alone.
        if !self.pacing.was_full && !free.is_ok_and(|free| free < bytes + 2 * space.unit) {
            return false;
        }
        let fits = files.spares.iter().any(|length| *length >= bytes + space.unit / 8);
        if (!fits || self.wal.state().stalled && self.pacing.was_full)
            && let Some(index) = self.give_up_older().await
        {
            host.purge(index).await;
        }
        true
    }

    /// Gives the log some space of the spares, which are too short for a checkpoint until workers have deleted jobs.
    async fn lend_to_log(&mut self, space: &OwnedSpace) -> Result<(), StorageError> {
        let segment = self.wal.state().current_segment;
        // Another program has taken the last loan, and would take the next.
        if self.pacing.lent_in.replace(segment) == Some(segment) {
            return Ok(());
        }
        let (checkpoints, loan) = (self.checkpoints.clone(), space.unit / LOAN_PART);
        offload::blocking(move || {
            let spares = checkpoints.owned()?.spares.into_iter().zip(0..);
            let shortest = spares.filter(|(length, _)| *length > 0).min();
            shortest.map_or(Ok(()), |(length, at)| {
                checkpoints.resize_spare(at, length, length.saturating_sub(loan))
            })
        })
        .await
    }

    /// Gives up the older of two checkpoints for the next one, and returns the index of the other. Damage may make the older
    /// one valuable, so it then stays for as long as the log can go on.
    async fn give_up_older(&mut self) -> Option<u64> {
        let (newest, damage) = (*self.kept.last()?, self.cold.damage()?);
        // `kept` lacks the older checkpoint after a restart.
        let checkpoints = self.checkpoints.clone();
        let indexes = offload::blocking(move || checkpoints.list()).await.ok()?;
        let has_older = indexes.iter().any(|index| *index < newest.index);
        if !has_older
            || !damage.damaged().is_empty() && !self.wal.is_full()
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
        space: &OwnedSpace,
        host: &H,
    ) -> Result<(), NoCheckpoint> {
        let is_in_spare = self.choose_file(state, space, host).await;
        let (evicted, evicted_again) = (state.memory().evicted(), self.cold.evicted_again());
        let most = kept_bytes_max(&self.level, space.measured().length_max.max(2 * space.need()));
        let made = self.make_in(state, is_in_spare.then_some(most), host).await;
        if made.is_ok() {
            space.note_checkpoint(evicted);
            self.pacing.evicted_again = evicted_again;
        }
        self.pacing.was_full =
            matches!(&made, Err(NoCheckpoint::Storage(error)) if error.is_full());
        self.pacing.made_at = since_boot();
        if is_in_spare && self.pacing.was_full && self.wal.state().stalled {
            self.lend_to_log(space).await?;
        }
        made
    }

    /// With `kept_bytes_max`, it overwrites a spare.
    async fn make_in<H: Host>(
        &mut self,
        state: &SharedState,
        kept_bytes_max: Option<u64>,
        host: &H,
    ) -> Result<(), NoCheckpoint> {
        if self.cold.with(|set| set.is_out_of_room()) {
            if since_boot() >= self.pacing.quiet_until {
                self.pacing.quiet_until = since_boot() + WARNING_INTERVAL;
                tracing::warn!(
                    "not enough disk space for run files: their jobs are written to the checkpoint instead"
                );
            }
            self.recall(state).await;
        }
        let began = self.clock.boot_nanos();
        let frozen = state.between_entries(|state| FrozenState::freeze(state, &self.cold)).await;
        if planted::is(Bug::PurgeTooEarly) {
            state.lock().set_snapshot(frozen.meta.clone(), None);
            host.checkpoint_made(Some(frozen.meta.applied.index)).await;
            tokio::time::sleep(Duration::from_secs(2)).await;
        }
        let info = match self.write(state, kept_bytes_max, host, &frozen).await {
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
        kept_bytes_max: Option<u64>,
        host: &H,
        frozen: &FrozenState,
    ) -> Result<CheckpointInfo, NoCheckpoint> {
        let runs = self.durable_runs(&frozen.cold).await?;
        let room = Arc::new(Notify::new());
        let on_room = Arc::clone(&room);
        let applied_index = frozen.meta.applied.index;
        let meta = codec::bytes(&frozen.meta).into();
        let head = CheckpointHead { cluster: self.cluster, applied_index, meta };
        let on_room = Arc::new(move || on_room.notify_one());
        let mut writer = self.checkpoints.begin_in(head, on_room, kept_bytes_max);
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
        let mut stalled_checks = 0;
        while host.synced_index() < applied_index {
            self.wal.set_may_use_rest(true);
            stalled_checks += u32::from(self.wal.state().stalled);
            if stalled_checks > LOG_CHECKS_MAX {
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
    async fn durable_runs(&self, cold: &Frozen) -> Result<Vec<RunState>, NoCheckpoint> {
        loop {
            if let Some(states) = cold.states() {
                return Ok(states);
            }
            // The checkpoint may be what frees space, so it cannot wait for space.
            if self.cold.with(|set| set.is_out_of_room()) {
                return Err(NoCheckpoint::NoRoomForRuns);
            }
            tokio::time::sleep(RUNS_INTERVAL).await;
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
        let mut state = State::default();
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
