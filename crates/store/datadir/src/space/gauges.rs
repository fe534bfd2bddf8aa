//! What the server owns and what it needs, and whether that leaves room for a put. Nothing here touches the disk.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};

use parking_lot::Mutex;
use tokio::sync::Notify;

use super::due::Due;
use super::quorum_allowance::QuorumAllowance;
use beanpole_system::clock::since_boot;
use beanpole_system::histogram::HistogramFigures;
use beanpole_system::memory::Memory;
use beanpole_wal::checkpoint::OwnedFiles;
use beanpole_wal::wal::{OwnedLog, Wal};

/// What a job adds to the need beside its body, bytes.
const JOB_BYTES: u64 = 512;

/// What a put takes of another member's reported space beside twice its body, bytes: a page of the log, and a record.
const PUT_OVERHEAD_BYTES: u64 = 4608;

/// The most that an entry has beside its last body, bytes.
const BATCH_BYTES_MAX: u64 = 512 << 10;

/// The log keeps this part of the need. Workers write far less than that while one checkpoint is made.
const LOG_PART: u64 = 4;

/// It keeps at least its current segment and two spares.
const LOG_FILES_MIN: u64 = 3;

/// A nearly full disk refuses puts in bursts. It counts as full for this long, so that a check each minute sees it.
const REPORTED_SECONDS: u64 = 90;

/// What the keeper has last found. All numbers are bytes.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Measured {
    /// The free space, according to the file system.
    pub free: u64,
    /// There is free space, but no file can be created.
    pub lacks_inodes: bool,
    /// The need that the owned files cover.
    pub capacity: u64,
    /// The need that they can probably be made to cover.
    pub potential: u64,
    /// They grow at this need.
    pub grows_at: u64,
    /// A longer file has a surplus.
    pub length_max: u64,
    pub files: OwnedFiles,
    pub log: OwnedLog,
}

impl Measured {
    fn should_grow_for(&self, need: u64) -> bool {
        need > self.grows_at && self.capacity < self.potential
    }

    pub(super) fn free_for_new_files(&self) -> u64 {
        if self.lacks_inodes { 0 } else { self.free }
    }
}

/// The space of a data directory, as the keeper, the checkpoints and the puts share it.
pub(crate) struct OwnedSpace {
    pub wal: Arc<Wal>,
    /// The length of the shortest regular segment of the log, bytes.
    pub unit: u64,
    /// Puts leave this much free, bytes.
    pub free_min: u64,
    /// Wakes the keeper.
    pub(super) wanted: Notify,
    memory: Arc<Memory>,
    measured: Mutex<Measured>,
    /// The part of the need that does not change with each put, bytes.
    base: AtomicU64,
    /// [`Memory::evicted`] when the newest checkpoint was begun.
    evicted_before: AtomicU64,
    /// The most that a waiting put adds to the need, and the longest body of any put, since the keeper's last round.
    waiting_bytes: AtomicU64,
    longest_body: AtomicU64,
    /// Entries of the leader wait for space, since the keeper's last round.
    has_waiting_entries: AtomicBool,
    /// A put was refused since the last measurement, and before it.
    has_refused: AtomicBool,
    had_refused: AtomicBool,
    /// The boot time until which the last refusal is reported, seconds.
    reported_until: AtomicU64,
    refuses_recalls: AtomicBool,
    /// The memory that all cold jobs would take, while none could be evicted again; otherwise 0.
    stranded_bytes: AtomicU64,
    unclaimed_bytes: AtomicU64,
    /// What the last round of the upkeep has decided.
    due: Mutex<Due>,
}

/// Whether there is space for new jobs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Room {
    /// The owned files cover them.
    Owned,
    /// The keeper allocates it, or checkpoints free it.
    Growing,
    /// There is too little free space.
    Missing,
}

impl OwnedSpace {
    pub(crate) fn new(wal: &Arc<Wal>, memory: &Arc<Memory>, unit: u64, free_min: u64) -> Self {
        Self {
            wal: Arc::clone(wal),
            unit,
            free_min,
            wanted: Notify::new(),
            memory: Arc::clone(memory),
            measured: Mutex::default(),
            base: AtomicU64::new(0),
            evicted_before: AtomicU64::new(0),
            waiting_bytes: AtomicU64::new(0),
            longest_body: AtomicU64::new(0),
            has_waiting_entries: AtomicBool::new(false),
            has_refused: AtomicBool::new(false),
            had_refused: AtomicBool::new(false),
            reported_until: AtomicU64::new(0),
            refuses_recalls: AtomicBool::new(false),
            stranded_bytes: AtomicU64::new(0),
            unclaimed_bytes: AtomicU64::new(0),
            due: Mutex::default(),
        }
    }

