//! Tests of checkpoints through their public interface, on simulated and real disks.

use std::path::Path;
use std::sync::{Arc, mpsc};

use bytes::Bytes;

use super::*;
use crate::background::{Background, BackgroundOptions};
use crate::error::{Fault, StorageError};
use beanpole_system::disk::{Disk, RealDisk};
use beanpole_testing::sim::{Crash, SimDisk};
use beanpole_testing::test_now;

mod golden;

const CLUSTER: u128 = 0xC1;

struct Bench {
    checkpoints: Checkpoints,
    room: mpsc::Receiver<()>,
    on_room: OnRoom,
    _background: Background,
}

fn bench(disk: Arc<dyn Disk>, dir: &Path) -> Bench {
    let background = Background::start(BackgroundOptions {
        rate_bytes_per_second: u64::MAX,
        ..BackgroundOptions::new(test_now())
    })
    .unwrap();
    let checkpoints = Checkpoints::open(disk, dir, background.handle()).unwrap();
    let (told, room) = mpsc::sync_channel(1);
    let on_room: OnRoom = Arc::new(move || {
        let _ = told.try_send(());
    });
    Bench { checkpoints, room, on_room, _background: background }
}

fn sim_bench(disk: &SimDisk) -> Bench {
    bench(Arc::new(disk.clone()), Path::new("/data/checkpoints"))
}

fn record(number: u64, bytes: usize) -> Vec<u8> {
    let mut record = number.to_le_bytes().to_vec();
    record.resize(bytes.max(8), number as u8);
    record
}

impl Bench {
    fn make(&self, index: u64, records: &[Vec<u8>]) -> Result<CheckpointInfo, StorageError> {
        self.make_in(None, index, records)
    }

    fn make_in(
        &self,
        spare: Option<u64>,
        index: u64,
        records: &[Vec<u8>],
    ) -> Result<CheckpointInfo, StorageError> {
        let meta = Bytes::from(format!("meta of {index}"));
        let head = CheckpointHead { cluster: CLUSTER, applied_index: index, meta };
        let mut writer = self.checkpoints.begin_in(head, self.on_room.clone(), spare);
        for record in records {
            while writer.try_push(record).is_err() {
                self.room.recv().unwrap();
            }
        }
        let (told, finished) = mpsc::channel();
        writer.finish(Box::new(move |result| told.send(result).unwrap()));
        finished.recv().unwrap()
    }

    fn records(&self, index: u64) -> Result<Vec<Vec<u8>>, StorageError> {
        let mut reader = self.checkpoints.read(CLUSTER, index)?;
        let mut records = Vec::new();
        while let Some(record) = reader.next_record()? {
            records.push(record.to_vec());
        }
        Ok(records)
    }
}

#[test]
fn records_of_all_lengths_are_read_back_from_real_files() {
    let temp = tempfile::tempdir().unwrap();
    let bench = bench(Arc::new(RealDisk), &temp.path().join("checkpoints"));
    let lengths = [8, 100, 70_000, 3_000_000, 8, 65_000, 5_000];
    let records: Vec<_> =
        (0..700).map(|number| record(number, lengths[number as usize % 7])).take(60).collect();
    let info = bench.make(42, &records).unwrap();
    assert_eq!((info.records, &info.head.meta[..]), (60, &b"meta of 42"[..]));
    assert_eq!(bench.records(42).unwrap(), records);
    let choice = bench.checkpoints.newest_valid(CLUSTER).unwrap().unwrap();
    assert_eq!((choice.chosen, choice.damaged.len()), (info, 0));
}

#[test]
fn a_checkpoint_of_nothing_is_one() {
    let bench = sim_bench(&SimDisk::new());
    assert!(bench.checkpoints.newest_valid(CLUSTER).unwrap().is_none());
    assert_eq!(bench.make(0, &[]).unwrap().records, 0);
    assert!(bench.records(0).unwrap().is_empty());
}

#[test]
fn the_newest_two_are_kept_and_the_older_one_serves_when_the_newest_is_damaged() {
    let disk = SimDisk::new();
    let bench = sim_bench(&disk);
    for index in [5, 9, 10] {
        bench.make(index, &[record(index, 100)]).unwrap();
    }
    assert_eq!(bench.checkpoints.list().unwrap(), [10, 9]);
    disk.edit(&bench.checkpoints.path(10), |bytes| bytes[100] ^= 4);
    let choice = bench.checkpoints.newest_valid(CLUSTER).unwrap().unwrap();
    assert_eq!((choice.chosen.head.applied_index, choice.damaged.len()), (9, 1));
    disk.edit(&bench.checkpoints.path(9), |bytes| bytes.truncate(50));
    let refused = bench.checkpoints.newest_valid(CLUSTER);
    assert!(matches!(refused, Err(StorageError { fault: Fault::Damaged { .. }, .. })));
    assert_eq!(bench.checkpoints.list().unwrap(), [10, 9]);
}

