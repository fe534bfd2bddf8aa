//! Makes the server own the files that its jobs need, and tells the gauges what it owns.

use std::sync::Arc;
use std::time::Duration;

use super::gauges::{Measured, OwnedSpace};
use super::lengths::{Demand, capacity};
use crate::cold::{ColdRuns, FAILED_JOB_MEMORY_BYTES};
use crate::state::SharedState;
use beanpole_cold::DiskRoom;
use beanpole_system::chain::Chain;
use beanpole_system::clock::since_boot;
use beanpole_system::offload;
use beanpole_wal::checkpoint::{Checkpoints, OwnedFiles};
use beanpole_wal::error::StorageError;
use beanpole_wal::wal::{EntryId, LogFiles, LogNeeds, OwnedLog};

/// While so much is available, the disk is examined only every [`READING_AGE_MAX`], because that wakes another thread.
const PLENTY_BYTES: u64 = 4 << 30;
const READING_AGE_MAX: Duration = Duration::from_secs(1);

/// More than any disk has, but small enough for sums.
const UNLIMITED_BYTES: u64 = u64::MAX / 8;

/// Space is kept for a need that was this recent, or up to twice that, so that regular bursts find it.
const PEAK_LIFE: Duration = Duration::from_secs(5);

/// The least time between two lines about errors.
const FAILURE_LOG_INTERVAL: Duration = Duration::from_secs(60);

/// The record of a job whose body is in a run file, and its memory, bytes. Both are upper estimates.
const COLD_RECORD_BYTES: u64 = 128;
const COLD_JOB_MEMORY_BYTES: u64 = 320;

/// Even if the job memory is overfull, workers may bring back this part of it, because a start can leave it so.
const RECALLED_PART: u64 = 8;

/// With less free space, run files count as impossible. Timers can fill it before all members have heard of that, bytes.
const RUN_SPACE_MIN: u64 = 32 << 20;

/// They count as impossible for this long afterwards, because another program may take the space again.
const RUN_SHORTAGE_LIFE: Duration = Duration::from_secs(10);

/// Grows and shrinks the owned files.
pub(crate) struct Keeper {
    space: Arc<OwnedSpace>,
    files: Files,
    cold: ColdRuns,
    need: Peak,
    body: Peak,
    /// The index after the last entry that the start has found. The need is not known before those are applied.
    replayed_at: u64,
    /// The least memory that hot jobs have had since run files cannot be written, bytes.
    least_hot: u64,
    /// The last applied entry when a snapshot got the space of the spares. They do not grow before the next one.
    lent_at: Option<Option<EntryId>>,
    /// Boot times.
    examined_at: Duration,
    quiet_until: Duration,
    cannot_evict_until: Duration,
}

/// The files, for another thread.
#[derive(Clone)]
struct Files {
    log: LogFiles,
    checkpoints: Checkpoints,
}

/// What is asked of the files in one round.
#[derive(Clone, Copy)]
struct Request {
    /// Without the available space, which is not known yet.
    demand: Demand,
    log: LogNeeds,
    free_min: u64,
    may_grow: bool,
}

/// The greatest recent value.
#[derive(Default)]
struct Peak {
    values: [u64; 2],
    /// The boot time at which the older value is dropped.
    turns_at: Duration,
}

impl Keeper {
    /// Allocates what a start lacks, so that the first put can be judged. Blocks.
    pub(crate) fn new(
        space: &Arc<OwnedSpace>,
        checkpoints: &Checkpoints,
        cold: &ColdRuns,
        state: &SharedState,
    ) -> Self {
        let mut keeper = Self {
            space: Arc::clone(space),
            files: Files { log: space.wal.files(), checkpoints: checkpoints.clone() },
            cold: cold.clone(),
            need: Peak::default(),
            body: Peak::default(),
            replayed_at: space.wal.state().next_index,
            least_hot: u64::MAX,
            lent_at: None,
            examined_at: Duration::ZERO,
            quiet_until: Duration::ZERO,
            cannot_evict_until: Duration::ZERO,
        };
        let mut request = keeper.request(state);
        // Nothing is measured yet, which looks like a full disk.
        request.log.is_frugal = false;
        let adjusted = keeper.files.adjust(request, space.measured(), || true);
        keeper.publish(adjusted);
        keeper.judge_eviction();
        keeper
    }

    /// Runs for as long as it is polled. Files stay as they are unless the directory `is_ours`, which may block.
    pub(crate) async fn run(
        mut self,
        state: &SharedState,
        is_ours: impl FnOnce() -> bool + Clone + Send + 'static,
    ) {
        loop {
            let is_asked = tokio::select! {
                biased;
                () = self.space.wanted.notified() => true,
                () = state.rounds.next() => false,
            };
            let (request, last) = (self.request(state), self.space.measured());
            if is_asked
                || request.demand.need > last.grows_at
                || last.free.saturating_sub(request.free_min) < PLENTY_BYTES
                || since_boot() >= self.examined_at + READING_AGE_MAX
            {
                let (files, is_ours) = (self.files.clone(), is_ours.clone());
                let adjust = move || files.adjust(request, last, is_ours);
                self.publish(offload::blocking(adjust).await);
            }
            self.judge_eviction();
        }
    }

