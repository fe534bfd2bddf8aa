//! Tests of damaged logs: damage is refused, unless it looks like an incomplete write.

use super::stepper::{Change, Outcome, Stepper, check, recover_all, script};
use super::*;
use crate::error::{Fault, StorageError};
use beanpole_testing::random::Random;
use beanpole_testing::sim::SECTOR_BYTES;

/// A log that was closed properly, so that it has proof that all records were synced.
fn closed(seed: u64, length: usize) -> (SimDisk, Vec<Change>, Outcome) {
    let disk = SimDisk::new();
    let changes = script(seed, length);
    {
        let bench = open(&disk);
        for change in &changes {
            let done: Done = Box::new(|| {});
            match change {
                Change::Entry(id, bytes) => {
                    bench.append_later(id.term, id.index..id.index + 1, *bytes, done);
                }
                Change::Vote(vote) => bench.wal.save_vote(vote.clone(), done),
                Change::Truncate(last) => bench.wal.truncate_after(*last),
                Change::Purge(upto) => bench.wal.purge(*upto),
            }
        }
    }
    let outcome = recover_all(&disk.kill()).unwrap();
    check(&changes, changes.len(), &outcome).unwrap();
    (disk, changes, outcome)
}

/// The segments and the file `hard`.
fn files(disk: &SimDisk) -> Vec<PathBuf> {
    let names = disk.list(&dir()).unwrap();
    let counts = |name: &String| name.starts_with("log-") || name == "hard";
    names.into_iter().filter(counts).map(|name| dir().join(name)).collect()
}

/// Whether a byte is between the slots of the file `hard`.
fn is_unused(path: &Path, at: usize) -> bool {
    path.ends_with("hard") && at % 4096 >= 128
}

/// Recovers a copy with one changed file. Returns true if it is refused; otherwise the contents
/// must be the same as without the change.
fn refused(
    disk: &SimDisk,
    path: &Path,
    whole: &Outcome,
    change: impl FnOnce(&mut Vec<u8>),
) -> bool {
    let damaged = disk.kill();
    assert!(damaged.edit(path, change));
    match recover_all(&damaged) {
        Ok(outcome) => {
            assert_eq!(outcome.entries, whole.entries, "{}", path.display());
            assert_eq!(outcome.recovered.vote, whole.recovered.vote, "{}", path.display());
            assert_eq!(outcome.recovered.last, whole.recovered.last, "{}", path.display());
            false
        }
        Err(StorageError { path, fault: Fault::Io { action, source }, .. }) => {
            panic!("damage is not an error of the system: {action} {}: {source}", path.display())
        }
        Err(_) => true,
    }
}

#[test]
fn a_synced_log_with_any_flipped_bit_is_recovered_whole() {
    let (disk, _, whole) = closed(3, 25);
    for path in files(&disk) {
        let length = disk.bytes(&path).unwrap().len();
        // About one bit of each byte is enough: the tests of the formats flip all of them.
        for bit in (0..length * 8).step_by(7).filter(|bit| !is_unused(&path, bit / 8)) {
            let flip = |bytes: &mut Vec<u8>| bytes[bit / 8] ^= 1 << (bit % 8);
            assert!(!refused(&disk, &path, &whole, flip), "{} bit {bit}", path.display());
        }
    }
}

#[test]
fn a_flipped_bit_in_a_long_record_is_corrected_if_the_format_allows_sums() {
    for allows_sums in [false, true] {
        let disk = SimDisk::new();
        let sums = if allows_sums { small_options().sums } else { Sums::default() };
        let options = WalOptions { sums, ..small_options() };
        let open = || try_open(&(Arc::new(disk.clone()) as _), &dir(), options.clone()).unwrap();
        let bench = open();
        (0..2).for_each(|index| bench.append(1, index..index + 1, 6000));
        drop(bench);
        // A start copies the last segment, which must keep the sums.
        drop(open());
        let whole = recover_all(&disk.kill()).unwrap();
        let is_long = |path: &PathBuf| disk.bytes(path).unwrap().get(3000) == Some(&b'x');
        let long: Vec<_> = files(&disk).into_iter().filter(is_long).collect();
        assert!(!long.is_empty());
        for path in long {
            assert_eq!(refused(&disk, &path, &whole, |bytes| bytes[3000] ^= 1), !allows_sums);
        }
    }
}

