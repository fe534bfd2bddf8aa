//! Tests of the log on a full disk, where it waits and does not fail.

use super::overlap::until;
use super::stepper::{Change, Stepper, check, recover_all, remove_spares, script};
use super::*;
use crate::error::{Fault, StorageError};
use beanpole_testing::sim::Crash;

fn full_disk() -> (SimDisk, Bench) {
    let disk = SimDisk::new();
    let bench = open(&disk);
    bench.append(1, 0..5, 100);
    disk.set_capacity(Some(disk.used_bytes()));
    (disk, bench)
}

/// Appends entries one by one until one has to wait. Returns its index, and a receiver that waits
/// for it.
fn fill(bench: &Bench, from: u64) -> (u64, mpsc::Receiver<()>) {
    for index in from.. {
        let (done, wait) = waiter();
        bench.append_later(1, index..index + 1, 100, done);
        loop {
            match wait.recv_timeout(Duration::from_millis(20)) {
                Ok(()) => break,
                Err(_) if bench.wal.state().stalled => return (index, wait),
                Err(_) => {}
            }
        }
    }
    unreachable!("the disk is full at some point")
}

#[test]
fn an_append_waits_on_a_full_disk_and_goes_on_when_there_is_room() {
    let (disk, bench) = full_disk();
    let (index, wait) = fill(&bench, 5);
    assert!(bench.wal.state().full);
    let (done, vote) = waiter();
    bench.wal.save_vote(Bytes::from_static(b"later"), done);
    assert_eq!(bench.terms(0, 1000).len() as u64, index);
    disk.set_capacity(None);
    wait.recv().unwrap();
    vote.recv().unwrap();
    bench.append(1, index + 1..index + 40, 100);
    let state = bench.wal.state();
    assert!(!state.stalled && bench.failed.lock().is_none(), "{state:?}");
    drop(bench);
    let again = open(&disk);
    assert_eq!(again.recovered.last, Some(id(1, index + 39)));
    assert_eq!(again.recovered.vote.as_deref(), Some(&b"later"[..]));
}

#[test]
fn an_append_that_has_waited_for_room_is_synced_before_it_is_acknowledged() {
    let (disk, bench) = full_disk();
    let (index, wait) = fill(&bench, 5);
    disk.set_capacity(None);
    wait.recv().unwrap();
    let crashed = disk.crash(Crash::LoseAll);
    assert_eq!(open(&crashed).recovered.last, Some(id(1, index)));
}

#[test]
fn a_purge_makes_room_on_a_full_disk_even_behind_a_waiting_append() {
    let (_disk, bench) = full_disk();
    let (index, wait) = fill(&bench, 5);
    bench.wal.purge(id(1, index - 2));
    wait.recv().unwrap();
    assert_eq!(bench.terms(index - 1, 1000).len(), 2);
}

const KEPT_BYTES: u64 = 20_000;

/// A log whose disk has `free` bytes left, and which leaves [`KEPT_BYTES`] for checkpoints.
fn log_that_leaves_space(disk: &SimDisk, free: u64) -> Bench {
    let options = WalOptions { keep_free_bytes: Arc::new(KEPT_BYTES.into()), ..small_options() };
    let bench = try_open(&(Arc::new(disk.clone()) as Arc<dyn Disk>), &dir(), options).unwrap();
    until(|| disk.bytes(&dir().join("reserve")).is_some());
    disk.set_capacity(Some(disk.used_bytes() + free));
    bench
}

/// A reserve of [`KEPT_BYTES`].
fn checkpoint_reserve(disk: &SimDisk) -> Arc<Reserve> {
    let path = Path::new("/reserve");
    disk.create(path).unwrap().write_all_at(&[0; KEPT_BYTES as usize], 0).unwrap();
    let reserve = Arc::new(Reserve::new(Arc::new(disk.clone()), path.into()));
    reserve.load().unwrap();
    reserve
}

#[test]
fn the_log_does_not_take_the_space_of_checkpoints_through_its_reserve() {
    let disk = SimDisk::new();
    let bench = log_that_leaves_space(&disk, KEPT_BYTES);
    let used = disk.used_bytes();
    fill(&bench, 0);
    assert_eq!(disk.used_bytes(), used);
}

