//! Tests of the log on a full disk, where it waits and does not fail.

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

/// A log that owns its spares, on a disk that is then filled.
fn owning(disk: &SimDisk) -> Bench {
    let bench = open(disk);
    let owned = bench.wal.files().own(LogNeeds::default()).unwrap();
    assert_eq!(owned, OwnedLog { file_bytes: 1024, is_refused: false, is_cramped: false });
    disk.set_capacity(Some(0));
    bench
}

/// A capacity of zero stands for another program that takes all that is given back.
#[test]
fn a_log_goes_on_in_its_own_files_through_purges_and_restarts() {
    let mut disk = SimDisk::new();
    let mut bench = owning(&disk);
    let (used, mut next) = (disk.used_bytes(), 0);
    for round in 0..20 {
        let (index, wait) = fill(&bench, next);
        assert!(index >= next + 3, "round {round} has written {} entries", index - next);
        let frugal = LogNeeds { is_frugal: round % 2 == 0, ..LogNeeds::default() };
        assert!(bench.wal.files().own(frugal).unwrap().is_cramped);
        bench.wal.purge(id(1, index - 1));
        wait.recv().unwrap();
        next = index + 1;
        if round % 3 == 0 {
            disk = disk.kill();
            disk.set_capacity(Some(0));
            bench = open(&disk);
        }
        assert_eq!(disk.used_bytes(), used, "round {round}");
    }
}

#[test]
fn the_rest_of_the_last_file_is_kept_for_a_start() {
    let disk = SimDisk::new();
    let bench = owning(&disk);
    bench.wal.set_may_use_rest(false);
    bench.append(1, 0..11, 100);
    bench.wal.files().own(LogNeeds::default()).unwrap();
    let (index, _) = fill(&bench, 11);
    let killed = disk.kill();
    killed.set_capacity(Some(0));
    open(&killed).append(2, index..index + 1, 100);
}

#[test]
fn a_log_owns_files_for_long_entries_until_it_gives_them_back() {
    let disk = SimDisk::new();
    let bench = open(&disk);
    let long = LogNeeds { file_bytes: 10_240, ..LogNeeds::default() };
    assert_eq!(bench.wal.files().own(long).unwrap().file_bytes, 10_240);
    disk.set_capacity(Some(0));
    bench.append(1, 0..2, 9000);
    disk.set_capacity(None);
    bench.wal.files().own(LogNeeds { is_frugal: true, ..LogNeeds::default() }).unwrap();
    bench.append(1, 2..3, 100);
    bench.wal.purge(id(1, 1));
    bench.append(1, 3..4, 100);
    // Segments are recycled after the group with the purge is acknowledged, and before the next one is.
    bench.append(1, 4..5, 10);
    bench.wal.files().own(LogNeeds { is_frugal: true, ..LogNeeds::default() }).unwrap();
    let state = bench.wal.state();
    assert!(state.segment_bytes + state.spare_bytes <= 4 * 1024, "{state:?}");
}

#[test]
fn the_reserve_of_an_older_release_becomes_a_spare() {
    let disk = SimDisk::new();
    drop(open(&disk));
    disk.create(&dir().join("reserve")).unwrap().allocate(1024).unwrap();
    disk.set_capacity(Some(0));
    open(&disk).append(1, 0..8, 100);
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
    assert_eq!(index, 5);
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

/// A spare is useless as a segment there, but removing it frees space.
#[test]
fn a_log_whose_segments_are_copied_goes_on_with_the_room_of_a_spare() {
    let disk = SimDisk::new();
    disk.copy_on_write();
    let bench = open(&disk);
    bench.append(1, 0..5, 100);
    bench.wal.files().own(LogNeeds::default()).unwrap();
    disk.set_capacity(Some(disk.used_bytes()));
    bench.append(1, 5..8, 100);
    assert!(bench.failed.lock().is_none());
    drop(bench);
    assert_eq!(open(&disk).recovered.last, Some(id(1, 7)));
}

/// The spares cannot take a copy of the last segment there, but removing them frees space.
#[test]
fn a_log_whose_segments_are_copied_opens_on_a_full_disk_whenever_the_power_fails() {
    let disk = SimDisk::new();
    let bench = open(&disk);
    bench.append(1, 0..30, 100);
    bench.wal.files().own(LogNeeds::default()).unwrap();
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

/// There is no spare either, so the last segment is written again in place.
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
