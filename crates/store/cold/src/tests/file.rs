//! Tests of single run files: written, read and damaged.

use std::sync::atomic::AtomicU64;

use proptest::prelude::*;

use super::super::files::Files;
use super::super::format::{FOOTER_BYTES, Footer, Summary};
use super::super::pages::{self, Block, FRAME_BYTES, PageKind};
use super::super::reader::{Content, RunFile};
use super::super::sealed::{Sealed, SealedSource};
use super::super::writer::{Progress, RunWriter};
use super::*;
use beanpole_system::disk::Disk;
use beanpole_wal::error::{Fault, StorageError};

pub(super) const UID: RunUid = RunUid(0xAB);

pub(super) fn write(disk: &SimDisk, records: Vec<Record>) -> Result<Arc<RunFile>, StorageError> {
    write_with(disk, records, true)
}

pub(super) fn write_with(
    disk: &SimDisk,
    records: Vec<Record>,
    has_sums: bool,
) -> Result<Arc<RunFile>, StorageError> {
    disk.create_dir(Path::new(DIR)).unwrap();
    let background = background();
    let files = Arc::new(Files::new(&options(disk, &background).0));
    if has_sums {
        files.sums.allow();
    }
    let sealed = Arc::new(Sealed::new(UID, records));
    let mut writer = RunWriter::new(files, UID, SealedSource::new(sealed));
    loop {
        if let Progress::Done(run) = writer.step()? {
            return Ok(run);
        }
    }
}

pub(super) fn open(
    disk: &SimDisk,
    listed: (u64, u32),
    content: Content,
) -> Result<RunFile, StorageError> {
    let background = background();
    let files = Arc::new(Files::new(&options(disk, &background).0));
    RunFile::open(&files, UID, listed, content)
}

/// Reads all records in every possible way.
pub(super) fn read_all(run: &RunFile, places: &[Place]) -> Result<(), StorageError> {
    for (ordinal, place) in (0..).zip(places) {
        let stored = run.record(ordinal)?;
        assert_eq!((stored.place, &stored.facts), (*place, &facts_of(place.id)));
        assert_eq!(run.body(&stored.body)?, body_of(place.id));
        assert_eq!(run.place(ordinal)?, *place);
        assert_eq!(run.find(place.id)?, Some(ordinal));
        assert_eq!(run.partition(|before| before < place)?, ordinal);
        assert_eq!(run.partition(|before| before <= place)?, ordinal + 1);
    }
    Ok(())
}

pub(super) fn places(count: u64) -> Vec<Place> {
    let mut places: Vec<_> =
        (0..count).map(|id| place(id % 7, id * 7919 % 1000, 10 + id * 3)).collect();
    places.sort();
    places
}

#[test]
fn all_of_a_run_is_read_back_by_ordinal_place_and_id() {
    let disk = SimDisk::new();
    let places = places(20_000);
    let written = write(&disk, places.iter().copied().map(record).collect()).unwrap();
    assert_eq!(written.footer.records, 20_000);
    assert!(written.footer.index_pages > 1 && written.footer.id_pages > 50, "{:?}", written.footer);
    let listed = (written.footer.file_bytes, written.footer.crc());
    let run = open(&disk, listed, Content::All).unwrap();
    assert_eq!(run.footer, written.footer);
    assert_eq!(run.first(), Some(places[0]));
    assert_eq!(run.footer.last, places[19_999]);
    read_all(&run, &places).unwrap();
    assert_eq!([9, 11, 10 + 60_000].map(|id| run.find(id).unwrap()), [None; 3]);
    assert_eq!(disk.list(Path::new(DIR)).unwrap(), [format::name(UID)]);
}

#[test]
fn facts_of_every_length_are_read_back() {
    let lengths = 0..=FACTS_BYTES_MAX as u64;
    let places: Vec<_> = lengths.map(|length| place(1, length, LONG_FACTS_FROM + length)).collect();
    let run = write(&SimDisk::new(), places.iter().copied().map(record).collect()).unwrap();
    read_all(&run, &places).unwrap();
}

#[test]
fn ids_that_do_not_fit_in_memory_are_sorted_on_disk() {
    let disk = SimDisk::new();
    let count = 200_000;
    let places: Vec<_> = (0..count).map(|order| place(0, order, order * 77_777 % count)).collect();
    let bare = |place| Record { body: RecordBody::Given(Bytes::new()), ..record(place) };
    let run = write(&disk, places.iter().copied().map(bare).collect()).unwrap();
    for (ordinal, place) in (0..).zip(&places).step_by(997) {
        assert_eq!(run.find(place.id).unwrap(), Some(ordinal));
    }
    assert_eq!(disk.list(Path::new(DIR)).unwrap(), [format::name(UID)]);
}