#[test]
#[ignore = "release: bits"]
fn none_of_100_000_damages_of_a_checkpoint_is_accepted() {
    use super::format::{FOOTER_BYTES, HEAD_BYTES};
    let disk = SimDisk::new();
    let bench = sim_bench(&disk);
    bench.make(7, &Vec::from_iter((0..20).map(|number| record(number, 40)))).unwrap();
    let path = bench.checkpoints.path(7);
    let whole = disk.bytes(&path).unwrap();
    let (block_at, footer_at) = (HEAD_BYTES + "meta of 7".len(), whole.len() - FOOTER_BYTES);
    let parts = [
        ("header", 0..block_at),
        ("block", block_at..footer_at),
        ("footer", footer_at..whole.len()),
    ];
    for (kind, part) in parts {
        let chosen =
            beanpole_testing::bit_damage::for_each(&whole, part, 100_000, |bytes, bits| {
                disk.edit(&path, |file| file.copy_from_slice(bytes));
                let verified =
                    bench.checkpoints.read(CLUSTER, 7).and_then(CheckpointReader::verify);
                assert!(verified.is_err(), "{kind}: bits {bits:?}");
            });
        println!("| checkpoint, {kind} | 100000 random | {chosen} chosen | all refused |");
    }
}

#[test]
fn no_flipped_bit_and_no_cut_is_accepted() {
    let disk = SimDisk::new();
    let bench = sim_bench(&disk);
    let records: Vec<_> = (0..20).map(|number| record(number, 40)).collect();
    bench.make(7, &records).unwrap();
    let path = bench.checkpoints.path(7);
    let whole = disk.bytes(&path).unwrap();
    let verify = || bench.checkpoints.read(CLUSTER, 7).and_then(CheckpointReader::verify);
    for bit in 0..whole.len() * 8 {
        disk.edit(&path, |bytes| bytes[bit / 8] ^= 1 << (bit % 8));
        assert!(verify().is_err(), "bit {bit}");
        disk.edit(&path, |bytes| bytes[bit / 8] ^= 1 << (bit % 8));
    }
    for length in 0..whole.len() {
        disk.edit(&path, |bytes| bytes.truncate(length));
        assert!(verify().is_err(), "cut at {length}");
        disk.edit(&path, |bytes| bytes.clone_from(&whole));
    }
    verify().unwrap();
}

#[test]
fn another_cluster_and_another_name_are_refused() {
    let disk = SimDisk::new();
    let bench = sim_bench(&disk);
    bench.make(7, &[]).unwrap();
    let foreign = bench.checkpoints.read(CLUSTER + 1, 7).map(|_| ());
    assert!(matches!(foreign, Err(StorageError { fault: Fault::Foreign { .. }, .. })));
    disk.rename(&bench.checkpoints.path(7), &bench.checkpoints.path(8)).unwrap();
    let renamed = bench.checkpoints.read(CLUSTER, 8).map(|_| ());
    assert!(matches!(renamed, Err(StorageError { fault: Fault::Damaged { offset: 0, .. }, .. })));
}

#[test]
fn a_crash_at_any_moment_leaves_the_older_checkpoint_or_the_new_one() {
    let before = SimDisk::new();
    sim_bench(&before).make(1, &[record(1, 2000)]).unwrap();
    let records = [record(2, 3000), record(3, 90_000)];
    for changes in 0..30 {
        let disk = before.kill();
        let bench = sim_bench(&disk);
        disk.power_off_after(changes);
        let made = bench.make(2, &records);
        for seed in 0..4 {
            let after = disk.crash(Crash::Random { seed });
            let bench = sim_bench(&after);
            let choice = bench.checkpoints.newest_valid(CLUSTER).unwrap().unwrap();
            let chosen = choice.chosen.head.applied_index;
            assert!(chosen == 2 || (made.is_err() && chosen == 1), "{changes} {seed}");
            assert!(choice.damaged.is_empty(), "{changes} {seed}");
            let unfinished = after.list(Path::new("/data/checkpoints")).unwrap();
            assert!(unfinished.iter().all(|name| !name.ends_with(".new")), "{unfinished:?}");
        }
    }
}

#[test]
fn one_that_is_given_up_leaves_nothing() {
    let disk = SimDisk::new();
    let bench = sim_bench(&disk);
    let head = CheckpointHead { cluster: CLUSTER, applied_index: 1, meta: Bytes::new() };
    let mut writer = bench.checkpoints.begin(head, bench.on_room.clone());
    for number in 0..50 {
        writer.try_push(&record(number, 40_000)).unwrap();
    }
    drop(writer);
    bench.make(2, &[]).unwrap();
    assert_eq!(disk.list(Path::new("/data/checkpoints")).unwrap(), ["checkpoint-2"]);
}

const SPARE_BYTES: u64 = 300_000;

