//! Golden tests: the files of a log are those that releases wrote.

use super::super::hard::{Hard, Manifest};
use super::super::record::{Frame, HEADER_BYTES, Header, Kind, record_bytes};
use super::super::segment::{self, Head};
use super::*;
use crate::error::StorageError;
use beanpole_system::disk::replace_file;
use beanpole_testing::golden;

/// The offset of the first record in a segment.
const FIRST_RECORD_AT: u64 = segment::HEAD_BYTES as u64;
const RECORDS: &str = "crates/store/wal/src/golden/log_records.txt";
/// This record is still read, but its sum is no longer written.
const SUMMED_IN_FORMAT_7: &str = "entry with a sum";
const SEGMENT: u64 = 4;
const SEGMENT_BYTES: usize = 1024;

pub(super) fn head() -> Head {
    Head {
        owner: OWNER,
        number: SEGMENT,
        bytes: SEGMENT_BYTES as u64,
        previous: 0,
        replaces: 0,
        first_sequence: 1000,
        chain: 5,
        last: None,
        is_filled: false,
        has_sum: false,
    }
}

pub(super) fn header(kind: Kind, length: usize) -> Header {
    Header {
        kind,
        length: length.try_into().unwrap(),
        segment: SEGMENT,
        sequence: 1000,
        synced_upto: 998,
        chain: 5,
        has_sum: false,
        id: EntryId { term: 7, member: 2, index: 9 },
    }
}

pub(super) fn record(header: &Header, payload: &[u8], offset: u64) -> (Vec<u8>, u32) {
    let mut record = vec![0; record_bytes(payload.len())];
    record[HEADER_BYTES..HEADER_BYTES + payload.len()].copy_from_slice(payload);
    let crc = Frame::new(OWNER, SEGMENT).finish(&mut record, header, offset);
    (record, crc)
}

#[test]
fn heads_of_segments_are_those_that_releases_wrote() {
    let last = Some(EntryId { term: 2, member: 3, index: 77 });
    let copy = Head { previous: 3, replaces: 2, last, is_filled: true, ..head() };
    golden::check(
        "crates/store/wal/src/golden/segment_head.txt",
        &[
            ("first segment", head()),
            ("copy of a later one", copy),
            ("with a sum", Head { has_sum: true, ..copy }),
        ],
        |head| head.encode().to_vec(),
        |bytes| {
            let head = Head::decode(bytes.try_into().expect("a whole head"), Path::new("log-4"));
            head.map(|head| head.expect("it is a head"))
        },
    );
}

#[test]
fn records_are_those_that_releases_wrote() {
    let kinds = golden::one_of_each!(Kind {
        "entry": Kind::Entry => Kind::Entry,
        "vote": Kind::Vote => Kind::Vote,
        "truncate": Kind::Truncate => Kind::Truncate,
        "clear": Kind::Clear => Kind::Clear,
        "purge": Kind::Purge => Kind::Purge,
        "note": Kind::Note => Kind::Note,
        "mark": Kind::Mark => Kind::Mark,
        "seal": Kind::Seal => Kind::Seal,
        "padding": Kind::Padding => Kind::Padding,
    });
    let summed =
        ("entry with a sum of all its bytes", Header { has_sum: true, ..header(Kind::Entry, 21) });
    let records = kinds.into_iter().map(|(name, kind)| (name, header(kind, 5)));
    let records: Vec<_> = records.chain([summed]).collect();
    let mut pinned = golden::load(RECORDS);
    pinned.remove(SUMMED_IN_FORMAT_7);
    golden::check_against(
        &pinned,
        RECORDS,
        &records,
        |header| {
            record(header, &b"hello, and a bit more"[..header.length as usize], FIRST_RECORD_AT).0
        },
        |bytes| {
            let found = Frame::new(OWNER, SEGMENT).check(bytes, FIRST_RECORD_AT);
            found.map(|(header, _)| header)
        },
    );
}

#[test]
fn a_record_with_the_sum_of_format_7_is_read_but_not_corrected() {
    let frame = Frame::new(OWNER, SEGMENT);
    let mut pinned = golden::load(RECORDS);
    let record = pinned.get_mut(SUMMED_IN_FORMAT_7).unwrap();
    let expected = Header { has_sum: true, ..header(Kind::Entry, 21) };
    assert_eq!(frame.check(record, FIRST_RECORD_AT).unwrap().0, expected);
    record[HEADER_BYTES] ^= 1;
    assert!(!frame.correct(record, 21, FIRST_RECORD_AT));
}

#[test]
fn the_file_hard_is_what_releases_wrote() {
    let purged = Some(EntryId { term: 2, member: 3, index: 77 });
    let states = [
        ("of a new log", Manifest::default()),
        (
            "of a log that was purged",
            Manifest { first: 3, active: 5, durable_sequence: 900, purged },
        ),
    ];
    golden::check(
        "crates/store/wal/src/golden/hard.txt",
        &states,
        |state| {
            let disk = SimDisk::new();
            disk.create_dir(&dir()).unwrap();
            let mut hard = Hard::create(&disk, &dir(), OWNER).unwrap();
            if *state != Manifest::default() {
                hard.write(*state).unwrap();
            }
            disk.bytes(&dir().join("hard")).unwrap()
        },
        |bytes| {
            let disk = SimDisk::new();
            disk.create_dir(&dir()).unwrap();
            replace_file(&disk, &dir(), "hard", bytes).unwrap();
            Hard::open(&disk, &dir(), OWNER).map(|hard| hard.state())
        },
    );
}

/// A segment with an entry for each payload, followed by half a record.
fn torn_segment(payloads: &Vec<Vec<u8>>) -> Vec<u8> {
    let mut segment = head().encode().to_vec();
    let mut chain = head().chain;
    for (number, payload) in (0..).zip(payloads) {
        let id = EntryId { term: 1, member: 1, index: number };
        let sequence = head().first_sequence + number;
        let header = Header { sequence, chain, id, ..header(Kind::Entry, payload.len()) };
        let (record, crc) = record(&header, payload, segment.len() as u64);
        segment.extend_from_slice(&record);
        chain = crc;
    }
    let sequence = head().first_sequence + payloads.len() as u64;
    let torn = Header { sequence, chain, ..header(Kind::Vote, 100) };
    let (torn, _) = record(&torn, &[7; 100], segment.len() as u64);
    segment.extend_from_slice(&torn[..HEADER_BYTES + 8]);
    segment.resize(SEGMENT_BYTES, 0);
    segment
}

#[test]
fn a_log_with_a_torn_end_is_read_as_releases_wrote_it() {
    let payloads = vec![b"first".to_vec(), b"second, a bit longer".to_vec()];
    golden::check(
        "crates/store/wal/src/golden/log.txt",
        &[("two entries and half a vote", payloads)],
        torn_segment,
        |bytes| {
            let disk = SimDisk::new();
            disk.create_dir(&dir()).unwrap();
            let mut hard = Hard::create(&disk, &dir(), OWNER).unwrap();
            let durable_sequence = head().first_sequence;
            hard.write(Manifest {
                first: SEGMENT,
                active: SEGMENT,
                durable_sequence,
                purged: None,
            })
            .unwrap();
            drop(hard);
            replace_file(&disk, &dir(), &segment::name(SEGMENT), bytes).unwrap();
            let bench = open(&disk);
            assert!(bench.recovered.torn_bytes > 0, "{:?}", bench.recovered);
            let entries = bench.wal.read(0, 9, SEGMENT_BYTES)?;
            Ok::<_, StorageError>(entries.iter().map(|(_, bytes)| bytes.to_vec()).collect())
        },
    );
}
