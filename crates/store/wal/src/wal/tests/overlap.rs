//! Overlapping writes with the real threads, on a disk whose syncs the test can hold.

use std::io;
use std::ops::Range;

use super::super::remains::{Content, LogRemains};
use super::stepper::recover_all;
use super::*;
use beanpole_system::disk::{BLOCK_BYTES, DiskFile, DiskLock};

/// The first entry after [`Slow::open`].
const NEXT: u64 = 10;

/// The entry that ends the first segment, if each has a block of its own.
const SEALING: u64 = NEXT + 59;

/// A clock that only the log thread's syncs and the test advance, and a trap for the next sync.
#[derive(Default)]
struct Control {
    millis: AtomicU64,
    trap: Mutex<Option<(mpsc::Sender<()>, mpsc::Receiver<()>)>>,
}

struct SlowDisk(SimDisk, Arc<Control>);
struct SlowFile(Arc<dyn DiskFile>, Arc<Control>);

/// A log that has found its disk slow and contended.
struct Slow {
    bench: Bench,
    disk: SimDisk,
    control: Arc<Control>,
    acknowledged: Arc<Mutex<Vec<u64>>>,
}

impl Slow {
    fn open(may_overlap: bool) -> Self {
        let (disk, control) = (SimDisk::new(), Arc::<Control>::default());
        let clock = Arc::clone(&control);
        let options = WalOptions {
            segment_bytes_first: 256 << 10,
            segment_bytes_max: 256 << 10,
            now: Arc::new(move || Duration::from_millis(clock.millis.load(Ordering::SeqCst))),
            ..small_options()
        };
        let slow: Arc<dyn Disk> = Arc::new(SlowDisk(disk.clone(), Arc::clone(&control)));
        let bench = try_open(&slow, &dir(), options).unwrap();
        if may_overlap {
            bench.wal.allow_overlap();
        }
        (0..NEXT - 2).for_each(|index| bench.append(1, index..index + 1, 100));
        let log = Self { bench, disk, control, acknowledged: Arc::default() };
        let held = log.hold(NEXT - 2);
        log.append(NEXT - 1);
        drop(held);
        log.until_acknowledged(2);
        log.acknowledged.lock().clear();
        log
    }

    fn append(&self, index: u64) {
        let acknowledged = Arc::clone(&self.acknowledged);
        let done = Box::new(move || acknowledged.lock().push(index));
        self.bench.append_later(1, index..index + 1, 100, done);
    }

    /// Appends an entry whose sync waits until the result is dropped.
    fn hold(&self, index: u64) -> mpsc::Sender<()> {
        self.hold_after(|| self.append(index))
    }

    /// Waits for the first sync after `cause`, which waits until the result is dropped.
    fn hold_after(&self, cause: impl FnOnce()) -> mpsc::Sender<()> {
        let ((entered, has_entered), (release, released)) = (mpsc::channel(), mpsc::channel());
        *self.control.trap.lock() = Some((entered, released));
        cause();
        has_entered.recv().unwrap();
        release
    }

    /// Fills the first segment, and appends [`SEALING`] and one more while an earlier entry is held.
    fn hold_before_rollover(&self) -> mpsc::Sender<()> {
        for index in (NEXT..SEALING - 2).step_by(3) {
            let held = self.hold(index);
            self.overtake(index + 1..index + 3);
            drop(held);
            self.until_acknowledged((index + 3 - NEXT) as usize);
        }
        until(|| {
            self.disk.bytes(&dir().join("log-2")).is_some()
                && self.bench.wal.state().spare_bytes > 0
        });
        self.acknowledged.lock().clear();
        let held = self.hold(SEALING - 2);
        self.overtake(SEALING - 1..SEALING + 2);
        held
    }

    /// Appends each entry, and waits until the log thread knows that its own write is durable.
    fn overtake(&self, indexes: Range<u64>) {
        for index in indexes {
            let syncs = self.bench.wal.sync_times().count();
            self.control.millis.fetch_add(1, Ordering::SeqCst);
            self.append(index);
            until(|| self.bench.wal.sync_times().count() > syncs);
        }
    }

    fn until_acknowledged(&self, count: usize) -> Vec<u64> {
        until(|| self.acknowledged.lock().len() >= count);
        self.acknowledged.lock().clone()
    }
}

pub(super) fn until(is_done: impl Fn() -> bool) {
    let now = test_now();
    let deadline = now() + Duration::from_secs(30);
    while !is_done() {
        assert!(now() < deadline, "the log makes no progress");
        std::thread::sleep(Duration::from_micros(100));
    }
}