/// Has two spares, and no free space.
fn full_bench(disk: &SimDisk) -> Bench {
    let bench = sim_bench(disk);
    bench.checkpoints.set_needed(SPARE_BYTES);
    let spares = bench.checkpoints.owned().unwrap().spares;
    for spare in (0..2).filter(|_| disk.used_bytes() < 2 * SPARE_BYTES) {
        bench.checkpoints.resize_spare(spare, spares[spare], SPARE_BYTES).unwrap();
    }
    disk.set_capacity(Some(disk.used_bytes()));
    bench
}

#[test]
fn growing_checkpoints_rotate_through_two_files_and_keep_their_space() {
    let disk = SimDisk::new();
    let bench = full_bench(&disk);
    assert!(bench.make(1, &[]).is_err_and(|error| error.is_full()));
    for index in 1..7 {
        let records = [record(index, 40_000 * index as usize)];
        bench.checkpoints.remove_before(index - 1).unwrap();
        let info = bench.make_in(Some(SPARE_BYTES), index, &records).unwrap();
        assert_eq!(bench.records(index).unwrap(), records);
        assert_eq!(
            bench.checkpoints.file(CLUSTER, index).unwrap().length().unwrap(),
            info.file_bytes
        );
        assert!(info.file_bytes < 41_000 * index && disk.used_bytes() == 2 * SPARE_BYTES);
    }
}

#[test]
fn a_spare_is_cut_to_its_content_for_older_formats() {
    let (plain, disk) = (SimDisk::new(), SimDisk::new());
    let (bench, records) = (full_bench(&disk), [record(1, 2000)]);
    bench.make_in(Some(0), 1, &records).unwrap();
    sim_bench(&plain).make(1, &records).unwrap();
    let path = bench.checkpoints.path(1);
    assert!(disk.bytes(&path) == plain.bytes(&path));
}

#[test]
fn a_copy_of_a_checkpoint_fails_once_its_file_is_reused() {
    for is_cut in [false, true] {
        let bench = full_bench(&SimDisk::new());
        for index in [1, 2] {
            bench.make_in(Some(SPARE_BYTES), index, &[record(index, 2000)]).unwrap();
        }
        let file = bench.checkpoints.file(CLUSTER, 1).unwrap();
        bench.checkpoints.remove_before(2).unwrap();
        file.read_exact_at(&mut [0; 100], 1000).unwrap();
        match is_cut {
            true => bench.checkpoints.resize_spare(0, SPARE_BYTES, 5000).unwrap(),
            false => drop(bench.make_in(Some(SPARE_BYTES), 3, &[]).unwrap()),
        }
        file.read_exact_at(&mut [0; 100], 1000).unwrap_err();
    }
}

#[test]
fn a_crash_at_any_moment_of_a_rotation_costs_neither_the_state_nor_the_space() {
    let before = SimDisk::new();
    for index in [1, 2] {
        full_bench(&before).make_in(Some(SPARE_BYTES), index, &[record(index, 2000)]).unwrap();
    }
    for changes in 0..20 {
        let disk = before.kill();
        let bench = full_bench(&disk);
        disk.power_off_after(changes);
        let made = bench
            .checkpoints
            .remove_before(2)
            .and_then(|()| bench.make_in(Some(SPARE_BYTES), 3, &[record(3, 90_000)]));
        assert!(made.is_ok() || changes < 19, "the last round completes");
        for seed in 0..4 {
            let after = disk.crash(Crash::Random { seed });
            let choice = sim_bench(&after).checkpoints.newest_valid(CLUSTER).unwrap().unwrap();
            let chosen = choice.chosen.head.applied_index;
            assert!(chosen == 3 || (made.is_err() && chosen == 2), "{changes} {seed}");
            assert!(
                choice.damaged.is_empty() && after.used_bytes() == 2 * SPARE_BYTES,
                "{changes} {seed}"
            );
        }
    }
}

#[test]
fn a_spare_makes_room_for_its_checkpoint_where_overwriting_needs_space() {
    let disk = SimDisk::new();
    disk.copy_on_write();
    let (bench, records) = (full_bench(&disk), [record(1, 200_000)]);
    bench.make_in(Some(SPARE_BYTES), 1, &records).unwrap();
    assert_eq!(bench.records(1).unwrap(), records);
}

#[test]
fn without_the_background_writer_nobody_waits() {
    let disk = SimDisk::new();
    let Bench { checkpoints, on_room, _background, .. } = sim_bench(&disk);
    drop(_background);
    let head = CheckpointHead { cluster: CLUSTER, applied_index: 1, meta: Bytes::new() };
    let mut writer = checkpoints.begin(head, on_room);
    for number in 0..300 {
        writer.try_push(&record(number, 40_000)).unwrap();
    }
    let (told, finished) = mpsc::channel();
    writer.finish(Box::new(move |result| told.send(result).unwrap()));
    assert!(matches!(finished.recv().unwrap(), Err(StorageError { fault: Fault::NoWriter, .. })));
}
