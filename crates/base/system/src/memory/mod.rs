//! The memory budget of the process, its shares, and how much of each is used.
//!
//! Everything that grows is counted in one share, which has a limit. The rest of the process (code,
//! stacks, memory that the allocator keeps) must fit into [`PROCESS_BYTES`]. It is shown as the
//! difference to the resident size.
//!
//! *Jobs* are in three shares: first in `queued`, then in `hot`, and in `sealed` when they move to
//! run files. *Tables* are all else that the queue consists of: tubes, sessions, watches, waits.
//! They are a part of `hot`.
//!
//! The budget is a ceiling. If less is `available`, jobs that can be evicted get only an `allowance`, which
//! [`Scarcity`] applies, and clients wait for [`Transit`]. The limits of the shares stay as they are.

mod allowance;
mod arenas;
mod available;
mod machine;
mod scarcity;
mod transit;
mod trim;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

use tokio::sync::Notify;

use beanpole_planted::{self as planted, Bug};

pub use arenas::share_arena_if_limited;
pub use available::available_bytes;
pub use machine::{Machine, resident_bytes};
pub use scarcity::Scarcity;
pub use transit::{Claim, STALL_MAX, Transit};
pub use trim::return_unused;

/// Reserved for memory that no share counts, bytes: up to 20 MiB of code, stacks, and free memory that
/// the allocator keeps.
pub const PROCESS_BYTES: u64 = 48 << 20;

/// Hot jobs give way when the resident size comes this close to the budget, bytes. Waiting until it exceeds the budget
/// would be too late, because the allocator reuses freed memory but keeps it while most is in use.
const HEADROOM_BYTES: u64 = 12 << 20;

/// A checkpoint and the growth of a table may need this much at once, bytes.
const NEARLY_GONE_BYTES: u64 = 40 << 20;

/// The smallest allowed budget, bytes.
pub const BUDGET_FLOOR_BYTES: u64 = 96 << 20;

/// The shares with a data directory, in percent of the budget without [`PROCESS_BYTES`].
const HOT_PERCENT: u64 = 40;
const SEALED_PERCENT: u64 = 15;
const QUEUED_PERCENT: u64 = 5;
const CONNECTIONS_PERCENT: u64 = 15;
const LOG_PERCENT: u64 = 9;
const RUNS_PERCENT: u64 = 9;
const CHECKPOINT_PERCENT: u64 = 6;

/// The default share for the records of finished jobs, in percent. The other shares divide what it leaves.
const FINISHED_PERCENT: u64 = 2;

/// The most memory for those records, bytes. A search reads all of them, and a shutdown writes them.
const FINISHED_BYTES_MAX: u64 = 256 << 20;

/// The least memory for those records if they are kept, bytes.
const FINISHED_BYTES_MIN: u64 = 256 << 10;

/// The log waits when jobs exceed their limit by more than this part of it.
const OVERFULL_PART: u64 = 16;

/// This part of the memory for jobs is left to jobs, however large tables are. The limits of tables
/// are checked against the rest, and members slow each other down only if jobs take up more than
/// this: emptying the queue would not free more.
const TABLES_LEAVE_PART: u64 = 4;

/// The shares without a data directory: there are no run files, and the log is short.
const MEMORY_HOT_PERCENT: u64 = 76;
const MEMORY_QUEUED_PERCENT: u64 = 4;
const MEMORY_CONNECTIONS_PERCENT: u64 = 14;
const MEMORY_LOG_PERCENT: u64 = 6;

/// A part of the budget, and how much of it is used.
#[derive(Debug)]
pub struct Share {
    /// The name that operators see.
    pub name: &'static str,
    /// The limit, bytes.
    pub limit: u64,
    used: AtomicU64,
}

/// A copy of a share's figures.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShareFigures {
    /// The name that operators see.
    pub name: &'static str,
    /// The limit, bytes.
    pub limit: u64,
    /// The memory used, bytes.
    pub used: u64,
}