#[test]
fn no_two_flipped_bits_of_a_synced_log_change_what_is_recovered() {
    let (disk, _, whole) = closed(3, 25);
    let (mut flips, mut refusals) = (0, 0);
    for path in files(&disk) {
        let length = disk.bytes(&path).unwrap().len();
        for at in (0..length).filter(|at| !is_unused(&path, *at)) {
            flips += 1;
            refusals +=
                u32::from(refused(&disk, &path, &whole, |bytes| bytes[at] ^= 3 << (at % 7)));
        }
    }
    // The other flips were in unused bytes.
    assert!(refusals * 3 > flips, "{refusals} of {flips} were refused");
}

#[test]
fn no_cut_of_a_synced_log_is_taken_for_its_end() {
    let (disk, _, whole) = closed(4, 25);
    for path in files(&disk) {
        for length in (0..disk.bytes(&path).unwrap().len()).step_by(5) {
            refused(&disk, &path, &whole, |bytes| bytes.truncate(length));
        }
    }
}

#[test]
fn no_zeroed_doubled_or_swapped_sector_of_a_synced_log_goes_unnoticed() {
    let (disk, _, whole) = closed(5, 40);
    for path in files(&disk) {
        let sectors = disk.bytes(&path).unwrap().len() / SECTOR_BYTES;
        let at = |sector: usize| sector * SECTOR_BYTES..(sector + 1) * SECTOR_BYTES;
        for sector in 0..sectors {
            refused(&disk, &path, &whole, |bytes| bytes[at(sector)].fill(0));
            for other in 0..sectors {
                refused(&disk, &path, &whole, |bytes| {
                    bytes.copy_within(at(sector), other * SECTOR_BYTES)
                });
                refused(&disk, &path, &whole, |bytes| {
                    let saved = bytes[at(other)].to_vec();
                    bytes.copy_within(at(sector), other * SECTOR_BYTES);
                    bytes[at(sector)].copy_from_slice(&saved);
                });
            }
        }
    }
}

#[test]
fn a_missing_file_is_refused() {
    let (disk, _, whole) = closed(6, 60);
    let mut refusals = 0;
    for path in files(&disk) {
        let damaged = disk.kill();
        damaged.remove(&path).unwrap();
        match recover_all(&damaged) {
            Ok(outcome) => assert_eq!(outcome.entries, whole.entries, "{}", path.display()),
            Err(_) => refusals += 1,
        }
    }
    assert!(refusals > 2, "{refusals}");
}

/// Nothing was synced, so every cut is a torn tail, and the entries before it are recovered.
#[test]
fn an_unsynced_log_cut_at_any_byte_is_recovered_to_a_prefix() {
    let disk = SimDisk::new();
    let changes: Vec<_> = (0..12).map(|index| Change::Entry(id(1, index), 20)).collect();
    let options =
        WalOptions { sync: SyncPolicy::Never, segment_bytes_first: 4096, ..small_options() };
    let stopped = {
        let bench = try_open(&(Arc::new(disk.clone()) as Arc<dyn Disk>), &dir(), options).unwrap();
        for index in 0..12 {
            bench.append(1, index..index + 1, 20);
        }
        disk.kill()
    };
    let path = dir().join("log-1");
    let whole = stopped.bytes(&path).unwrap();
    let mut found = Vec::new();
    for length in 128..whole.len() {
        let cut = stopped.kill();
        // Before they were written, these bytes were zeros.
        cut.edit(&path, |bytes| bytes[length..].fill(0));
        let outcome = recover_all(&cut).unwrap();
        check(&changes, 0, &outcome).unwrap();
        found.push(outcome.entries.len());
    }
    assert!(found.is_sorted());
    assert_eq!((found.first(), found.last()), (Some(&0), Some(&12)));
    // The torn record is saved in a file.
    let cut = stopped.kill();
    cut.edit(&path, |bytes| bytes[128 + 180..].fill(0));
    let torn = recover_all(&cut).unwrap().recovered.torn_bytes;
    assert!(torn > 0);
    assert!(cut.bytes(&dir().join("torn-1")).is_some());
}