/// The indexes of the entries that salvage finds, and the number of gaps that it reports.
fn salvaged(disk: &SimDisk) -> (Vec<u64>, usize) {
    let mut remains = LogRemains::open(disk, &dir(), OWNER).unwrap();
    let indexes = remains.remnants().filter_map(|remnant| match remnant.unwrap().content {
        Content::Entry(id, _) => Some(id.index),
        Content::Note(_) => None,
    });
    (indexes.collect(), remains.damage().len())
}

#[test]
fn a_group_that_overtakes_is_acknowledged_and_readable_only_after_the_earlier_one() {
    let log = Slow::open(true);
    let held = log.hold(NEXT);
    log.overtake(NEXT + 1..NEXT + 3);
    assert_eq!(*log.acknowledged.lock(), [0; 0]);
    assert_eq!(log.bench.wal.state().next_index, NEXT);
    drop(held);
    assert_eq!(log.until_acknowledged(3), [NEXT, NEXT + 1, NEXT + 2]);
    assert_eq!(log.bench.terms(0, 100).len() as u64, NEXT + 3);
    let after = recover_all(&log.disk.crash(Crash::LoseAll)).unwrap();
    assert_eq!((after.recovered.last, after.recovered.torn_bytes), (Some(id(1, NEXT + 2)), 0));
}

#[test]
fn durable_groups_behind_a_torn_one_are_no_damage_for_a_start() {
    let log = Slow::open(true);
    let _held = log.hold(NEXT);
    log.overtake(NEXT + 1..NEXT + 3);
    let crashed = log.disk.crash(Crash::LoseAll);
    let after = recover_all(&crashed).unwrap().recovered;
    assert_eq!((after.last, after.torn_bytes), (Some(id(1, NEXT - 1)), 3 * BLOCK_BYTES as u64));
}

#[test]
fn salvage_keeps_acknowledged_groups_behind_damage_that_looks_like_a_torn_write() {
    let log = Slow::open(true);
    let held = log.hold(NEXT);
    log.overtake(NEXT + 1..NEXT + 3);
    drop(held);
    log.until_acknowledged(3);
    let damaged = log.disk.crash(Crash::LoseAll);
    damaged.edit(&dir().join("log-1"), |bytes| bytes[BLOCK_BYTES..][..BLOCK_BYTES].fill(0));
    assert_eq!(salvaged(&damaged), ((0..NEXT).chain(NEXT + 1..NEXT + 3).collect(), 1));
}

#[test]
fn damage_to_any_acknowledged_group_is_found_once_another_write_follows() {
    let log = Slow::open(true);
    let held = log.hold(NEXT);
    log.overtake(NEXT + 1..NEXT + 3);
    drop(held);
    log.until_acknowledged(3);
    log.overtake(NEXT + 3..NEXT + 4);
    for block in 1..=3 {
        let damaged = log.disk.crash(Crash::LoseAll);
        damaged.edit(&dir().join("log-1"), |bytes| {
            bytes[block * BLOCK_BYTES..][..BLOCK_BYTES].fill(0)
        });
        let (indexes, gaps) = salvaged(&damaged);
        assert_eq!((indexes.len() as u64, gaps), (NEXT + 3, 1), "block {block}");
        let refused = recover_all(&damaged);
        assert!(matches!(refused, Err(StorageError { fault: Fault::Damaged { .. }, .. })));
    }
}

#[test]
fn groups_beyond_the_bound_share_one_later_write() {
    let log = Slow::open(true);
    let (syncs, beyond) = (log.bench.wal.sync_times().count(), NEXT + WRITES_IN_FLIGHT_MAX as u64);
    let held = log.hold(NEXT);
    log.overtake(NEXT + 1..beyond);
    for index in beyond..beyond + 3 {
        log.control.millis.fetch_add(1, Ordering::SeqCst);
        log.append(index);
        until(|| !log.bench.wal.shared.queue.has_ops());
    }
    drop(held);
    log.until_acknowledged(WRITES_IN_FLIGHT_MAX + 3);
    assert_eq!(log.bench.wal.sync_times().count() - syncs, WRITES_IN_FLIGHT_MAX as u64 + 1);
}

#[test]
fn nothing_is_acknowledged_behind_a_failed_overlapping_sync() {
    let log = Slow::open(true);
    let held = log.hold(NEXT);
    log.overtake(NEXT + 1..NEXT + 3);
    log.disk.fail_syncs_of(&dir().join("log-1"));
    drop(held);
    until(|| log.bench.failed.lock().is_some());
    assert_eq!(*log.acknowledged.lock(), [0; 0]);
}