/// The budget and its shares.
#[derive(Debug)]
pub struct Memory {
    /// The whole budget, bytes.
    pub budget: u64,
    /// Hot jobs with their bodies, tubes, sessions, watches.
    pub hot: Share,
    /// Evicted jobs that are being written to run files.
    pub sealed: Share,
    /// Commands that are not yet applied, with the bodies of their puts.
    pub queued: Share,
    /// Buffers of connections: incomplete commands, waiting commands, unsent replies.
    pub connections: Share,
    /// Recent entries of the log.
    pub log: Share,
    /// Run files: indexes, tombstones, pages, cursors, compactions.
    pub runs: Share,
    /// Copies for the checkpoint being written, snapshots being transferred, and the catalog.
    pub checkpoints: Share,
    /// The records of finished jobs.
    pub finished: Share,
    /// What is really available of the memory for jobs.
    pub scarcity: Scarcity,
    /// What is really available for connections.
    pub transit: Arc<Transit>,
    /// The part of the hot share that tables take up, bytes.
    tables: AtomicU64,
    /// How much has left the `sealed` share since the start, bytes.
    evicted: AtomicU64,
    /// Whether jobs should take up only half of their memory.
    is_careful: AtomicBool,
    /// Whether another member cannot move jobs to run files as fast as they come.
    is_pressed: AtomicBool,
    /// By how much the resident memory exceeds the budget less [`HEADROOM_BYTES`], bytes.
    overrun: AtomicU64,
    /// The number of connections whose puts wait for memory.
    waiting: AtomicUsize,
    freed: Notify,
}

/// Advice for an operator whose limits allow tables of `bytes_max`, when there is only `room` for
/// them. `enough` is the budget that they would fit in. All in bytes.
pub fn tables_advice(bytes_max: u64, room: u64, enough: u64) -> String {
    match room / (bytes_max / 100).max(1) {
        0 => "no budget would be enough; lower the largest of them".to_owned(),
        percent => {
            let enough = enough.div_ceil(1 << 20);
            format!("--memory {enough}M would be enough, or {percent} percent of each limit")
        }
    }
}

impl Share {
    fn new(name: &'static str, limit: u64) -> Self {
        Self { name, limit, used: AtomicU64::new(0) }
    }

    /// The memory used, bytes.
    pub fn used(&self) -> u64 {
        self.used.load(Ordering::Relaxed)
    }

    /// Sets the memory used.
    pub fn set(&self, bytes: u64) {
        self.used.store(bytes, Ordering::Relaxed);
    }

    /// Adds to the memory used.
    pub fn add(&self, bytes: u64) {
        self.used.fetch_add(bytes, Ordering::Relaxed);
    }

    /// Subtracts from the memory used.
    ///
    /// # Panics
    /// When less is used.
    pub fn remove(&self, bytes: u64) {
        let before = self.used.fetch_sub(bytes, Ordering::Relaxed);
        assert!(before >= bytes, "{bytes} bytes leave {}, which has {before}", self.name);
    }

    /// Whether the limit is exceeded.
    pub fn is_over(&self) -> bool {
        self.used() > self.limit
    }

    fn figures(&self) -> ShareFigures {
        ShareFigures { name: self.name, limit: self.limit, used: self.used() }
    }
}

impl Memory {
    /// Divides a budget, in bytes. `has_disk` is true if there is a data directory.
    ///
    /// # Panics
    /// When the budget is below [`BUDGET_FLOOR_BYTES`].
    pub fn new(budget: u64, has_disk: bool) -> Self {
        Self::with_finished(budget, has_disk, Some(0))
    }

    /// The sizes besides 0 that the share for finished jobs can have in a budget, bytes.
    pub fn finished_range(budget: u64) -> std::ops::RangeInclusive<u64> {
        FINISHED_BYTES_MIN..=(budget.saturating_sub(PROCESS_BYTES) / 4).min(FINISHED_BYTES_MAX)
    }