#[test]
fn the_reserve_of_checkpoints_counts_only_until_it_is_released() {
    for is_released in [false, true] {
        let disk = SimDisk::new();
        let reserve = checkpoint_reserve(&disk);
        let bench = log_that_leaves_space(&disk, 10_000);
        bench.wal.count_checkpoint_reserve(&reserve);
        if is_released {
            reserve.release().unwrap();
        }
        fill(&bench, 0);
        let free = disk.free_bytes(&dir()).unwrap();
        let expected = if is_released { KEPT_BYTES - 4096..KEPT_BYTES + 4096 } else { 0..4096 };
        assert!(expected.contains(&free), "released: {is_released}, free: {free}");
    }
}

#[test]
fn a_log_that_may_borrow_takes_one_short_segment() {
    let disk = SimDisk::new();
    let bench = log_that_leaves_space(&disk, KEPT_BYTES);
    let (index, wait) = fill(&bench, 0);
    let used = disk.used_bytes();
    bench.wal.set_may_borrow(true);
    wait.recv().unwrap();
    fill(&bench, index + 1);
    assert_eq!(disk.used_bytes(), used + small_options().segment_bytes_first);
}

#[test]
fn a_log_borrows_a_shorter_segment_or_the_reserve_if_nothing_else_fits() {
    for (free, is_reserve_kept) in [(600, true), (0, false)] {
        let disk = SimDisk::new();
        let reserve = checkpoint_reserve(&disk);
        let bench = log_that_leaves_space(&disk, free);
        bench.wal.count_checkpoint_reserve(&reserve);
        let (_, wait) = fill(&bench, 0);
        bench.wal.set_may_borrow(true);
        wait.recv().unwrap();
        assert_eq!(reserve.held_bytes() > 0, is_reserve_kept);
    }
}

#[test]
fn a_start_on_a_nearly_full_disk_returns_the_space_of_its_copy() {
    let disk = SimDisk::new();
    let bench = log_that_leaves_space(&disk, KEPT_BYTES);
    bench.append(1, 0..2, 100);
    drop(bench);
    let used = disk.used_bytes();
    let options = WalOptions { keep_free_bytes: Arc::new(KEPT_BYTES.into()), ..small_options() };
    let _bench = try_open(&(Arc::new(disk.clone()) as Arc<dyn Disk>), &dir(), options).unwrap();
    until(|| disk.used_bytes() <= used);
}

#[test]
fn a_log_on_a_full_disk_can_be_closed_and_opened() {
    let (disk, bench) = full_disk();
    let (index, wait) = fill(&bench, 5);
    drop(bench);
    assert!(wait.recv().is_err(), "what waits for room is not acknowledged");
    let again = open(&disk);
    assert_eq!(again.recovered.last, Some(id(1, index - 1)));
    again.wal.purge(id(1, index - 1));
    again.append(1, index..index + 3, 100);
}

/// On a file system with copy-on-write, such as btrfs and ZFS.
#[test]
fn a_log_that_finds_no_room_inside_a_segment_waits_and_does_not_fail() {
    let disk = SimDisk::new();
    disk.copy_on_write();
    let bench = open(&disk);
    bench.append(1, 0..5, 100);
    disk.set_capacity(Some(0));
    let (index, wait) = fill(&bench, 5);
    assert_eq!((index, bench.wal.state().full), (5, true));
    disk.set_capacity(None);
    wait.recv().unwrap();
    bench.append(1, 6..40, 100);
    let state = bench.wal.state();
    assert!(!state.stalled && bench.failed.lock().is_none(), "{state:?}");

    disk.set_capacity(Some(0));
    let (_, wait) = fill(&bench, 40);
    let Bench { wal, failed, .. } = bench;
    drop(wal);
    assert!(wait.recv().is_err(), "what waits for room is not acknowledged");
    assert!(failed.lock().is_none(), "to end without room is no failure");
    let full: Arc<dyn Disk> = Arc::new(disk.clone());
    assert!(matches!(
        try_open(&full, &dir(), small_options()),
        Err(StorageError { fault: Fault::NoRoom { .. }, .. })
    ));
    disk.set_capacity(None);
    assert_eq!(open(&disk).recovered.last, Some(id(1, 39)));
}