/// A log in one segment, with one entry of 20 bytes in each group, and no durable sequence.
fn without_durable_sequence(terms: &[u64]) -> SimDisk {
    let disk = SimDisk::new();
    let options = WalOptions { segment_bytes_first: 8192, ..small_options() };
    let mut stepper = Stepper::new(&disk, options).unwrap();
    for (index, term) in (0..).zip(terms) {
        stepper.group(&[Change::Entry(id(*term, index), 20)]).unwrap();
    }
    disk
}

/// The offset in the segment of an entry of [`without_durable_sequence`].
fn record_at(index: usize) -> usize {
    128 + index * (72 + 24)
}

#[test]
fn damage_is_told_from_a_torn_tail_by_what_survives_behind_it() {
    let disk = without_durable_sequence(&[1; 10]);
    let path = dir().join("log-1");
    for index in 0..9 {
        let damaged = disk.kill();
        damaged.edit(&path, |bytes| bytes[record_at(index) + 80] ^= 3);
        let refused = recover_all(&damaged);
        let refused = refused.expect_err("it had been synced").to_string();
        let why = format!(
            "record {} is unreadable, although all records up to 9 were fsynced",
            index + 1
        );
        assert!(refused.ends_with(&why), "{refused}");
    }
    // There is no proof yet that the last group was synced. Only here damage is taken for a torn
    // tail. A mark or the durable sequence soon provides the proof.
    disk.edit(&path, |bytes| bytes[record_at(9) + 80] ^= 1);
    let outcome = recover_all(&disk).unwrap();
    assert_eq!(outcome.recovered.last, Some(id(1, 8)));
    assert!(outcome.recovered.torn_bytes > 0);
}

#[test]
fn a_record_of_another_history_does_not_fit_into_the_chain() {
    let (disk, other) =
        (without_durable_sequence(&[1; 6]), without_durable_sequence(&[1, 1, 2, 2, 2, 2]));
    let path = dir().join("log-1");
    let foreign = other.bytes(&path).unwrap();
    let range = record_at(3)..record_at(6);
    disk.edit(&path, |bytes| bytes[range.clone()].copy_from_slice(&foreign[range]));
    let refused = recover_all(&disk);
    let refused = refused.expect_err("it does not follow").to_string();
    assert!(refused.contains("expected record 4,"), "{refused}");
}

#[test]
fn a_damaged_vote_is_never_taken_for_a_torn_one() {
    let disk = SimDisk::new();
    let bench = open(&disk);
    bench.vote("me in 1");
    let damaged = disk.kill();
    damaged.edit(&dir().join("log-1"), |bytes| bytes[128 + 75] ^= 3);
    let refused = recover_all(&damaged);
    assert!(
        matches!(refused, Err(StorageError { fault: Fault::Damaged { .. }, .. })),
        "{refused:?}"
    );
}

#[test]
fn an_unreadable_file_is_an_error_of_the_system_and_changes_nothing() {
    let (disk, _, _) = closed(7, 25);
    for path in files(&disk) {
        let failing = disk.kill();
        failing.fail_reads(&path);
        let before = failing.list(&dir()).unwrap();
        assert!(matches!(recover_all(&failing), Err(StorageError { fault: Fault::Io { .. }, .. })));
        assert_eq!(failing.list(&dir()).unwrap(), before);
    }
}

#[test]
fn a_refusal_changes_no_file() {
    let (disk, _, _) = closed(8, 40);
    let newest = files(&disk).into_iter().filter_map(|path| {
        let number = path.file_name()?.to_str()?.strip_prefix("log-")?.parse::<u64>().ok()?;
        Some((number, path))
    });
    let (_, path) = newest.max().unwrap();
    let damaged = disk.kill();
    damaged.edit(&path, |bytes| bytes[140] ^= 3);
    let before = damaged.changes();
    assert!(matches!(
        recover_all(&damaged),
        Err(StorageError { fault: Fault::Damaged { .. }, .. })
    ));
    // The one change is that the directory is created if it is missing.
    assert_eq!(damaged.changes(), before + 1);
}