    pub(crate) fn gauges(self: &Arc<Self>) -> StorageGauges {
        StorageGauges { space: Some(Arc::clone(self)), of_quorum: Arc::default() }
    }

    /// The size that a checkpoint can reach without another put, bytes. A job's memory is no less than its record.
    pub(crate) fn need(&self) -> u64 {
        let memory = &self.memory;
        let in_memory = memory.hot.used() + memory.sealed.used() + memory.queued.used();
        self.base.load(Relaxed) + in_memory + self.unlisted_bytes()
    }

    /// The size of the files that the log has to own, bytes.
    pub(crate) fn log_need(&self) -> u64 {
        (self.need() / LOG_PART).max(LOG_FILES_MIN * self.unit)
    }

    /// The jobs that were evicted since the newest checkpoint, bytes. A start removes their run files, and takes them from
    /// the log again. If another program gets that space first, they stay in memory.
    pub(crate) fn unlisted_bytes(&self) -> u64 {
        self.memory.evicted().saturating_sub(self.evicted_before.load(Relaxed))
    }

    /// Notes a checkpoint that was begun when [`Memory::evicted`] was `evicted`.
    pub(crate) fn note_checkpoint(&self, evicted: u64) {
        self.evicted_before.store(evicted, Relaxed);
    }

    pub(super) fn set_base(&self, bytes: u64) {
        self.base.store(bytes, Relaxed);
    }

    pub(crate) fn measured(&self) -> Measured {
        *self.measured.lock()
    }

    pub(super) fn set_measured(&self, measured: Measured) {
        *self.measured.lock() = measured;
        let has_refused = self.has_refused.swap(false, Relaxed);
        self.had_refused.store(has_refused, Relaxed);
        if has_refused {
            self.reported_until.store(since_boot().as_secs() + REPORTED_SECONDS, Relaxed);
        }
    }

    /// What waiting puts add to the need, and the longest body, since the last call.
    pub(super) fn take_wishes(&self) -> (u64, u64) {
        (self.waiting_bytes.swap(0, Relaxed), self.longest_body.swap(0, Relaxed))
    }

    /// What the keeper has to leave free in its next round, bytes. Puts that another member has admitted may take half of
    /// the minimum, because members whose disks fill together do not reach it at the same put.
    pub(super) fn take_free_min(&self) -> u64 {
        if self.has_waiting_entries.swap(false, Relaxed) {
            self.free_min / 2
        } else {
            self.free_min
        }
    }

    /// The length of a segment that fits an entry with a body of `body_bytes`.
    pub(super) fn segment_for(&self, body_bytes: u64) -> u64 {
        body_bytes + BATCH_BYTES_MAX.min(self.unit / 2)
    }

    /// The space that is left for puts, bytes. A body counts twice, because two files cover it. The log and
    /// the run files cannot use what those files have to spare.
    pub(crate) fn left_bytes(&self) -> u64 {
        let measured = self.measured();
        match self.is_closed(&measured) {
            true => 0,
            false => (2 * measured.potential.saturating_sub(self.need()))
                .min(measured.free - self.free_min),
        }
    }

    fn is_closed(&self, measured: &Measured) -> bool {
        measured.free < self.free_min || self.wal.is_full()
    }

    /// True if puts are refused for want of space.
    pub(crate) fn is_short(&self) -> bool {
        self.had_refused.load(Relaxed) || self.left_bytes() == 0
    }

    /// See [`StorageGauges::refuses_recalls`].
    pub(super) fn set_refuses_recalls(&self, refuses: bool) {
        if !self.refuses_recalls.swap(refuses, Relaxed) && refuses {
            tracing::warn!(
                "the disk and the job memory are full: release, bury and kick are refused until jobs are \
                 deleted. Free disk space"
            );
        }
    }

    pub(super) fn set_stranded_bytes(&self, bytes: u64) {
        self.stranded_bytes.store(bytes, Relaxed);
    }

    /// See [`StorageGauges::unclaimed_bytes`].
    pub(super) fn set_unclaimed_bytes(&self, bytes: u64) {
        self.unclaimed_bytes.store(bytes, Relaxed);
    }

