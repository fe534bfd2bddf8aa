//! The free space on the disk: how much the log and new jobs may use of it.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering};
use std::time::Duration;

use crate::quorum_allowance::QuorumAllowance;
use beanpole_cold::DiskRoom;
use beanpole_system::clock::since_boot;
use beanpole_system::disk::Disk;
use beanpole_system::histogram::HistogramFigures;
use beanpole_system::offload;
use beanpole_wal::reserve::Reserve;
use beanpole_wal::wal::Wal;

/// The space that a put needs beside twice its body, bytes. The body is in the log, where a single
/// put takes a page of its own, and in the next checkpoint.
const PUT_OVERHEAD_BYTES: i64 = 4608;

/// How much larger than its estimate a checkpoint may be, bytes.
const SLACK_BYTES: u64 = 1 << 20;

/// While puts have this much space left, a reading lasts for [`READING_AGE_MAX`], because each one wakes another thread.
const PLENTY_BYTES: u64 = 4 << 30;
const READING_AGE_MAX: Duration = Duration::from_secs(1);

/// A nearly full disk refuses puts in bursts. It counts as full for this long, so that a check each minute sees it.
const REPORTED_SECONDS: u64 = 90;

/// The space that will be needed, and that is reserved already, bytes.
#[derive(Clone, Copy, Debug, Default)]
struct SpaceNeeds {
    /// A checkpoint of the present state, with the jobs that wait to be written to run files, in
    /// case there is no space for those.
    checkpoint: u64,
    /// The checkpoint that the next one replaces; 0 if there is none.
    replaced: u64,
    /// Reserved for a checkpoint already, by a file that can be given up.
    ballast: u64,
    /// A compaction of run files.
    compaction: u64,
    /// The log of the deletes that empty the queue, without the spare segments that exist.
    log: u64,
}

/// How much free space is left alone, bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Shares {
    /// The log leaves enough for one checkpoint: without it, no log could be removed. The log subtracts the ballast
    /// itself, because a checkpoint gives that up between two measurements.
    log_leaves: u64,
    /// Puts leave enough for two checkpoints and everything else that frees space. Two, because
    /// only the second frees the log after the first.
    puts_leave: u64,
}

impl SpaceNeeds {
    fn shares(self) -> Shares {
        let checkpoint = self.checkpoint + SLACK_BYTES;
        let grown = self.checkpoint.saturating_sub(self.replaced);
        let checkpoints = (checkpoint + grown).saturating_sub(self.ballast);
        Shares {
            log_leaves: checkpoint,
            puts_leave: (checkpoints + self.compaction).saturating_add(self.log),
        }
    }
}

/// The free space of a disk, and the size of the reserve for a checkpoint, bytes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SpaceReading {
    free: u64,
    pub(crate) ballast: u64,
    /// The boot time at which it was taken.
    at: Duration,
}

impl SpaceReading {
    /// Blocks: a network file system asks its server, and the reserve is locked while its file changes.
    fn of(disk: &dyn Disk, dir: &Path, reserve: &Reserve) -> Self {
        // If the file system does not tell its free space, a full disk shows by a failed write.
        let free = disk.free_bytes(dir).unwrap_or(u64::MAX / 4);
        Self { free, ballast: reserve.held_bytes(), at: since_boot() }
    }

    /// Whether the disk could have become full since this reading, after which puts had `left_bytes`.
    pub(crate) fn is_outdated(&self, left_bytes: u64, now: Duration) -> bool {
        left_bytes < PLENTY_BYTES || now >= self.at + READING_AGE_MAX
    }
}

/// The disk of a data directory. Its free space is measured regularly.
pub(crate) struct DiskSpace {
    disk: Arc<dyn Disk>,
    dir: PathBuf,
    wal: Arc<Wal>,
    reserve: Arc<Reserve>,
    /// [`Shares::log_leaves`], which the log reads.
    log_leaves: Arc<AtomicU64>,
    /// The space that puts leave for the log of deletes, bytes.
    free_min: u64,
    space: Arc<FreeSpace>,
}

impl DiskSpace {
    /// Whether the log waits for room.
    pub(crate) fn is_log_stalled(&self) -> bool {
        self.wal.state().stalled
    }

    pub(crate) fn new(
        (disk, dir): (Arc<dyn Disk>, PathBuf),
        wal: &Arc<Wal>,
        reserve: &Arc<Reserve>,
        log_leaves: Arc<AtomicU64>,
        free_min: u64,
    ) -> Self {
        wal.count_checkpoint_reserve(reserve);
        let (wal, reserve, space) = (Arc::clone(wal), Arc::clone(reserve), Arc::default());
        Self { disk, dir, wal, reserve, log_leaves, free_min, space }
    }

    pub(crate) fn gauges(&self) -> StorageGauges {
        StorageGauges { wal: Some(Arc::clone(&self.wal)), space: Arc::clone(&self.space) }
    }

    /// Reads the free space. Blocks.
    pub(crate) fn read_now(&self) -> SpaceReading {
        SpaceReading::of(&*self.disk, &self.dir, &self.reserve)
    }

