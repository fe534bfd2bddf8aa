//! Tests of the log through its public interface, and the helpers for all of them.

use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::sync::mpsc;
use std::time::Duration;

use parking_lot::Mutex;

use super::*;

mod bits;
mod crash;
mod damage;
mod full;
mod golden;
mod overlap;
mod overlap_crash;
mod stepper;

use crate::Owner;
use crate::background::{Background, BackgroundOptions};
use crate::error::{Fault, StorageError};
use crate::flipped_bit::Sums;
use beanpole_system::disk::RealDisk;
use beanpole_testing::sim::{Crash, SimDisk};
use beanpole_testing::test_now;

const OWNER: Owner = Owner { cluster: 0xBEA9, member: 1 };

/// An open log with its background writer.
struct Bench {
    wal: Wal,
    recovered: Recovered,
    failed: Arc<Mutex<Option<StorageError>>>,
    // The last field, so that it is dropped after the log, which uses it.
    _background: Background,
}

fn small_options() -> WalOptions {
    let sums = Sums::default();
    sums.allow();
    WalOptions {
        sums,
        segment_bytes_first: 1024,
        segment_bytes_max: 4096,
        may_create: true,
        ..WalOptions::new(OWNER, test_now())
    }
}

fn dir() -> PathBuf {
    PathBuf::from("/data/wal")
}

fn try_open(disk: &Arc<dyn Disk>, dir: &Path, options: WalOptions) -> Result<Bench, StorageError> {
    let background = Background::start(BackgroundOptions {
        rate_bytes_per_second: u64::MAX,
        ..BackgroundOptions::new(test_now())
    })
    .unwrap();
    let failed = Arc::new(Mutex::new(None));
    let told = failed.clone();
    let fatal: Fatal = Arc::new(move |error| *told.lock() = Some(error));
    let (wal, recovered) = Wal::open(disk.clone(), dir, options, background.handle(), fatal)?;
    Ok(Bench { wal, recovered, failed, _background: background })
}

fn open(disk: &SimDisk) -> Bench {
    try_open(&(Arc::new(disk.clone()) as Arc<dyn Disk>), &dir(), small_options()).unwrap()
}

fn id(term: u64, index: u64) -> EntryId {
    EntryId { term, member: 1, index }
}

fn payload(term: u64, index: u64, bytes: usize) -> Bytes {
    let mut payload = format!("{term}.{index}.").into_bytes();
    payload.resize(bytes.max(payload.len()), b'x');
    payload.into()
}

impl Bench {
    fn append_later(&self, term: u64, indexes: std::ops::Range<u64>, bytes: usize, done: Done) {
        let entries = indexes
            .map(|index| {
                let payload: Arc<dyn Payload> = Arc::new(payload(term, index, bytes));
                (id(term, index), payload)
            })
            .collect();
        self.wal.append(entries, done);
    }

    fn append(&self, term: u64, indexes: std::ops::Range<u64>, bytes: usize) {
        let (done, wait) = waiter();
        self.append_later(term, indexes, bytes, done);
        wait.recv().expect("the append is durable");
    }

    fn vote(&self, vote: &'static str) {
        let (done, wait) = waiter();
        self.wal.save_vote(Bytes::from_static(vote.as_bytes()), done);
        wait.recv().expect("the vote is durable");
    }

    fn terms(&self, from: u64, to: u64) -> Vec<(u64, u64)> {
        let mut found = Vec::new();
        let mut next = from;
        while next < to {
            let entries = self.wal.read(next, to, 300).unwrap();
            let Some((last, _)) = entries.last() else { break };
            next = last.index + 1;
            found.extend(entries.iter().map(|(id, bytes)| {
                assert_eq!(*bytes, payload(id.term, id.index, bytes.len()));
                (id.index, id.term)
            }));
        }
        found
    }
}

fn waiter() -> (Done, mpsc::Receiver<()>) {
    let (told, wait) = mpsc::channel();
    (Box::new(move || told.send(()).unwrap_or(())), wait)
}