    pub(crate) fn due(&self) -> Due {
        *self.due.lock()
    }

    pub(crate) fn set_due(&self, due: Due) {
        self.wal.set_may_use_rest(due.use_rest);
        if std::mem::replace(&mut *self.due.lock(), due).give_back != due.give_back {
            self.wanted.notify_one();
        }
    }

    /// Like [`Self::room`], for replicated entries of `bytes` in all. Their `longest` body needs a file of the log too.
    fn room_for_entries(&self, bytes: u64, longest: u64) -> Room {
        let (measured, need) = (self.measured(), self.need() + bytes);
        let available = measured.free_for_new_files().saturating_sub(self.free_min / 2);
        let segment = self.segment_for(longest);
        if segment > measured.log.file_bytes.max(available) {
            return Room::Missing;
        }
        if measured.should_grow_for(need) {
            self.wanted.notify_one();
        }
        if need <= measured.capacity {
            return Room::Owned;
        }
        self.waiting_bytes.fetch_max(bytes, Relaxed);
        self.has_waiting_entries.store(true, Relaxed);
        // Two files have to cover the need.
        if need > measured.potential && 2 * (need - measured.capacity) > available {
            self.has_refused.store(true, Relaxed);
            return Room::Missing;
        }
        self.wanted.notify_one();
        Room::Growing
    }

    /// Judges jobs with bodies of these lengths, and has the keeper stay ahead of them.
    fn room(&self, bodies: &[u64]) -> Room {
        let bytes: u64 = bodies.iter().map(|body| JOB_BYTES + body).sum();
        let longest = bodies.iter().copied().max().unwrap_or(0);
        let (measured, need) = (self.measured(), self.need() + bytes);
        if self.is_closed(&measured) || need > measured.potential {
            return if self.due().hold_puts { Room::Growing } else { Room::Missing };
        }
        let is_new_length = self.longest_body.fetch_max(longest, Relaxed) < longest;
        let fits_log = self.segment_for(longest) <= measured.log.file_bytes;
        if !fits_log && is_new_length || measured.should_grow_for(need) {
            self.wanted.notify_one();
        }
        match (need <= measured.capacity, fits_log) {
            (true, true) => Room::Owned,
            (_, false) if measured.log.is_refused => Room::Missing,
            _ => {
                self.waiting_bytes.fetch_max(bytes, Relaxed);
                Room::Growing
            }
        }
    }
}

/// Says whether there is space for new jobs. Without a data directory there always is.
#[derive(Clone, Default)]
pub struct StorageGauges {
    space: Option<Arc<OwnedSpace>>,
    of_quorum: Arc<QuorumAllowance>,
}

/// Statistics of the log, as in beanstalkd's `stats`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LogFigures {
    /// The number of the oldest file.
    pub oldest_segment: u64,
    /// The number of the file that is written to.
    pub current_segment: u64,
    /// The number of records written since the process started.
    pub records_written: u64,
}

impl StorageGauges {
    /// Whether the server owns the space for jobs with bodies of these lengths, and a quorum can take them.
    pub fn admits(&self, bodies: &[u64]) -> bool {
        let Some(space) = &self.space else { return true };
        if space.room(bodies) != Room::Owned {
            self.note_refusal();
            return false;
        }
        self.of_quorum.take(bodies.iter().map(|body| PUT_OVERHEAD_BYTES + 2 * body).sum())
    }

    /// True if the space for these jobs is still being allocated or freed.
    pub fn awaits_space(&self, bodies: &[u64]) -> bool {
        self.space.as_ref().is_some_and(|space| space.room(bodies) == Room::Growing)
    }

    /// Whether the owned files cover replicated entries of `bytes` in all, whose `longest` body has that length.
    pub fn room_for_entries(&self, bytes: u64, longest: u64) -> Room {
        self.space.as_ref().map_or(Room::Owned, |space| space.room_for_entries(bytes, longest))
    }

    /// True if the log would still have space for votes and a few more entries after so many bytes.
    pub fn log_can_take(&self, bytes: u64) -> bool {
        self.space.as_ref().is_none_or(|space| {
            let unused = space.wal.state().spare_bytes + space.measured().free_for_new_files();
            !space.wal.is_full() && bytes + space.unit / 2 <= unused
        })
    }

    /// True if a checkpoint may not fit into the owned files.
    pub fn is_outgrown(&self) -> bool {
        self.space.as_ref().is_some_and(|space| space.need() > space.measured().capacity)
    }