    /// Reads the free space on another thread.
    pub(crate) async fn read(&self) -> SpaceReading {
        let (disk, dir, reserve) =
            (Arc::clone(&self.disk), self.dir.clone(), Arc::clone(&self.reserve));
        offload::blocking(move || SpaceReading::of(&*disk, &dir, &reserve)).await
    }

    /// Divides the free space. The next checkpoint needs `checkpoint` bytes and replaces one of `replaced` bytes; a
    /// compaction needs `compaction` bytes. Returns what compactions may use.
    pub(crate) fn divide(
        &self,
        reading: SpaceReading,
        checkpoint: u64,
        replaced: u64,
        compaction: u64,
    ) -> DiskRoom {
        let SpaceReading { free, ballast, .. } = reading;
        let log = self.free_min.saturating_sub(self.wal.spare_bytes());
        let needs = SpaceNeeds { checkpoint, replaced, ballast, compaction, log };
        let Shares { log_leaves, puts_leave } = needs.shares();
        self.log_leaves.store(log_leaves, Ordering::Relaxed);
        self.space.measured(free, puts_leave);
        if self.space.is_short() {
            self.wal.give_up_spares();
        }
        DiskRoom { free_bytes: free, spare_bytes: free.saturating_sub(puts_leave) }
    }

    /// True if puts are refused, or soon will be, for want of space.
    pub(crate) fn is_short(&self) -> bool {
        self.wal.is_full() || self.space.is_short()
    }

    pub(crate) fn left_bytes(&self) -> u64 {
        self.space.left_bytes()
    }
}

/// Says whether there is space for new jobs. Without a data directory there always is.
#[derive(Clone, Default)]
pub struct StorageGauges {
    wal: Option<Arc<Wal>>,
    space: Arc<FreeSpace>,
}

/// The free space for new jobs: measured regularly, and reduced by each put in between.
#[derive(Default)]
pub(crate) struct FreeSpace {
    free_bytes: AtomicU64,
    /// The part of `free_bytes` that puts leave alone.
    kept_bytes: AtomicU64,
    /// The rest, for puts. Negative if less is free than they have to leave.
    left_bytes: AtomicI64,
    /// A put was refused since the last measurement.
    has_refused: AtomicBool,
    is_short: AtomicBool,
    /// The boot time until which the last shortage is reported, seconds.
    reported_until: AtomicU64,
    of_quorum: QuorumAllowance,
}

impl FreeSpace {
    /// Takes a measurement: `free_bytes` are free, of which puts leave `kept_bytes`.
    pub(crate) fn measured(&self, free_bytes: u64, kept_bytes: u64) {
        let signed = |bytes| i64::try_from(bytes).unwrap_or(i64::MAX / 4);
        let left_bytes = signed(free_bytes) - signed(kept_bytes);
        self.free_bytes.store(free_bytes, Ordering::Relaxed);
        self.kept_bytes.store(kept_bytes, Ordering::Relaxed);
        self.left_bytes.store(left_bytes, Ordering::Relaxed);
        let has_refused = self.has_refused.swap(false, Ordering::Relaxed);
        self.is_short.store(left_bytes < 0 || has_refused, Ordering::Relaxed);
        if has_refused {
            self.reported_until.store(since_boot().as_secs() + REPORTED_SECONDS, Ordering::Relaxed);
        }
    }

    pub(crate) fn left_bytes(&self) -> u64 {
        u64::try_from(self.left_bytes.load(Ordering::Relaxed)).unwrap_or(0)
    }

    /// True if a put was refused before the last measurement, or there was no space left for puts
    /// then.
    pub(crate) fn is_short(&self) -> bool {
        self.is_short.load(Ordering::Relaxed)
    }

    /// Takes `bytes` for a put. Returns false if there is too little.
    fn take(&self, bytes: i64) -> bool {
        let is_there = self.left_bytes.load(Ordering::Relaxed) >= bytes;
        match is_there {
            true => drop(self.left_bytes.fetch_sub(bytes, Ordering::Relaxed)),
            false => self.has_refused.store(true, Ordering::Relaxed),
        }
        is_there
    }
}