#[test]
fn entries_votes_and_notes_are_there_after_a_restart_on_real_files() {
    let temp = tempfile::tempdir().unwrap();
    let disk: Arc<dyn Disk> = Arc::new(RealDisk);
    let dir = temp.path().join("wal");
    let first = try_open(&disk, &dir, small_options()).unwrap();
    assert_eq!(first.recovered, Recovered::default());
    first.vote("me in 1");
    first.wal.note(Bytes::from_static(b"noon"));
    for index in 0..100 {
        first.append(1, index..index + 1, 100);
    }
    assert_eq!(first.terms(0, 1000).len(), 100);
    first.wal.note(Bytes::from_static(b"one"));
    drop(first);
    let second = try_open(&disk, &dir, small_options()).unwrap();
    assert_eq!(second.recovered.vote.as_deref(), Some(&b"me in 1"[..]));
    assert_eq!(second.recovered.note.as_deref(), Some(&b"one"[..]));
    assert_eq!(second.recovered.last, Some(id(1, 99)));
    assert_eq!(second.recovered.torn_bytes, 0);
    assert_eq!(second.terms(7, 1000), (7..100).map(|index| (index, 1)).collect::<Vec<_>>());
    second.append(2, 100..150, 50);
    assert_eq!(second.terms(90, 1000).len(), 60);
}

#[test]
fn truncated_entries_are_gone_for_readers_at_once_and_after_a_restart() {
    let disk = SimDisk::new();
    let first = open(&disk);
    first.append(1, 0..50, 40);
    first.wal.truncate_after(Some(id(1, 19)));
    assert_eq!(first.terms(0, 1000).len(), 20);
    first.append(2, 20..30, 40);
    let expected: Vec<_> = (0..30).map(|index| (index, if index < 20 { 1 } else { 2 })).collect();
    assert_eq!(first.terms(0, 1000), expected);
    drop(first);
    let second = open(&disk);
    assert_eq!(second.recovered.last, Some(id(2, 29)));
    assert_eq!(second.terms(0, 1000), expected);
}

#[test]
fn purged_segments_are_recycled_and_what_is_left_can_be_read() {
    let disk = SimDisk::new();
    let first = open(&disk);
    first.vote("kept");
    for index in 0..300 {
        first.append(1, index..index + 1, 100);
    }
    let before = first.wal.state();
    first.wal.purge(id(1, 250));
    // A group is acknowledged before its segments are recycled. So only the second append proves
    // that they are.
    first.append(1, 300..301, 10);
    first.append(1, 301..302, 10);
    let after = first.wal.state();
    assert!(after.oldest_segment > before.oldest_segment, "{before:?} {after:?}");
    assert!(matches!(
        first.wal.read(250, 300, 1),
        Err(StorageError { fault: Fault::Purged { first: 251, .. }, .. })
    ));
    assert_eq!(first.terms(251, 1000).len(), 51);
    for index in 302..400 {
        first.append(1, index..index + 1, 100);
    }
    drop(first);
    let second = open(&disk);
    assert_eq!(second.recovered.purged, Some(id(1, 250)));
    assert_eq!(second.recovered.vote.as_deref(), Some(&b"kept"[..]));
    assert_eq!(second.terms(251, 1000).len(), 149);
}

#[test]
fn a_log_purged_beyond_its_end_goes_on_after_the_purge_point() {
    let disk = SimDisk::new();
    let first = open(&disk);
    first.append(1, 0..10, 40);
    first.wal.purge(id(3, 99));
    assert_eq!(first.wal.state().next_index, 100);
    first.append(3, 100..105, 40);
    assert_eq!(first.terms(100, 1000).len(), 5);
    drop(first);
    let second = open(&disk);
    assert_eq!(second.recovered.purged, Some(id(3, 99)));
    assert_eq!(second.recovered.last, Some(id(3, 104)));
    second.wal.purge(id(3, 200));
    second.vote("x");
    drop(second);
    assert_eq!(open(&disk).recovered.last, Some(id(3, 200)));
}

#[test]
fn an_entry_longer_than_a_segment_gets_one_of_its_own() {
    let disk = SimDisk::new();
    let first = open(&disk);
    first.append(1, 0..1, 100_000);
    first.append(1, 1..3, 10);
    drop(first);
    let second = open(&disk);
    assert_eq!(second.terms(0, 10).len(), 3);
    assert_eq!(second.wal.read(0, 1, 0).unwrap()[0].1.len(), 100_000);
}

#[test]
fn a_missing_log_is_made_only_when_it_may_be() {
    let disk: Arc<dyn Disk> = Arc::new(SimDisk::new());
    let options = WalOptions { may_create: false, ..small_options() };
    assert!(matches!(
        try_open(&disk, &dir(), options),
        Err(StorageError { fault: Fault::Missing, .. })
    ));
}