    /// The largest checkpoint that an owned file could receive, bytes.
    pub fn spare_bytes(&self) -> u64 {
        let longest = |space: &Arc<OwnedSpace>| space.measured().files.spares.into_iter().max();
        self.space.as_ref().and_then(longest).unwrap_or(0)
    }

    /// True if commands that change a job without deleting it must be refused. An evicted job comes back into memory for
    /// that, and cannot leave again while the disk is full.
    pub fn refuses_recalls(&self) -> bool {
        self.space.as_ref().is_some_and(|space| space.refuses_recalls.load(Relaxed))
    }

    /// True if timers must not bring all due jobs into memory, because those would neither fit there nor leave it again.
    pub fn lacks_room_for_timers(&self) -> bool {
        self.space.as_ref().is_some_and(|space| {
            let (stranded, memory) = (space.stranded_bytes.load(Relaxed), &space.memory);
            let needed = stranded + memory.hot.used() + memory.sealed.used();
            stranded > 0 && needed > memory.scarcity.scale(memory.jobs_limit())
        })
    }

    /// How much of the owned files is holes or shared with a copy, because there is too little space to change that.
    pub fn unclaimed_bytes(&self) -> u64 {
        self.space.as_ref().map_or(0, |space| space.unclaimed_bytes.load(Relaxed))
    }

    /// True if the disk has free space, but no inodes for new files.
    pub fn lacks_inodes(&self) -> bool {
        self.space.as_ref().is_some_and(|space| space.measured().lacks_inodes)
    }

    /// True if tubes and sessions are about to outgrow the owned files. The first thousands never do, because the need has
    /// slack for them, so workers can still watch their empty tubes.
    pub fn refuses_tubes(&self) -> bool {
        self.space.as_ref().is_some_and(|space| {
            let allowed = space.unit / 2;
            space.memory.tables() > allowed && space.need() > space.measured().potential + allowed
        })
    }

    /// The space that puts may take at the other members.
    pub fn quorum_allowance(&self) -> &QuorumAllowance {
        &self.of_quorum
    }

    /// The space that is left for puts here, bytes; `None` without a data directory.
    pub fn left_bytes(&self) -> Option<u64> {
        self.space.as_ref().map(|space| space.left_bytes())
    }

    /// Has checkpoints free what they can, because a put was refused for lack of space here.
    pub fn note_refusal(&self) {
        self.space.iter().for_each(|space| space.has_refused.store(true, Relaxed));
    }

    /// True if a checkpoint would free space, but there is no new entry to name it by.
    pub fn wants_entry(&self) -> bool {
        self.space.as_ref().is_some_and(|space| space.due().entry)
    }

    /// False without a data directory.
    pub fn has_disk(&self) -> bool {
        self.space.is_some()
    }

    /// True if there is any space for new jobs.
    pub fn has_room(&self) -> bool {
        self.left_bytes() != Some(0)
    }

    /// True if less than twice the [wanted](Self::free_and_kept_bytes) space is free.
    pub fn is_low(&self) -> bool {
        let (free, kept) = self.free_and_kept_bytes();
        free / 2 < kept
    }

    /// True if a put was refused recently, and the free space is still low.
    pub fn keeps_running_out(&self) -> bool {
        let is_recent =
            |it: &Arc<OwnedSpace>| since_boot().as_secs() < it.reported_until.load(Relaxed);
        self.space.as_ref().is_some_and(is_recent) && self.is_low()
    }

    /// The free space at the last measurement, and the part that other programs should leave free, bytes. With less, a
    /// checkpoint may have to overwrite an owned file, and puts are soon refused.
    pub fn free_and_kept_bytes(&self) -> (u64, u64) {
        let of = |it: &Arc<OwnedSpace>| (it.measured().free, it.free_min.saturating_add(it.need()));
        self.space.as_ref().map_or((0, 0), of)
    }

    /// The statistics of the log.
    pub fn log_figures(&self) -> LogFigures {
        let Some(space) = &self.space else { return LogFigures::default() };
        let state = space.wal.state();
        LogFigures {
            oldest_segment: state.oldest_segment,
            current_segment: state.current_segment,
            records_written: state.records_written,
        }
    }

    /// How long syncs of the log have taken; `None` without a data directory.
    pub fn sync_times(&self) -> Option<HistogramFigures> {
        self.space.as_ref().map(|space| space.wal.sync_times())
    }
}