    /// Like [`Self::new`], with a share for the records of finished jobs. `None` is its default size.
    ///
    /// # Panics
    /// As [`Self::new`], or when that share exceeds the budget.
    pub fn with_finished(budget: u64, has_disk: bool, finished: Option<u64>) -> Self {
        assert!(budget >= BUDGET_FLOOR_BYTES, "the budget was checked");
        let times = if planted::is(Bug::MemoryUnbounded) { 64 } else { 1 };
        let finished = finished
            .unwrap_or(((budget - PROCESS_BYTES) / 100 * FINISHED_PERCENT).min(FINISHED_BYTES_MAX));
        let percent = |percent: u64| (budget - PROCESS_BYTES - finished) / 100 * percent * times;
        let share = |name, on_disk: u64, in_memory: u64| {
            Share::new(name, percent(if has_disk { on_disk } else { in_memory }))
        };
        let hot = share("hot jobs", HOT_PERCENT, MEMORY_HOT_PERCENT);
        let smallest_hot = (BUDGET_FLOOR_BYTES - PROCESS_BYTES) / 100 * HOT_PERCENT * times;
        Self {
            budget,
            scarcity: Scarcity::new(smallest_hot, hot.limit),
            transit: Transit::new(None, 0),
            hot,
            sealed: share("jobs becoming cold", SEALED_PERCENT, 0),
            queued: share("commands under way", QUEUED_PERCENT, MEMORY_QUEUED_PERCENT),
            connections: share("connections", CONNECTIONS_PERCENT, MEMORY_CONNECTIONS_PERCENT),
            log: share("log", LOG_PERCENT, MEMORY_LOG_PERCENT),
            runs: share("run files", RUNS_PERCENT, 0),
            checkpoints: share("checkpoints", CHECKPOINT_PERCENT, 0),
            finished: Share::new("finished jobs", finished),
            tables: AtomicU64::new(0),
            evicted: AtomicU64::new(0),
            is_careful: AtomicBool::new(false),
            is_pressed: AtomicBool::new(false),
            overrun: AtomicU64::new(0),
            waiting: AtomicUsize::new(0),
            freed: Notify::new(),
        }
    }

    /// Limits connections and evictable jobs by what `probe` reports, which is [`available_bytes`] outside tests. Without
    /// a data directory, no job can be evicted. It blocks briefly.
    #[must_use]
    pub fn within(mut self, probe: impl Fn() -> Option<u64> + Send + Sync + 'static) -> Self {
        let probe: scarcity::Probe = Arc::new(probe);
        self.scarcity.probe = self.has_cold().then(|| Arc::clone(&probe));
        self.transit = Transit::with_share(Some(probe), PROCESS_BYTES, self.connections.limit);
        self
    }

    /// Whether a buffer of connections, which may use the fraction `1 / part` of their memory, can have this size in
    /// bytes. That depends on both their share and the available memory.
    pub fn fits_connections(&self, bytes: u64, part: u64) -> bool {
        bytes <= self.connections.limit / part && self.transit.fits(bytes * part)
    }

    /// The memory that all shares use, bytes.
    pub fn used(&self) -> u64 {
        self.figures().iter().map(|share| share.used).sum()
    }

    /// Whether [`Self::read_available`] could change anything for the present jobs. `now` is the time since boot.
    pub fn needs_reading(&self, now: Duration) -> bool {
        self.scarcity.is_stale(now) && self.scarcity.matters(self.sealed.used())
    }

    /// Adapts to the available memory, unless the last reading is recent enough. It blocks briefly.
    pub fn read_available(&self, now: Duration) {
        let Some(probe) = &self.scarcity.probe else { return };
        if self.scarcity.is_stale(now) {
            self.scarcity.follow(allowance::Reading {
                at: now,
                available: probe(),
                reserved: PROCESS_BYTES,
                resident: own_resident_bytes(),
                evictable: self.scarcity.evictable(),
                sealed: self.sealed.used(),
            });
        }
    }