#[test]
#[ignore = "release: long"]
fn no_two_flipped_bits_and_no_cut_go_unnoticed() {
    let disk = SimDisk::new();
    let places = places(30);
    let written = write(&disk, places.iter().copied().map(record).collect()).unwrap();
    let listed = (written.footer.file_bytes, written.footer.crc());
    let path = Path::new(DIR).join(format::name(UID));
    let whole = disk.bytes(&path).unwrap();
    let read = || open(&disk, listed, Content::All).and_then(|run| read_all(&run, &places));
    for at in 0..whole.len() {
        disk.edit(&path, |bytes| bytes[at] ^= 3 << (at % 7));
        let found = read();
        let Err(StorageError { path: file, fault: Fault::Damaged { .. }, .. }) = &found else {
            panic!("byte {at}: {found:?}")
        };
        assert_eq!(file, &path);
        disk.edit(&path, |bytes| bytes[at] ^= 3 << (at % 7));
    }
    for length in (0..whole.len()).step_by(61) {
        disk.edit(&path, |bytes| bytes.truncate(length));
        assert!(read().is_err(), "cut at {length}");
        disk.edit(&path, |bytes| bytes.clone_from(&whole));
    }
    read().unwrap();
    let verify =
        || open(&disk, listed, Content::Bodies).and_then(|run| run.verify(&AtomicU64::new(0)));
    verify().unwrap();
    for at in (0..whole.len()).step_by(17) {
        disk.edit(&path, |bytes| bytes[at] ^= 1);
        assert!(verify().is_err(), "byte {at}");
        disk.edit(&path, |bytes| bytes[at] ^= 1);
    }
    disk.remove(&path).unwrap();
    assert!(matches!(read(), Err(StorageError { fault: Fault::Missing, .. })));
}

#[test]
fn a_file_that_is_not_the_listed_one_is_refused() {
    let disk = SimDisk::new();
    let footer = write(&disk, places(3).into_iter().map(record).collect()).unwrap().footer;
    let refused = |listed| {
        matches!(
            open(&disk, listed, Content::Bodies),
            Err(StorageError { fault: Fault::Damaged { .. }, .. })
        )
    };
    assert!(refused((footer.file_bytes, footer.crc() ^ 1)));
    assert!(refused((footer.file_bytes + 1, footer.crc())));
    assert!(!refused((footer.file_bytes, footer.crc())));
}

#[test]
fn a_run_that_does_not_fit_leaves_nothing() {
    let disk = SimDisk::new();
    disk.set_capacity(Some(3 << 20));
    let many = (0..200_000).map(|id| record(place(0, id, id))).collect();
    let refused = write(&disk, many).err().expect("no room");
    assert!(refused.is_full(), "{refused}");
    assert_eq!(disk.used_bytes(), 0);
}

proptest! {
    /// A faulty writer may write a valid checksum over invalid contents.
    #[test]
    fn bytes_with_right_checksums_are_decoded_or_refused(
        count in 0_u32..6,
        payload in prop::collection::vec(prop_oneof![Just(0), Just(4), any::<u8>()], 0..300),
        numbers in prop::collection::vec(prop_oneof![0..400_u64, any::<u64>()], 12),
    ) {
        let at = (UID, 64);
        for kind in [PageKind::Records, PageKind::Index, PageKind::Ids] {
            let mut page = vec![0; FRAME_BYTES];
            page.extend_from_slice(&payload);
            let page = pages::seal_page(kind, at, page, (7, count as usize), true);
            prop_assert!(pages::open_page(kind, at, &page).is_some());
            prop_assert!(pages::open_page(kind, (UID, 65), &page).is_none());
            let _ = pages::decode_index_page(at, &page);
            let _ = pages::decode_id_page(at, &page);
            if let Some(block) = Block::decode(at, page) {
                (0..block.count()).for_each(|position| drop(block.record(position)));
            }
        }
        let footer = Footer {
            version: 1,
            cluster: CLUSTER,
            uid: UID,
            records: numbers[0] as u32,
            blocks: 1,
            index_pages: numbers[1] as u32,
            id_pages: numbers[2] as u32,
            references: numbers[3] as u32,
            summary_crc: crc32fast::hash(&payload),
            file_crc: 0,
            summary_sum: numbers[10] as u32,
            bodies_end: numbers[4],
            bodies: numbers[5],
            index_at: numbers[6],
            ids_at: numbers[7],
            summary_at: numbers[8],
            file_bytes: numbers[9],
            last: place(1, 2, 3),
        };
        let bytes: [u8; FOOTER_BYTES] = footer.encode();
        prop_assert!(Footer::decode(&bytes).is_none_or(|decoded| decoded == footer));
        let _ = Summary::decode(&payload, &footer);
    }
}