#[test]
fn a_group_is_not_acknowledged_while_a_concurrent_sync_can_still_fail() {
    let log = Slow::open(true);
    let earlier = log.hold(NEXT);
    log.control.millis.fetch_add(1, Ordering::SeqCst);
    let later = log.hold(NEXT + 1);
    let syncs = log.bench.wal.sync_times().count();
    drop(earlier);
    until(|| log.bench.wal.sync_times().count() > syncs);
    log.disk.fail_syncs_of(&dir().join("log-1"));
    drop(later);
    until(|| log.bench.failed.lock().is_some());
    assert_eq!(*log.acknowledged.lock(), [0; 0]);
}

#[test]
fn salvage_ignores_the_torn_tail_of_a_segment_that_has_a_copy() {
    let log = Slow::open(true);
    let _held = log.hold(NEXT);
    log.overtake(NEXT + 1..NEXT + 3);
    let (crashed, first) = (log.disk.crash(Crash::LoseAll), dir().join("log-1"));
    let torn = crashed.bytes(&first).unwrap();
    let disk: Arc<dyn Disk> = Arc::new(crashed.clone());
    let restarted = try_open(&disk, &dir(), small_options()).unwrap();
    (NEXT..NEXT + 8).for_each(|index| restarted.append(2, index..index + 1, 100));
    let survived = crashed.crash(Crash::LoseAll);
    survived.create(&first).unwrap().write_all_at(&torn, 0).unwrap();
    assert_eq!(salvaged(&survived), ((0..NEXT + 8).collect(), 0));
}

#[test]
fn a_refused_direct_write_goes_through_the_cache() {
    let log = Slow::open(true);
    let held = log.hold(NEXT);
    log.disk.refuse_direct_writes();
    log.control.millis.fetch_add(1, Ordering::SeqCst);
    log.append(NEXT + 1);
    until(|| log.bench.wal.overlap_gap().is_none());
    log.append(NEXT + 2);
    drop(held);
    assert_eq!(log.until_acknowledged(3), [NEXT, NEXT + 1, NEXT + 2]);
    let after = recover_all(&log.disk.crash(Crash::LoseAll)).unwrap();
    assert_eq!(after.recovered.last, Some(id(1, NEXT + 2)));
}

#[test]
fn a_vote_and_an_entry_for_the_next_segment_wait_for_the_writes_in_flight() {
    let log = Slow::open(true);
    let held = log.hold(NEXT);
    let ((voted, has_voted), (appended, has_appended)) = (waiter(), waiter());
    log.bench.append_later(1, NEXT + 1..NEXT + 2, 300 << 10, appended);
    until(|| !log.bench.wal.shared.queue.has_ops());
    log.bench.wal.save_vote(Bytes::from_static(b"me"), voted);
    assert!(has_appended.try_recv().is_err());
    drop(held);
    has_voted.recv().unwrap();
    let after = recover_all(&log.disk.crash(Crash::LoseAll)).unwrap().recovered;
    assert_eq!((after.last, after.vote.as_deref()), (Some(id(1, NEXT + 1)), Some(&b"me"[..])));
}

#[test]
fn groups_go_into_the_next_segment_while_its_head_and_hard_are_written() {
    let log = Slow::open(true);
    let last_after_crash = || recover_all(&log.disk.crash(Crash::LoseAll)).unwrap().recovered.last;
    let earlier = log.hold_before_rollover();
    assert_eq!(last_after_crash(), Some(id(1, SEALING - 3)));
    let head = log.hold_after(|| drop(earlier));
    assert_eq!(log.until_acknowledged(3), [SEALING - 2, SEALING - 1, SEALING]);
    assert_eq!(last_after_crash(), Some(id(1, SEALING)));
    let hard = log.hold_after(|| drop(head));
    assert_eq!(log.until_acknowledged(4)[3..], [SEALING + 1]);
    assert_eq!(last_after_crash(), Some(id(1, SEALING + 1)));
    log.overtake(SEALING + 2..SEALING + 4);
    assert_eq!(
        log.acknowledged.lock().len(),
        4,
        "later groups wait until `hard` names the segment"
    );
    drop(hard);
    log.until_acknowledged(6);
    assert_eq!(log.bench.terms(0, 1000).len() as u64, SEALING + 4);
    let damaged = log.disk.crash(Crash::LoseAll);
    damaged.remove(&dir().join("log-2")).unwrap();
    assert!(matches!(
        recover_all(&damaged),
        Err(StorageError { fault: Fault::Damaged { .. }, .. })
    ));
}

