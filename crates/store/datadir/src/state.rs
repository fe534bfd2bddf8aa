//! The state of a member: the queue, and up to which entry the log is applied.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use beanpole_queue::{Applying, Queue};
use beanpole_system::memory::Memory;
use beanpole_system::periodic::Rounds;
use beanpole_wal::wal::EntryId;
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::Notify;

use crate::codec::{Membership, SnapshotMeta};
use crate::cold::{Evictor, ReplacementRuns, RunWrites};
use crate::snapshot_source::SnapshotSource;

/// How long the main thread reads no cold job after the read budget was spent. A mere yield would let a heartbeat pass
/// only one of the tasks on its way.
const READ_PAUSE: Duration = Duration::from_millis(1);

/// Everything that applying an entry changes. The default is the state before the first entry.
#[derive(Default)]
pub struct State {
    /// The queue itself.
    pub queue: Queue,
    /// Moves jobs from memory to run files; `None` if they all stay in memory.
    pub(crate) evictor: Option<Evictor>,
    /// The last entry applied.
    pub applied: Option<EntryId>,
    /// The last membership applied.
    pub membership: Membership,
    /// The newest durable checkpoint.
    pub snapshot: Option<SnapshotMeta>,
    /// Its file; `None` without a data directory.
    pub source: Option<Arc<SnapshotSource>>,
    /// The number of received snapshots that have replaced the state.
    pub snapshot_installed: u64,
    /// The cost of replaying all entries since the process started, in ops. Bulk work and reads of
    /// run files count too.
    pub applied_ops: u64,
    /// The entry after `applied`, if the queue has only a part of it.
    pub(crate) unfinished: Option<Unfinished>,
}

/// A received snapshot, ready to replace the state.
pub struct LoadedSnapshot {
    /// The queue. It refers to this member's set of run files, which `cold` is about to replace.
    pub queue: Queue,
    /// The run files of the snapshot.
    pub(crate) cold: ReplacementRuns,
    /// The checkpoint, which is now this member's newest.
    pub source: Arc<SnapshotSource>,
}

/// What a member that refuses entries can take instead.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct LeanRequest {
    /// The last entry of its log.
    pub last: u64,
    /// The length of the file into which it can receive a checkpoint.
    pub file_bytes: u64,
}

/// An entry between two of its steps.
pub(crate) struct Unfinished {
    pub(crate) applying: Applying,
    pub(crate) digest_before: u64,
}

/// The state, shared by the task that applies entries and the upkeep.
pub struct SharedState {
    /// Paces the upkeep.
    pub rounds: Rounds,
    /// Why the last checkpoint has failed, until the next attempt.
    pub(crate) checkpoint_failure: Mutex<Option<String>>,
    pub(crate) checkpoint_obstacle: Mutex<Option<String>>,
    /// The last error in writing a run file, and its time.
    pub(crate) run_failure: Mutex<Option<(String, Duration)>>,
    pub(crate) compaction_failure: Mutex<Option<String>>,
    /// Why a snapshot did not fit, and the entry that was applied then.
    pub(crate) snapshot_shortage: Mutex<Option<(String, Option<EntryId>)>>,
    /// The last request of a full member that the upkeep has not seen.
    pub(crate) lean_request: Mutex<Option<LeanRequest>>,
    state: Mutex<State>,
    memory: Arc<Memory>,
    /// See [`want_checkpoint`](Self::want_checkpoint).
    wanted_checkpoint: AtomicU64,
    /// The line of those who wait for the read budget.
    readers: tokio::sync::Mutex<()>,
    /// Notified when an entry that took several steps is applied.
    entry_finished: Notify,
}

impl State {
    /// Makes a durable checkpoint the newest, unless a newer one is known.
    pub fn set_snapshot(&mut self, meta: SnapshotMeta, source: Option<Arc<SnapshotSource>>) {
        if self.snapshot.as_ref().is_none_or(|known| meta.applied >= known.applied) {
            (self.snapshot, self.source) = (Some(meta), source);
        }
    }

    /// Replaces the state with a received snapshot, which is only a swap. Returns the old queue.
    pub fn install(&mut self, meta: SnapshotMeta, loaded: LoadedSnapshot) -> Queue {
        let LoadedSnapshot { queue, cold, source } = loaded;
        let replaced = std::mem::replace(&mut self.queue, queue);
        cold.replace();
        self.applied = Some(meta.applied);
        self.membership = meta.membership.clone();
        self.set_snapshot(meta, Some(source));
        self.snapshot_installed += 1;
        replaced
    }

    /// The index of the last entry of which the queue has any part.
    pub fn begun_index(&self) -> u64 {
        self.applied.map_or(0, |applied| applied.index) + u64::from(self.unfinished.is_some())
    }

    /// The running digest after the entry `applied`.
    pub fn applied_digest(&self) -> u64 {
        self.unfinished
            .as_ref()
            .map_or_else(|| self.queue.running_digest(), |entry| entry.digest_before)
    }

    /// The number of jobs in all states.
    pub fn jobs(&self) -> u64 {
        let counters = self.queue.counters();
        counters.current_jobs_ready
            + counters.current_jobs_reserved
            + counters.current_jobs_delayed
            + counters.current_jobs_buried
    }