    /// Whether jobs have used up the available memory, although the budget may allow more.
    pub fn is_exhausted(&self) -> bool {
        self.scarcity.exceeds(self.sealed.used() + self.queued.used(), self.jobs_limit())
    }

    /// Whether so little memory is available that the process is about to be killed. It blocks briefly.
    pub fn is_nearly_gone(&self) -> bool {
        let available = self.scarcity.probe.as_ref().and_then(|probe| probe());
        available.is_some_and(|bytes| bytes < NEARLY_GONE_BYTES)
    }

    /// The figures of all shares.
    pub fn figures(&self) -> Vec<ShareFigures> {
        let Self { hot, sealed, queued, connections, log, runs, checkpoints, finished, .. } = self;
        [hot, sealed, queued, connections, log, runs, checkpoints, finished]
            .map(Share::figures)
            .to_vec()
    }

    /// Whether jobs can move to run files.
    pub fn has_cold(&self) -> bool {
        self.sealed.limit > 0
    }

    /// The limit for jobs and tables, bytes.
    pub fn jobs_limit(&self) -> u64 {
        self.job_shares().iter().map(|share| share.limit).sum()
    }

    /// The memory that is free for more jobs, bytes.
    pub fn jobs_room(&self) -> u64 {
        // Scarcity leaves all or nothing, so that a job that is larger than the allowance still gets its turn.
        if self.is_exhausted() {
            return 0;
        }
        let used = self.job_shares().iter().map(|share| share.used()).sum();
        self.jobs_limit().saturating_sub(used)
    }

    /// True if jobs exceed their limit by so much that the log has to wait. Tables alone are no
    /// reason: waiting would not make them smaller.
    pub fn is_overfull(&self) -> bool {
        self.is_over_budget() || self.scarcity.exceeds(self.sealed.used(), self.overfull_limit())
    }

    /// Like [`Self::is_overfull`], but as if the whole budget were available.
    pub fn is_over_budget(&self) -> bool {
        self.hot_jobs() + self.sealed.used() > self.beside_tables(self.overfull_limit())
    }

    fn overfull_limit(&self) -> u64 {
        self.jobs_limit() / OVERFULL_PART * (OVERFULL_PART + 1)
    }

    /// Sets the memory of the jobs that are being written to run files, bytes. A decrease counts as evicted.
    pub fn set_sealed(&self, bytes: u64) {
        let before = self.sealed.used.swap(bytes, Ordering::Relaxed);
        self.evicted.fetch_add(before.saturating_sub(bytes), Ordering::Relaxed);
    }

    /// The memory that eviction has freed since the start, bytes. It grows as long as the disk makes progress.
    pub fn evicted(&self) -> u64 {
        self.evicted.load(Ordering::Relaxed)
    }

    /// Sets the memory that tables take up, bytes. It is counted in the hot share too.
    pub fn set_tables(&self, bytes: u64) {
        self.tables.store(bytes, Ordering::Relaxed);
    }

    /// The memory that tables take up, bytes.
    pub fn tables(&self) -> u64 {
        self.tables.load(Ordering::Relaxed)
    }

    /// The most that tables should take up, so that there is enough left for jobs, bytes.
    pub fn tables_limit(&self) -> u64 {
        self.jobs_limit() - self.jobs_limit() / TABLES_LEAVE_PART
    }

    /// The budget, within 2 %, whose [`tables_limit`](Self::tables_limit) is `tables_bytes`.
    pub fn budget_for_tables(tables_bytes: u64, has_disk: bool) -> u64 {
        let percent = match has_disk {
            true => HOT_PERCENT + SEALED_PERCENT + QUEUED_PERCENT,
            false => MEMORY_HOT_PERCENT + MEMORY_QUEUED_PERCENT,
        };
        let jobs = tables_bytes.div_ceil(TABLES_LEAVE_PART - 1) * TABLES_LEAVE_PART;
        // `new` rounds a hundredth of the budget down for each share.
        let shares = (jobs / percent + 8) * 100;
        let finished =
            (shares / (100 - FINISHED_PERCENT) * FINISHED_PERCENT).min(FINISHED_BYTES_MAX);
        let budget = PROCESS_BYTES + shares + finished;
        budget.max(BUDGET_FLOOR_BYTES)
    }