#[test]
fn a_refused_head_and_update_of_hard_go_through_the_cache() {
    let log = Slow::open(true);
    let held = log.hold_before_rollover();
    log.disk.refuse_direct_writes();
    drop(held);
    log.bench.append(1, SEALING + 2..SEALING + 3, 100);
    let crashed = log.disk.crash(Crash::LoseAll);
    assert_eq!(recover_all(&crashed.kill()).unwrap().recovered.last, Some(id(1, SEALING + 2)));
    crashed.remove(&dir().join("log-2")).unwrap();
    assert!(matches!(
        recover_all(&crashed),
        Err(StorageError { fault: Fault::Damaged { .. }, .. })
    ));
}

#[test]
fn a_start_removes_the_unacknowledged_groups_of_a_segment_without_a_head() {
    let log = Slow::open(true);
    let _held = log.hold_before_rollover();
    let crashed = log.disk.crash(Crash::LoseAll);
    assert_eq!(salvaged(&crashed).0.last(), Some(&(SEALING + 1)));
    recover_all(&crashed).unwrap();
    assert_eq!(salvaged(&crashed.crash(Crash::LoseAll)), ((0..SEALING - 2).collect(), 0));
}

#[test]
fn groups_are_written_while_the_durable_sequence_is_raised() {
    let log = Slow::open(true);
    let earlier = log.hold(NEXT);
    let hard = log.hold_after(|| {
        log.control.millis.fetch_add(1_000, Ordering::SeqCst);
        log.bench.wal.shared.queue.nudge();
    });
    log.overtake(NEXT + 1..NEXT + 3);
    drop((earlier, hard));
    assert_eq!(log.until_acknowledged(3), [NEXT, NEXT + 1, NEXT + 2]);
    // Nothing but `hard` proves that these records were synced.
    let damaged = log.disk.crash(Crash::LoseAll);
    damaged.edit(&dir().join("log-1"), |bytes| bytes[segment::HEAD_BYTES..].fill(0));
    assert!(matches!(
        recover_all(&damaged),
        Err(StorageError { fault: Fault::Damaged { .. }, .. })
    ));
}

#[test]
fn the_layout_of_older_formats_is_kept_until_overlap_is_allowed() {
    for may_overlap in [false, true] {
        let log = Slow::open(may_overlap);
        log.bench.append(1, NEXT..NEXT + 1, 100);
        let bytes = log.disk.bytes(&dir().join("log-1")).unwrap();
        let is_padded = bytes[BLOCK_BYTES..].iter().any(|byte| *byte != 0);
        assert_eq!(is_padded, may_overlap);
    }
}

impl Disk for SlowDisk {
    fn open(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        Ok(Arc::new(SlowFile(self.0.open(path)?, Arc::clone(&self.1))))
    }

    fn create(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        Ok(Arc::new(SlowFile(self.0.create(path)?, Arc::clone(&self.1))))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.0.rename(from, to)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        self.0.remove(path)
    }

    fn remove_dir_all(&self, dir: &Path) -> io::Result<()> {
        self.0.remove_dir_all(dir)
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<String>> {
        self.0.list(dir)
    }

    fn create_dir(&self, dir: &Path) -> io::Result<()> {
        self.0.create_dir(dir)
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        self.0.sync_dir(dir)
    }

    fn free_bytes(&self, dir: &Path) -> io::Result<u64> {
        self.0.free_bytes(dir)
    }

    fn lock(&self, path: &Path) -> io::Result<Box<dyn DiskLock>> {
        self.0.lock(path)
    }
}

impl DiskFile for SlowFile {
    fn sync_data(&self) -> io::Result<()> {
        let thread = std::thread::current();
        let name = thread.name().unwrap_or_default();
        let trap = self.1.trap.lock().take_if(|_| name.starts_with("log"));
        if let Some((entered, released)) = trap {
            entered.send(()).unwrap();
            released.recv().unwrap_err();
        }
        if name == "log" {
            self.1.millis.fetch_add(2, Ordering::SeqCst);
        }
        self.0.sync_data()
    }

    fn open_direct(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        Ok(Arc::new(Self(self.0.open_direct(path)?, Arc::clone(&self.1))))
    }

    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        self.0.read_at(buffer, offset)
    }

    fn write_at(&self, bytes: &[u8], offset: u64) -> io::Result<usize> {
        self.0.write_at(bytes, offset)
    }

    fn sync_all(&self) -> io::Result<()> {
        self.0.sync_all()
    }

    fn length(&self) -> io::Result<u64> {
        self.0.length()
    }

    fn set_length(&self, length: u64) -> io::Result<()> {
        self.0.set_length(length)
    }

    fn allocate(&self, length: u64) -> io::Result<()> {
        self.0.allocate(length)
    }

    fn will_read(&self, range: Range<u64>) {
        self.0.will_read(range);
    }

    fn forget_cached(&self, range: Range<u64>) {
        self.0.forget_cached(range);
    }
}