#[test]
fn no_garbage_is_accepted_or_brings_recovery_down() {
    let (disk, _, whole) = closed(9, 40);
    let paths = files(&disk);
    for seed in 0..400 {
        let mut random = Random(seed);
        let path = &paths[random.below(paths.len() as u64) as usize];
        refused(&disk, path, &whole, |bytes| {
            let start = random.below(bytes.len() as u64) as usize;
            let length = (1 << random.below(13)).min(bytes.len() - start);
            for byte in &mut bytes[start..start + length] {
                *byte = random.below(256) as u8;
            }
        });
    }
}

/// The segments of an open log that fail their verification.
fn damaged_segments(disk: &SimDisk, segments: &Segments) -> Vec<u64> {
    let verify = |number| {
        segments.verify_manifest().ok()?;
        let path = dir().join(Segments::file_name(number));
        let file = disk.open(&path).ok()?;
        let mut check =
            SegmentCheck::new(file, &path, OWNER, number, segments.unwritten_from()).ok()?;
        while check.step(300).ok()? {}
        Some(())
    };
    segments.numbers().into_iter().filter(|number| verify(*number).is_none()).collect()
}

#[test]
fn an_open_log_finds_damage_in_any_segment_and_a_purge_ends_it() {
    let faults: [fn(&SimDisk, &Path); 4] = [
        |disk, path| assert!(disk.edit(path, |bytes| bytes[50] ^= 1)),
        |disk, path| assert!(disk.edit(path, |bytes| bytes[400] ^= 1)),
        |disk, path| assert!(disk.edit(path, |bytes| bytes.truncate(400))),
        |disk, path| disk.remove(path).unwrap(),
    ];
    for (fault, is_current) in faults.into_iter().flat_map(|it| [(it, false), (it, true)]) {
        let disk = SimDisk::new();
        let first = open(&disk);
        first.vote("kept");
        first.append(1, 0..45, 100);
        drop(first);
        let bench = open(&disk);
        let segments = bench.wal.segments();
        assert!(damaged_segments(&disk, &segments).is_empty());
        bench.append(1, 45..48, 300);
        assert!(damaged_segments(&disk, &segments).is_empty());

        let numbers = segments.numbers();
        let number = numbers[numbers.len() - if is_current { 1 } else { 2 }];
        fault(&disk, &dir().join(Segments::file_name(number)));
        assert_eq!(damaged_segments(&disk, &segments), [number]);
        segments.retire(number);
        bench.append(1, 48..49, 100);
        bench.wal.purge(id(1, 47));
        bench.append(1, 49..150, 100);
        bench.append(1, 150..151, 100);
        assert!(damaged_segments(&disk, &segments).is_empty());

        let next = open(&disk.kill());
        assert_eq!(next.recovered.vote.as_deref(), Some(&b"kept"[..]));
        assert_eq!(next.terms(48, 1000).len(), 103);
    }
}

#[test]
fn an_open_log_suspects_deleted_and_emptied_files_and_replaces_them() {
    let faults: [fn(&SimDisk, &Path); 2] = [
        |disk, path| assert!(disk.edit(path, Vec::clear)),
        |disk, path| disk.remove(path).unwrap(),
    ];
    for (fault, prefix) in faults.into_iter().flat_map(|it| [(it, "hard"), (it, "log-"), (it, "")])
    {
        let disk = SimDisk::new();
        let bench = open(&disk);
        bench.vote("kept");
        bench.append(1, 0..48, 100);
        let segments = bench.wal.segments();
        assert!(segments.suspects().is_empty());

        let is_hit = |name: &&String| name.starts_with(prefix);
        disk.list(&dir())
            .unwrap()
            .iter()
            .filter(is_hit)
            .for_each(|it| fault(&disk, &dir().join(it)));
        let newest = *segments.numbers().last().unwrap();
        assert!(segments.suspects().contains(&newest), "{prefix}");
        segments.retire(newest);
        bench.append(1, 48..49, 100);
        bench.wal.purge(id(1, 47));
        bench.append(1, 49..150, 100);
        bench.append(1, 150..151, 100);
        assert!(segments.suspects().is_empty() && damaged_segments(&disk, &segments).is_empty());

        let next = open(&disk.kill());
        assert_eq!(next.recovered.vote.as_deref(), Some(&b"kept"[..]));
        assert_eq!(next.terms(48, 1000).len(), 103);
    }
}