/// The reserve is useless as a segment there, but removing it frees space.
#[test]
fn a_log_whose_segments_are_copied_goes_on_with_the_room_of_the_reserve() {
    let disk = SimDisk::new();
    disk.copy_on_write();
    let bench = open(&disk);
    bench.append(1, 0..5, 100);
    let reserve = dir().join("reserve");
    while disk.bytes(&reserve).is_none() {
        std::thread::yield_now();
    }
    disk.set_capacity(Some(disk.used_bytes()));
    bench.append(1, 5..8, 100);
    assert!(disk.bytes(&reserve).is_none() && bench.failed.lock().is_none());
    drop(bench);
    assert_eq!(open(&disk).recovered.last, Some(id(1, 7)));
}

/// The reserve and the spares cannot take a copy of the last segment there, but removing them frees space.
#[test]
fn a_log_whose_segments_are_copied_opens_on_a_full_disk_whenever_the_power_fails() {
    let disk = SimDisk::new();
    let bench = open(&disk);
    bench.append(1, 0..30, 100);
    while disk.bytes(&dir().join("reserve")).is_none() {
        std::thread::yield_now();
    }
    drop(bench);
    let full = || {
        let full = disk.kill();
        full.copy_on_write();
        full.set_capacity(Some(full.used_bytes()));
        full
    };
    for power in 0.. {
        let dying = full();
        dying.power_off_after(power);
        let lasted = recover_all(&dying).is_ok();
        for crash in [Crash::LoseAll, Crash::KeepAll, Crash::Random { seed: power }] {
            assert_eq!(recover_all(&dying.crash(crash)).unwrap().entries.len(), 30, "{power}");
        }
        if lasted {
            break;
        }
        assert!(power < 100, "it never opens");
    }
    open(&full()).append(1, 30..31, 100);
}

/// There is no reserve either, so the last segment is written again in place.
#[test]
fn nothing_acknowledged_is_lost_when_the_power_fails_at_a_start_on_a_full_disk() {
    let changes = script(11, 60);
    for power in (25..).step_by(7) {
        let disk = SimDisk::new();
        disk.power_off_after(power);
        let acknowledged = match Stepper::new(&disk, small_options()) {
            Ok(mut stepper) => stepper.run(&changes, 11),
            Err(_) => 0,
        };
        if acknowledged == changes.len() {
            return;
        }
        let survivor = disk.crash(Crash::Random { seed: power });
        let before = recover_all(&survivor.kill()).unwrap();
        check(&changes, acknowledged, &before).unwrap();
        // There is nothing to recycle, and no free space.
        remove_spares(&survivor);
        for second_power in 0.. {
            let dying = survivor.kill();
            dying.set_capacity(Some(dying.used_bytes()));
            dying.power_off_after(second_power);
            let lasted = recover_all(&dying).is_ok();
            for crash in [Crash::LoseAll, Crash::KeepAll, Crash::Random { seed: second_power }] {
                let outcome = recover_all(&dying.crash(crash)).unwrap();
                let what = ("power", power, second_power, crash);
                check(&changes, acknowledged, &outcome)
                    .unwrap_or_else(|why| panic!("{what:?}: {why}"));
            }
            if lasted {
                break;
            }
        }
    }
}

/// There are valid records after the torn one. New records must not make them valid again.
#[test]
fn a_torn_tail_is_wiped_out_before_it_is_written_over() {
    let disk = SimDisk::new();
    let options = WalOptions { segment_bytes_first: 4096, ..small_options() };
    let entry = |term, index| Change::Entry(id(term, index), 200);
    let mut stepper = Stepper::new(&disk, options.clone()).unwrap();
    stepper.group(&[entry(1, 0)]).unwrap();
    // The next group is written, but not synced.
    disk.power_off_after(1);
    stepper.group(&[entry(1, 1), entry(1, 2), entry(1, 3)]).unwrap_err();
    let torn = disk.kill();
    let second_record = 128 + 72 + 200;
    torn.edit(&dir().join("log-1"), |bytes| bytes[second_record + 100] ^= 1);
    torn.set_capacity(Some(torn.used_bytes()));
    let mut stepper = Stepper::new(&torn, options).unwrap();
    stepper.group(&[entry(2, 1)]).unwrap();
    let outcome = recover_all(&torn.crash(Crash::LoseAll)).unwrap();
    assert_eq!(outcome.recovered.last, Some(id(2, 1)));
    assert_eq!(outcome.entries, [(0, (1, 200)), (1, (2, 200))].into());
}