#[test]
fn nothing_is_done_after_a_sync_has_failed() {
    let disk = SimDisk::new();
    let bench = open(&disk);
    bench.append(1, 0..1, 10);
    disk.fail_syncs_of(&dir().join("log-1"));
    let count = Arc::new(AtomicU64::new(0));
    for index in 1..20 {
        let count = count.clone();
        let done = Box::new(move || {
            count.fetch_add(1, Ordering::Relaxed);
        });
        bench.append_later(1, index..index + 1, 10, done);
    }
    let Bench { wal, failed, .. } = bench;
    drop(wal);
    assert!(matches!(
        *failed.lock(),
        Some(StorageError { fault: Fault::Io { action: "sync", .. }, .. })
    ));
    // No append at all is acknowledged: the first sync after the failure may be that of a mark.
    assert_eq!(count.load(Ordering::Relaxed), 0);
}

fn read_until(wal: &Wal, is_over: &AtomicBool) {
    let mut reads = 0;
    while !is_over.load(Ordering::Relaxed) || reads == 0 {
        let from = wal.state().first_index;
        let entries = match wal.read(from, u64::MAX, 5000) {
            Err(StorageError { fault: Fault::Purged { .. }, .. }) => continue,
            read => read.unwrap(),
        };
        for (next, (id, bytes)) in (from..).zip(entries) {
            assert_eq!((id.term, id.index), (1, next));
            assert_eq!(bytes, payload(1, next, 100));
        }
        reads += 1;
    }
}

#[test]
fn readers_see_only_whole_entries_while_segments_are_recycled() {
    let disk = SimDisk::new();
    let bench = open(&disk);
    bench.append(1, 0..1, 100);
    let is_over = AtomicBool::new(false);
    std::thread::scope(|scope| {
        for _ in 0..2 {
            scope.spawn(|| read_until(&bench.wal, &is_over));
        }
        for index in 1..3000 {
            bench.append(1, index..index + 1, 100);
            if index % 50 == 0 {
                bench.wal.purge(id(1, index - 40));
            }
        }
        is_over.store(true, Ordering::Relaxed);
    });
    let names = disk.list(&dir()).unwrap();
    assert!(names.len() < 30, "recycled, not only added: {names:?}");
}

#[test]
fn entries_that_wait_behind_a_truncation_never_show() {
    let disk = SimDisk::new();
    let bench = open(&disk);
    bench.append(1, 0..10, 100);
    for round in 2..200 {
        let (done, wait) = waiter();
        bench.append_later(round, 10..20, 100, Box::new(|| {}));
        bench.wal.truncate_after(Some(id(1, 9)));
        assert_eq!(bench.terms(0, 100).len(), 10, "round {round}");
        bench.append_later(round * 1000, 10..12, 100, done);
        wait.recv().unwrap();
        let last = bench.wal.read(11, 12, 1).unwrap();
        assert_eq!(last[0].0, id(round * 1000, 11));
        bench.wal.truncate_after(Some(id(1, 9)));
    }
}

#[test]
fn an_idle_log_writes_one_mark_and_no_more() {
    let disk = SimDisk::new();
    let bench = open(&disk);
    for written in [2, 4, 6] {
        bench.append(1, written / 2 - 1..written / 2, 10);
        // An entry and its mark. A second mark would be counted in the next round.
        while bench.wal.state().records_written < written {
            std::thread::sleep(Duration::from_millis(10));
        }
        assert_eq!(bench.wal.state().records_written, written);
    }
    std::thread::sleep(Duration::from_secs(1));
    assert_eq!(bench.wal.state().records_written, 6);
}

#[test]
fn the_durable_sequence_does_not_wait_for_the_mark() {
    let (disk, millis) = (SimDisk::new(), Arc::new(AtomicU64::new(0)));
    let clock = Arc::clone(&millis);
    let now = Arc::new(move || Duration::from_millis(clock.load(Ordering::Relaxed)));
    // A new segment would update `hard` too.
    let (segment_bytes_first, segment_bytes_max) = (1 << 16, 1 << 16);
    let options = WalOptions { now, segment_bytes_first, segment_bytes_max, ..small_options() };
    let bench = try_open(&(Arc::new(disk.clone()) as Arc<dyn Disk>), &dir(), options).unwrap();
    let stored = || hard::Hard::open(&disk, &dir(), OWNER).unwrap().state().durable_sequence;
    let lag = |round: u64| {
        // A vote raises it before it is acknowledged, so the next update is due in exactly a second.
        bench.vote("again");
        millis.fetch_add(990, Ordering::Relaxed);
        bench.append(1, round..round + 1, 10);
        // The log must choose its next wait before the update is due. Nothing shows when it has.
        std::thread::sleep(Duration::from_millis(30));
        let (before, elapsed) = (stored(), test_now());
        millis.fetch_add(10, Ordering::Relaxed);
        while stored() == before {
            assert!(elapsed() < Duration::from_secs(30), "it is never raised");
            std::thread::sleep(Duration::from_millis(5));
        }
        elapsed()
    };
    // The mark is due after 500 ms. A busy machine can delay some of the rounds.
    assert!((0..4).map(lag).min().unwrap() < Duration::from_millis(250));
}