    fn hot_jobs(&self) -> u64 {
        self.hot.used().saturating_sub(self.tables())
    }

    /// The part of `bytes` that tables leave to jobs, at least that of [`TABLES_LEAVE_PART`].
    fn beside_tables(&self, bytes: u64) -> u64 {
        bytes.saturating_sub(self.tables()).max(self.jobs_limit() / TABLES_LEAVE_PART)
    }

    fn job_shares(&self) -> [&Share; 3] {
        [&self.hot, &self.sealed, &self.queued]
    }

    /// Measures the resident memory of the process, for [`squeeze`](Self::squeeze). Returns it,
    /// bytes.
    pub fn measure(&self) -> u64 {
        let resident = own_resident_bytes();
        self.set_resident(resident);
        resident
    }

    fn set_resident(&self, bytes: u64) {
        self.overrun.store(bytes.saturating_sub(self.budget - HEADROOM_BYTES), Ordering::Relaxed);
    }

    /// Sets whether jobs should take up only half of their memory.
    pub fn set_careful(&self, is_careful: bool) {
        self.is_careful.store(is_careful, Ordering::Relaxed);
    }

    /// Sets whether puts should slow down because another member cannot move jobs to run files as
    /// fast as they come.
    pub fn set_pressed(&self, is_pressed: bool) {
        self.is_pressed.store(is_pressed, Ordering::Relaxed);
    }

    /// Whether puts should slow down.
    pub fn is_pressed(&self) -> bool {
        self.is_pressed.load(Ordering::Relaxed)
    }

    /// Whether jobs take up at most half of their memory, or at most as much as tables leave them.
    pub fn is_roomy(&self) -> bool {
        let jobs = self.hot_jobs() + self.sealed.used() + self.queued.used();
        jobs <= self.beside_tables(self.jobs_limit() / 2)
    }

    /// By how much hot jobs should stay below their limit, bytes: as much as connections exceed
    /// theirs or the process lacks headroom, at most half.
    pub fn squeeze(&self) -> u64 {
        let most = self.hot.limit / 2;
        if self.is_careful.load(Ordering::Relaxed) {
            return most;
        }
        let connections = self.connections.used().saturating_sub(self.connections.limit);
        let overrun = self.overrun.load(Ordering::Relaxed);
        connections.max(overrun).min(most)
    }

    /// Wakes the task in [`freed`](Self::freed), if connections wait for memory.
    pub fn tell_freed(&self) {
        if self.waiting.load(Ordering::Relaxed) > 0 {
            self.freed.notify_one();
        }
    }

    /// Sets the number of connections whose puts wait for memory.
    pub fn set_waiting(&self, count: usize) {
        self.waiting.store(count, Ordering::Relaxed);
    }

    /// The number of connections whose puts wait for memory.
    pub fn waiting(&self) -> usize {
        self.waiting.load(Ordering::Relaxed)
    }

    /// Completes when there may be free memory for jobs. Only one task may wait here.
    pub async fn freed(&self) {
        self.freed.notified().await;
    }
}