    /// Moves jobs to run files if they take up too much memory. Returns the memory of the rest,
    /// bytes.
    pub fn evict(&mut self) -> u64 {
        if let Some(evictor) = &mut self.evictor {
            evictor.evict(&mut self.queue);
        }
        self.queue.hot_bytes() + self.queue.table_bytes()
    }
}

impl SharedState {
    /// Shares `state`, and counts its memory in `memory`.
    pub(crate) fn new(state: State, memory: Arc<Memory>) -> Self {
        memory.hot.set(state.queue.hot_bytes() + state.queue.table_bytes());
        memory.set_tables(state.queue.table_bytes());
        Self {
            rounds: Rounds::default(),
            checkpoint_failure: Mutex::default(),
            checkpoint_obstacle: Mutex::default(),
            run_failure: Mutex::default(),
            compaction_failure: Mutex::default(),
            snapshot_shortage: Mutex::default(),
            lean_request: Mutex::default(),
            state: Mutex::new(state),
            memory,
            wanted_checkpoint: AtomicU64::new(0),
            readers: tokio::sync::Mutex::default(),
            entry_finished: Notify::new(),
        }
    }

    /// Why the last checkpoint has failed, unless another has begun.
    pub fn checkpoint_failure(&self) -> Option<String> {
        self.checkpoint_failure.lock().clone()
    }

    /// Like [`Self::checkpoint_failure`], but it lasts through the next attempt, and ends when none is due.
    pub fn checkpoint_obstacle(&self) -> Option<String> {
        self.checkpoint_obstacle.lock().clone()
    }

    /// Why run files cannot be written, unless the reason is a full disk.
    pub fn run_failure(&self) -> Option<String> {
        self.run_failure.lock().clone().map(|(why, _)| why)
    }

    /// Why the compaction of run files keeps failing, unless the reason is a full disk or a damaged file.
    pub fn compaction_failure(&self) -> Option<String> {
        self.compaction_failure.lock().clone()
    }

    /// Why a snapshot did not fit on the disk, unless the state has advanced since.
    pub fn snapshot_shortage(&self) -> Option<String> {
        let (why, applied) = self.snapshot_shortage.lock().clone()?;
        (applied == self.lock().applied).then_some(why)
    }

    /// Has the upkeep make a checkpoint with the entry `index`, which must have been applied, unless there
    /// is one.
    pub fn want_checkpoint(&self, index: u64) {
        self.wanted_checkpoint.fetch_max(index, Ordering::Relaxed);
    }

    /// Has the upkeep work towards a checkpoint that another member can receive on its full disk.
    pub fn want_lean_checkpoint(&self, request: LeanRequest) {
        *self.lean_request.lock() = Some(request);
    }

    /// The last entry that the next checkpoint must have; 0 if none is wanted.
    pub(crate) fn wanted_checkpoint(&self) -> u64 {
        self.wanted_checkpoint.load(Ordering::Relaxed)
    }

    /// Completes when the caller may read cold jobs: at once, unless the queue's read budget is spent. Then readers take
    /// turns, with a pause before each, so that their number does not matter to other tasks. They also wait
    /// while [a body is awaited](Queue::awaits_body). Cancel-safe.
    pub async fn read_turn(&self) {
        if !self.lock().queue.is_read_budget_spent() {
            return;
        }
        let _turn = self.readers.lock().await;
        tokio::time::sleep(READ_PAUSE).await;
        while self.lock().queue.awaits_body() {
            tokio::time::sleep(READ_PAUSE).await;
        }
        self.lock().queue.renew_read_budget();
    }

    /// Like [`Self::read_turn`], for the repair of a body, which must not wait for itself.
    pub async fn repair_turn(&self) {
        if self.lock().queue.is_read_budget_spent() {
            tokio::time::sleep(READ_PAUSE).await;
        }
    }

    /// To be called after an entry that took several steps, so that a checkpoint can begin before the next one does.
    pub async fn entry_finished(&self) {
        self.entry_finished.notify_waiters();
        tokio::task::yield_now().await;
    }

    /// Runs `work` on the state when no entry is unfinished.
    pub(crate) async fn between_entries<R>(&self, work: impl FnOnce(&mut State) -> R) -> R {
        loop {
            let finished = self.entry_finished.notified();
            {
                let mut state = self.lock();
                if state.unfinished.is_none() {
                    return work(&mut state);
                }
            }
            finished.await;
        }
    }

    /// Locks the state between two entries, or [two steps](State::apply_step) of one. Applying waits meanwhile.
    pub fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }

    /// Locks the state, unless it is locked already, for example because an entry is being applied.
    pub fn try_lock(&self) -> Option<MutexGuard<'_, State>> {
        self.state.try_lock()
    }

    /// The memory budget and its use.
    pub fn memory(&self) -> &Arc<Memory> {
        &self.memory
    }

    /// Whether the disk has had no space for the last run file.
    pub fn cannot_evict(&self) -> bool {
        self.lock().evictor.as_ref().is_some_and(|it| it.runs.with(|set| set.is_out_of_room()))
    }

    /// Moves jobs to run files if they take up too much memory. Returns how far run files are
    /// written; `None` if there are none.
    pub(crate) fn evict(&self) -> Option<RunWrites> {
        let mut state = self.lock();
        self.memory.hot.set(state.evict());
        self.memory.set_tables(state.queue.table_bytes());
        state.evictor.as_ref().map(Evictor::writes)
    }
}