    fn request(&mut self, state: &SharedState) -> Request {
        let (space, now) = (&self.space, since_boot());
        let runs = self.cold.with(|set| set.disk_use());
        let (beside_jobs, applied) = {
            let state = state.lock();
            (state.queue.checkpoint_bytes() - state.queue.hot_bytes(), state.applied)
        };
        // A job that a worker releases or buries stays in memory if the disk is full.
        let recalled = runs.records.min(state.memory().jobs_limit() / COLD_JOB_MEMORY_BYTES);
        let slack = space.unit / 4;
        space.set_base(beside_jobs + runs.listed_bytes + recalled * COLD_RECORD_BYTES + slack);
        let (waiting_bytes, body) = space.take_wishes();
        let need = space.need() + waiting_bytes;
        self.files.checkpoints.set_needed(need);
        if self.files.checkpoints.has_lent_spares() {
            self.lent_at = Some(applied);
        }
        self.lent_at.take_if(|at| *at != applied);
        let is_replaying = applied.map_or(0, |it| it.index + 1) < self.replayed_at;
        let (memory, hot) = (state.memory(), state.memory().hot.used());
        let cannot_evict = !is_replaying && self.cold.with(|set| set.is_out_of_room());
        self.least_hot = if cannot_evict { self.least_hot.min(hot) } else { u64::MAX };
        let has_grown = hot.saturating_sub(self.least_hot) > memory.jobs_limit() / RECALLED_PART;
        space.set_refuses_recalls(has_grown && memory.is_overfull());
        let peak = match self.need.add(need, now) {
            _ if is_replaying => UNLIMITED_BYTES,
            // The log and the run files have a better use for that space.
            peak if peak > space.measured().free => need,
            peak => peak,
        };
        Request {
            demand: Demand { need, peak, unit: space.unit, available: 0 },
            log: LogNeeds {
                file_bytes: space
                    .segment_for(self.body.add(body, now))
                    .next_multiple_of(space.unit),
                total_bytes: space.log_need(),
                is_frugal: space.is_short() || space.due().give_back,
            },
            free_min: space.take_free_min(),
            may_grow: self.lent_at.is_none(),
        }
    }

    fn publish(&mut self, (measured, error): (Measured, Option<StorageError>)) {
        self.examined_at = since_boot();
        if let Some(error) = error.filter(|it| !it.is_full() && since_boot() >= self.quiet_until) {
            self.quiet_until = since_boot() + FAILURE_LOG_INTERVAL;
            tracing::warn!("cannot set disk space aside: {}", Chain(&error));
        }
        if measured.lacks_inodes && !self.space.measured().lacks_inodes {
            tracing::warn!(target: "beanpole", "the disk has no free inodes, so no file can be created. Delete files of other programs");
        }
        self.space.set_measured(measured);
        self.cold.with(|set| {
            let kept = self.space.free_min.saturating_add(set.needed_bytes().1);
            let free_bytes = measured.free_for_new_files();
            set.measured(DiskRoom { free_bytes, spare_bytes: free_bytes.saturating_sub(kept) });
        });
    }

    /// Tells the gauges how much memory the cold jobs would take for good, if they came back into it.
    fn judge_eviction(&mut self) {
        let (now, free) = (since_boot(), self.space.measured().free_for_new_files());
        if free < RUN_SPACE_MIN || self.cold.with(|set| set.is_out_of_room()) {
            self.cannot_evict_until = now + RUN_SHORTAGE_LIFE;
        }
        let is_short = now < self.cannot_evict_until;
        let jobs = if is_short { self.cold.with(|set| set.disk_use().records) } else { 0 };
        self.space.set_stranded_bytes(jobs * FAILED_JOB_MEMORY_BYTES);
    }
}

impl Files {
    /// Changes the files, if they are `ours`, and measures them. What cannot be measured stays as it was `last`. Blocks.
    fn adjust(
        &self,
        request: Request,
        last: Measured,
        ours: impl FnOnce() -> bool,
    ) -> (Measured, Option<StorageError>) {
        let mut measured = last;
        let owned = self.log.own(request.log).map(|log| measured.log = log);
        let resized = self.resize(request, &mut measured, ours);
        if owned.is_err() {
            measured.log = OwnedLog { is_refused: true, ..last.log };
        }
        if resized.is_err() || !request.may_grow {
            measured.potential = measured.capacity;
        }
        (measured, owned.and(resized).err())
    }

    fn resize(
        &self,
        request: Request,
        measured: &mut Measured,
        ours: impl FnOnce() -> bool,
    ) -> Result<(), StorageError> {
        let (demand, files) = self.measure(request, measured)?;
        let lengths = demand.spares(files);
        if lengths == files.spares || !request.may_grow || !ours() {
            return Ok(());
        }
        let resize = |at| self.checkpoints.resize_spare(at, files.spares[at], lengths[at]);
        let resized = (0..lengths.len()).try_for_each(resize);
        self.measure(request, measured).and(resized)
    }

    fn measure(
        &self,
        request: Request,
        measured: &mut Measured,
    ) -> Result<(Demand, OwnedFiles), StorageError> {
        // If the file system does not tell its free space, a full disk shows by a failed allocation.
        measured.free = self.checkpoints.free_bytes().unwrap_or(u64::MAX).min(UNLIMITED_BYTES);
        // XFS and ZFS report no inodes whenever they have no space.
        measured.lacks_inodes = measured.free >= RUN_SPACE_MIN && self.checkpoints.lacks_inodes();
        let available = measured.free.saturating_sub(request.free_min);
        let (demand, files) = (Demand { available, ..request.demand }, self.checkpoints.owned()?);
        measured.capacity = capacity(files);
        measured.potential = demand.potential(files);
        measured.grows_at = measured.capacity.saturating_sub(demand.margin());
        measured.length_max = demand.length_max();
        measured.files = files;
        Ok((demand, files))
    }
}

impl Peak {
    /// Adds a value, and returns the peak.
    fn add(&mut self, value: u64, now: Duration) -> u64 {
        if now >= self.turns_at {
            *self = Self { values: [self.values[1], 0], turns_at: now + PEAK_LIFE };
        }
        self.values[1] = self.values[1].max(value);
        self.values[0].max(self.values[1])
    }
}