fn space_for_put(body_bytes: usize) -> i64 {
    PUT_OVERHEAD_BYTES + 2 * i64::try_from(body_bytes).unwrap_or(i64::MAX / 4)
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
    /// Takes space for a job with a body of `body_bytes`. Returns false if there is too little.
    pub fn admits(&self, body_bytes: usize) -> bool {
        let Some(wal) = &self.wal else { return true };
        let needed = space_for_put(body_bytes);
        !wal.is_full()
            && self.space.take(needed)
            && self.space.of_quorum.take(needed.unsigned_abs())
    }

    /// True if only the puts since the last measurement leave too little for this one. Each counts as if its job stayed,
    /// so the next measurement may find enough.
    pub fn awaits_measurement(&self, body_bytes: usize) -> bool {
        let needed = space_for_put(body_bytes).unsigned_abs();
        let (free, kept) = self.free_and_kept_bytes();
        self.space.left_bytes() < needed && needed <= free.saturating_sub(kept)
    }

    /// The space that puts may take at the other members.
    pub fn quorum_allowance(&self) -> &QuorumAllowance {
        &self.space.of_quorum
    }

    /// The space that is left for puts here, bytes; `None` without a data directory.
    pub fn left_bytes(&self) -> Option<u64> {
        self.wal.as_ref().map(|wal| if wal.is_full() { 0 } else { self.space.left_bytes() })
    }

    /// Has checkpoints free what they can, because another member has refused a put for lack of space here.
    pub fn note_refusal(&self) {
        self.space.has_refused.store(true, Ordering::Relaxed);
    }

    /// False without a data directory.
    pub fn has_disk(&self) -> bool {
        self.wal.is_some()
    }

    /// True if there is any space for new jobs.
    pub fn has_room(&self) -> bool {
        self.left_bytes() != Some(0)
    }

    /// True if a put was refused recently, and there is still less free space than twice what puts leave alone.
    pub fn keeps_running_out(&self) -> bool {
        let (free, kept) = self.free_and_kept_bytes();
        free / 2 < kept
            && since_boot().as_secs() < self.space.reported_until.load(Ordering::Relaxed)
    }

    /// The free space at the last measurement, and the part of it that puts leave alone, bytes.
    pub fn free_and_kept_bytes(&self) -> (u64, u64) {
        let load = |bytes: &AtomicU64| bytes.load(Ordering::Relaxed);
        (load(&self.space.free_bytes), load(&self.space.kept_bytes))
    }

    /// The statistics of the log.
    pub fn log_figures(&self) -> LogFigures {
        let Some(wal) = &self.wal else { return LogFigures::default() };
        let state = wal.state();
        LogFigures {
            oldest_segment: state.oldest_segment,
            current_segment: state.current_segment,
            records_written: state.records_written,
        }
    }

    /// How long syncs of the log have taken; `None` without a data directory.
    pub fn sync_times(&self) -> Option<HistogramFigures> {
        self.wal.as_ref().map(|wal| wal.sync_times())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_put_awaits_a_measurement_only_if_the_last_one_had_room_for_it() {
        let gauges = StorageGauges::default();
        gauges.space.measured(40_000, 10_000);
        assert!(!gauges.awaits_measurement(10_000) && !gauges.awaits_measurement(20_000));
        assert!(gauges.space.take(space_for_put(10_000)));
        assert!(gauges.awaits_measurement(10_000) && !gauges.awaits_measurement(20_000));
        gauges.space.measured(30_000, 10_000);
        assert!(!gauges.awaits_measurement(10_000));
    }

    #[test]
    fn free_space_is_divided_between_log_and_puts() {
        const MIB: u64 = 1 << 20;
        let state = SpaceNeeds { checkpoint: 10 * MIB, log: 8 * MIB, ..SpaceNeeds::default() };
        let cases = [
            ("a new queue", SpaceNeeds { checkpoint: 0, ..state }, (1, 9)),
            ("two checkpoints, and the log", state, (11, 29)),
            (
                "the second replaces one that was as large",
                SpaceNeeds { replaced: 10 * MIB, ..state },
                (11, 19),
            ),
            (
                "the second replaces a larger one",
                SpaceNeeds { replaced: 90 * MIB, ..state },
                (11, 19),
            ),
            ("ballast is there for one", SpaceNeeds { ballast: 11 * MIB, ..state }, (11, 18)),
            ("ballast is there for more", SpaceNeeds { ballast: 64 * MIB, ..state }, (11, 8)),
            ("run files are compacted", SpaceNeeds { compaction: 5 * MIB, ..state }, (11, 34)),
        ];
        for (case, needs, (log, puts)) in cases {
            let expected = Shares { log_leaves: log * MIB, puts_leave: puts * MIB };
            assert_eq!(needs.shares(), expected, "{case}");
        }
    }

    #[test]
    fn a_disk_is_short_if_a_put_was_refused_though_some_space_is_left() {
        let space = FreeSpace::default();
        space.measured(300, 200);
        assert!(space.take(60) && !space.take(60));
        assert!(!space.is_short(), "not measured since");
        space.measured(50, 0);
        assert!(space.is_short());
        space.measured(50, 0);
        assert!(!space.is_short(), "no put was refused since");
        space.measured(6, 7);
        assert!(space.is_short());
    }

    #[test]
    fn a_reading_is_reused_only_briefly_and_while_there_is_plenty_of_space() {
        let reading = SpaceReading { free: 0, ballast: 0, at: Duration::ZERO };
        assert!(!reading.is_outdated(PLENTY_BYTES, READING_AGE_MAX / 2));
        assert!(reading.is_outdated(PLENTY_BYTES, READING_AGE_MAX));
        assert!(reading.is_outdated(PLENTY_BYTES - 1, Duration::ZERO));
    }
}