fn own_resident_bytes() -> u64 {
    match crate::simulated::world() {
        None => resident_bytes().unwrap_or_default(),
        Some(world) => world.resident_bytes(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn scarcity_limits_only_what_can_be_evicted() {
        for has_disk in [true, false] {
            let whole = Memory::new(2 << 30, has_disk);
            let scarce = Memory::new(2 << 30, has_disk).within(|| Some(0));
            scarce.read_available(Duration::ZERO);
            assert_eq!(scarce.figures(), whole.figures());
            assert_eq!(scarce.tables_limit(), whole.tables_limit());
            scarce.hot.set(100 << 20);
            assert!(scarce.jobs_room() > 64 << 20, "the largest job is admitted");
            assert!(!scarce.is_overfull());
            scarce.scarcity.set_evictable(40 << 20);
            assert_eq!((scarce.jobs_room() == 0, scarce.is_overfull()), (has_disk, has_disk));
            assert!(!scarce.is_over_budget(), "other members are not slowed down");
        }
    }

    #[test]
    fn the_share_grows_back_by_one_halving_at_a_time() {
        let memory = Memory::new(2 << 30, true).within(|| None);
        memory.scarcity.set_short_lives(2);
        for (second, part) in [(0, 4), (1, 2), (2, 1)] {
            memory.read_available(Duration::from_secs(second));
            assert_eq!(memory.scarcity.scale(memory.hot.limit), memory.hot.limit / part);
            assert_eq!(memory.scarcity.undo_halving(), part > 1);
        }
    }

    #[test]
    fn hot_jobs_give_way_before_the_budget_is_reached() {
        let memory = Memory::new(96 << 20, true);
        for (resident_mib, squeeze) in [(84, 0), (90, 6 << 20), (200, memory.hot.limit / 2)] {
            memory.set_resident(resident_mib << 20);
            assert_eq!(memory.squeeze(), squeeze, "{resident_mib} MiB");
        }
    }

    #[test]
    fn the_shares_and_the_process_are_the_budget() {
        for has_disk in [true, false] {
            for budget in [BUDGET_FLOOR_BYTES, 192 << 20, 5_000_000_001] {
                let memory = Memory::new(budget, has_disk);
                let shared: u64 = memory.figures().iter().map(|share| share.limit).sum();
                assert!(shared + PROCESS_BYTES <= budget, "{shared} of {budget}");
                assert!(shared + PROCESS_BYTES >= budget / 100 * 97, "{shared} of {budget}");
            }
        }
    }

    #[test]
    fn tables_alone_neither_slow_members_down_nor_keep_one_careful() {
        let memory = Memory::new(192 << 20, true);
        let limit = memory.jobs_limit();
        let fill = |jobs, tables| {
            memory.hot.set(jobs + tables);
            memory.set_tables(tables);
        };
        fill(0, 2 * limit);
        assert_eq!(memory.jobs_room(), 0, "its own puts are refused");
        assert!(!memory.is_overfull() && memory.is_roomy());
        fill(limit / 4 + 1, 2 * limit);
        assert!(memory.is_overfull() && !memory.is_roomy(), "to empty the queue frees this");
        fill(limit / 16 * 17, 0);
        assert!(!memory.is_overfull() && !memory.is_roomy());
        fill(limit / 16 * 17 + 1, 0);
        assert!(memory.is_overfull());
        fill(limit / 4 + 1, limit / 2);
        assert!(!memory.is_roomy(), "tables leave less than half");
    }

    #[test]
    fn the_budget_that_is_said_to_be_enough_for_tables_is() {
        for has_disk in [true, false] {
            for tables in [0, 1 << 20, 230_000_000, 1 << 34] {
                let budget = Memory::budget_for_tables(tables, has_disk);
                assert!(Memory::new(budget, has_disk).tables_limit() >= tables, "{budget}");
                let less = budget / 50 * 49;
                let fits = |less| Memory::new(less, has_disk).tables_limit() >= tables;
                assert!(less < BUDGET_FLOOR_BYTES || !fits(less), "{budget} is too much");
            }
        }
    }

    #[test]
    fn a_share_counts_in_and_out() {
        let share = Share::new("test", 10);
        share.add(11);
        assert!(share.is_over());
        share.remove(1);
        assert!(!share.is_over());
        assert_eq!(share.figures(), ShareFigures { name: "test", limit: 10, used: 10 });
    }

    #[test]
    #[should_panic(expected = "which has 1")]
    fn more_than_is_in_a_share_cannot_leave_it() {
        let share = Share::new("test", 10);
        share.add(1);
        share.remove(2);
    }
}