#[test]
fn weaker_policies_acknowledge_before_the_sync_and_still_sync_votes() {
    for sync in [SyncPolicy::Never, SyncPolicy::Every(Duration::from_secs(3600))] {
        let disk = SimDisk::new();
        let options = WalOptions { sync, ..small_options() };
        let shared: Arc<dyn Disk> = Arc::new(disk.clone());
        let bench = try_open(&shared, &dir(), options).unwrap();
        bench.append(1, 0..1, 10);
        bench.vote("synced");
        bench.append(1, 1..2, 10);
        let after = stepper::recover_all(&disk.crash(Crash::LoseAll)).unwrap();
        assert_eq!(after.recovered.vote.as_deref(), Some(&b"synced"[..]));
        assert_eq!(after.recovered.last, Some(id(1, 0)), "{sync:?}");
        drop(bench);
        let closed = stepper::recover_all(&disk.crash(Crash::LoseAll)).unwrap();
        assert_eq!(closed.recovered.last, Some(id(1, 1)), "{sync:?}");
    }
}

/// An entry that is not lasting.
struct Passing(Bytes);

impl Payload for Passing {
    fn encode(&self, out: &mut Vec<u8>) {
        self.0.encode(out);
    }

    fn is_lasting(&self) -> bool {
        false
    }
}

#[test]
fn an_entry_that_may_be_lost_is_acknowledged_before_its_sync_and_synced_with_the_next() {
    let disk = SimDisk::new();
    // The clock stands still, so that entries are never synced because of their age.
    let options = WalOptions { now: Arc::new(|| Duration::ZERO), ..small_options() };
    let shared: Arc<dyn Disk> = Arc::new(disk.clone());
    let bench = try_open(&shared, &dir(), options).unwrap();
    let append = |index: u64, payload: Arc<dyn Payload>| {
        let (done, told) = waiter();
        bench.wal.append(vec![(id(1, index), payload)], done);
        told.recv().expect("it is acknowledged");
        open(&disk.crash(Crash::LoseAll)).recovered.last.map(|last| last.index)
    };
    let passing = |index| Arc::new(Passing(payload(1, index, 100)));
    assert_eq!(append(0, Arc::new(payload(1, 0, 100))), Some(0));
    assert_eq!(append(1, passing(1)), Some(0));
    assert_eq!(append(2, Arc::new(payload(1, 2, 100))), Some(2));
    assert_eq!(append(3, passing(3)), Some(2));
    let (done, told) = waiter();
    bench.wal.sync(done);
    told.recv().expect("it is synced");
    assert_eq!(open(&disk.crash(Crash::LoseAll)).recovered.last, Some(id(1, 3)));
}

#[test]
fn the_log_of_another_member_is_refused() {
    let disk = SimDisk::new();
    drop(open(&disk));
    let owner = Owner { member: 2, ..OWNER };
    let options = WalOptions { owner, ..small_options() };
    let refused = try_open(&(Arc::new(disk) as Arc<dyn Disk>), &dir(), options);
    assert!(matches!(refused, Err(StorageError { fault: Fault::Foreign { .. }, .. })));
}

#[test]
fn a_segment_under_a_name_that_is_not_its_own_is_no_part_of_the_log() {
    let disk = SimDisk::new();
    let bench = open(&disk);
    bench.append(1, 0..40, 100);
    drop(bench);
    let bytes = disk.bytes(&dir().join("log-1")).unwrap();
    disk.create(&dir().join("log-77")).unwrap();
    disk.edit(&dir().join("log-77"), |stray| *stray = bytes);
    let again = open(&disk);
    assert_eq!(again.recovered.last, Some(id(1, 39)));
    assert_eq!(again.terms(0, 100).len(), 40);
    assert_eq!(again.wal.state().current_segment, 78);
    assert!(disk.bytes(&dir().join("log-77")).is_none());
}
