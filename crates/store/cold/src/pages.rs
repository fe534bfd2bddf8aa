//! The encoding of blocks of records and of index pages.

use std::ops::Range;

use bytes::Bytes;
use crc32fast::Hasher;

use super::format::{PAGE_BYTES, PLACE_BYTES, place_at, put_place};
use super::{FACTS_BYTES_MAX, Group, Place, RunUid};
use beanpole_system::bytes_at::{u32_at, u64_at};
use beanpole_wal::flipped_bit::Fields;

pub(super) const FRAME_BYTES: usize = 24;
const FIELDS: Fields = Fields { crc_at: 4, sum_at: 20 };

/// A block ends once it has so many bytes.
pub(super) const BLOCK_BYTES: usize = 16 << 10;
pub(super) const BLOCK_BYTES_MAX: usize =
    BLOCK_BYTES + RECORD_BYTES + LONG_LENGTH_BYTES + FACTS_BYTES_MAX;

/// The most blocks in an index page.
pub(super) const INDEX_ENTRIES_MAX: usize = 64;
/// The most ids in an id page.
pub(super) const ID_ENTRIES_MAX: usize = (PAGE_BYTES - FRAME_BYTES) / ID_ENTRY_BYTES;

/// The length of a record without its facts.
const RECORD_BYTES: usize = PLACE_BYTES + 21;
/// As the length of facts: the real one follows in two bytes. Formats before 3 have at most 128 bytes of facts.
const LONG_FACTS: u8 = u8::MAX;
const LONG_LENGTH_BYTES: usize = 2;
const INDEX_ENTRY_BYTES: usize = PLACE_BYTES + 16;
const ID_ENTRY_BYTES: usize = 12;

/// The contents of a block or page.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum PageKind {
    Records,
    Index,
    Ids,
}

/// A record in a block. The file of its body is a number in the run's list of references.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct BlockRecord {
    pub(super) place: Place,
    pub(super) facts: Bytes,
    /// 0 for this file, else the position in the list plus one.
    pub(super) file: u32,
    pub(super) offset: u64,
    pub(super) length: u32,
    pub(super) crc: u32,
}

/// A block of records.
pub(super) struct Block {
    bytes: Bytes,
    /// The ordinal of its first record.
    pub(super) first: u32,
    /// The offsets of its records in the payload.
    starts: Vec<u16>,
}

/// Consecutive records of a verified block, in their encoding, and a position among them.
pub(super) struct Excerpt {
    bytes: Box<[u8]>,
    /// The offset of the current record.
    start: usize,
}

/// A block in an index page.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct BlockEntry {
    /// The place of its first record.
    pub(super) place: Place,
    pub(super) offset: u64,
    /// The ordinal of its first record.
    pub(super) first: u32,
    pub(super) length: u32,
}

/// Writes the frame to the first bytes of a block or page, which are reserved for it. Fills a page with zeros.
pub(super) fn seal_page(
    kind: PageKind,
    (uid, offset): (RunUid, u64),
    mut page: Vec<u8>,
    (number, count): (u32, usize),
    has_sum: bool,
) -> Vec<u8> {
    let small = |value: usize| u32::try_from(value).expect("blocks and pages are small");
    let (count, length) = (small(count), small(page.len() - FRAME_BYTES));
    if kind != PageKind::Records {
        page.resize(PAGE_BYTES, 0);
    }
    page[0..4].copy_from_slice(&kind.magic().to_le_bytes());
    page[8..12].copy_from_slice(&number.to_le_bytes());
    page[12..16].copy_from_slice(&count.to_le_bytes());
    page[16..20].copy_from_slice(&length.to_le_bytes());
    if has_sum {
        FIELDS.write_sum(&mut page);
    }
    let crc = page_crc(uid, offset, &page);
    page[4..8].copy_from_slice(&crc.to_le_bytes());
    page
}

/// Verifies a block or page. Returns its number, its count and its payload.
pub(super) fn open_page(
    kind: PageKind,
    (uid, offset): (RunUid, u64),
    page: &[u8],
) -> Option<(u32, usize, &[u8])> {
    if page.len() < FRAME_BYTES || u32_at(page, 0) != kind.magic() {
        return None;
    }
    let (number, count, length) = (u32_at(page, 8), u32_at(page, 12), u32_at(page, 16));
    let payload = page[FRAME_BYTES..].get(..length as usize)?;
    (u32_at(page, 4) == page_crc(uid, offset, page)).then_some((number, count as usize, payload))
}

/// Corrects a flipped bit in a block or page. Returns whether it has changed one.
pub(super) fn correct_page((uid, offset): (RunUid, u64), page: &mut [u8]) -> bool {
    page.len() >= FRAME_BYTES && FIELDS.correct(page, page_crc(uid, offset, page))
}

fn page_crc(uid: RunUid, offset: u64, page: &[u8]) -> u32 {
    let mut hasher = Hasher::new();
    hasher.update(&uid.0.to_le_bytes());
    hasher.update(&offset.to_le_bytes());
    hasher.update(&page[0..4]);
    hasher.update(&page[8..]);
    hasher.finalize()
}

pub(super) fn put_record(block: &mut Vec<u8>, record: &BlockRecord) {
    put_place(block, &record.place);
    block.extend_from_slice(&record.offset.to_le_bytes());
    block.extend_from_slice(&record.length.to_le_bytes());
    block.extend_from_slice(&record.crc.to_le_bytes());
    block.extend_from_slice(&record.file.to_le_bytes());
    let length = u16::try_from(record.facts.len()).expect("facts are at most FACTS_BYTES_MAX");
    match u8::try_from(length) {
        Ok(short) if short != LONG_FACTS => block.push(short),
        _ => {
            block.push(LONG_FACTS);
            block.extend_from_slice(&length.to_le_bytes());
        }
    }
    block.extend_from_slice(&record.facts);
}

/// Where the facts of the record at `start` are. `None` if `bytes` end within its length.
fn facts_at(bytes: &[u8], start: usize) -> Option<Range<usize>> {
    let after = start + RECORD_BYTES;
    let (first, length) = match *bytes.get(after - 1)? {
        LONG_FACTS => {
            let length = u16::from_le_bytes(*bytes.get(after..)?.first_chunk()?);
            (after + LONG_LENGTH_BYTES, usize::from(length))
        }
        short => (after, usize::from(short)),
    };
    (length <= FACTS_BYTES_MAX).then_some(first..first + length)
}

/// Encodes an index page.
pub(super) fn index_page(
    at: (RunUid, u64),
    number: u32,
    entries: &[BlockEntry],
    has_sum: bool,
) -> Vec<u8> {
    let mut page = vec![0; FRAME_BYTES];
    for entry in entries {
        put_place(&mut page, &entry.place);
        page.extend_from_slice(&entry.offset.to_le_bytes());
        page.extend_from_slice(&entry.first.to_le_bytes());
        page.extend_from_slice(&entry.length.to_le_bytes());
    }
    seal_page(PageKind::Index, at, page, (number, entries.len()), has_sum)
}

/// Encodes a page of ids with the ordinals of their records.
pub(super) fn id_page(
    at: (RunUid, u64),
    number: u32,
    entries: &[(u64, u32)],
    has_sum: bool,
) -> Vec<u8> {
    let mut page = Vec::with_capacity(PAGE_BYTES);
    page.resize(FRAME_BYTES, 0);
    for (id, ordinal) in entries {
        page.extend_from_slice(&id.to_le_bytes());
        page.extend_from_slice(&ordinal.to_le_bytes());
    }
    seal_page(PageKind::Ids, at, page, (number, entries.len()), has_sum)
}

pub(super) fn decode_index_page(at: (RunUid, u64), page: &[u8]) -> Option<(u32, Vec<BlockEntry>)> {
    let (number, count, payload) = open_page(PageKind::Index, at, page)?;
    let entries = payload.as_chunks::<INDEX_ENTRY_BYTES>().0.iter().map(|bytes| BlockEntry {
        place: place_at(bytes, 0),
        offset: u64_at(bytes, PLACE_BYTES),
        first: u32_at(bytes, PLACE_BYTES + 8),
        length: u32_at(bytes, PLACE_BYTES + 12),
    });
    let fits = payload.len() == count * INDEX_ENTRY_BYTES && count > 0;
    fits.then(|| (number, entries.collect()))
}

pub(super) fn decode_id_page(at: (RunUid, u64), page: &[u8]) -> Option<(u32, Vec<(u64, u32)>)> {
    let (number, count, payload) = open_page(PageKind::Ids, at, page)?;
    let entries = payload
        .as_chunks::<ID_ENTRY_BYTES>()
        .0
        .iter()
        .map(|bytes| (u64_at(bytes, 0), u32_at(bytes, 8)));
    let fits = payload.len() == count * ID_ENTRY_BYTES && count > 0;
    fits.then(|| (number, entries.collect()))
}

impl PageKind {
    pub(super) fn magic(self) -> u32 {
        u32::from_le_bytes(*match self {
            Self::Records => b"recs",
            Self::Index => b"indx",
            Self::Ids => b"ids_",
        })
    }
}

impl Block {
    pub(super) fn decode(at: (RunUid, u64), bytes: Vec<u8>) -> Option<Self> {
        let (first, count, payload) = open_page(PageKind::Records, at, &bytes)?;
        let mut starts = Vec::with_capacity(count.min(BLOCK_BYTES_MAX / RECORD_BYTES));
        let mut start = 0;
        while start < payload.len() {
            starts.push(u16::try_from(start).ok()?);
            start = facts_at(payload, start)?.end;
        }
        let fits = start == payload.len() && starts.len() == count && count > 0;
        fits.then_some(Self { bytes: bytes.into(), first, starts })
    }

    /// The number of records.
    pub(super) fn count(&self) -> usize {
        self.starts.len()
    }

    /// The position of the record with this ordinal, if the block has it.
    pub(super) fn position(&self, ordinal: u32) -> Option<usize> {
        let position = ordinal.checked_sub(self.first)? as usize;
        (position < self.count()).then_some(position)
    }

    pub(super) fn place(&self, position: usize) -> Place {
        place_at(&self.bytes, self.start(position))
    }

    /// The record shares the block's memory, so that a scan allocates nothing for it.
    pub(super) fn record(&self, position: usize) -> BlockRecord {
        record_at(&self.bytes, self.start(position), |facts| self.bytes.slice_ref(facts))
    }

    /// Copies the records of a group from `position` on, up to `bytes_max`. `None` if that is no record.
    pub(super) fn excerpt(
        &self,
        position: usize,
        group: Group,
        bytes_max: usize,
    ) -> Option<Excerpt> {
        let start = self.start(position);
        let in_group = (position..self.count()).take_while(|it| self.place(*it).group == group);
        let ends = in_group.map(|it| checked_facts_at(&self.bytes, self.start(it)).end);
        let end = ends.take_while(|end| end - start <= bytes_max).last()?;
        Some(Excerpt { bytes: self.bytes[start..end].into(), start: 0 })
    }

    /// The number of records for which `is_before` is true. These must be the first ones.
    pub(super) fn partition(&self, is_before: impl Fn(&Place) -> bool) -> usize {
        let payload = &self.bytes[FRAME_BYTES..];
        self.starts.partition_point(|start| is_before(&place_at(payload, usize::from(*start))))
    }

    /// Its memory, bytes.
    pub(super) fn resident_bytes(&self) -> usize {
        self.bytes.len() + self.starts.capacity() * size_of::<u16>()
    }

    fn start(&self, position: usize) -> usize {
        FRAME_BYTES + usize::from(self.starts[position])
    }
}

impl Excerpt {
    pub(super) fn place(&self) -> Place {
        place_at(&self.bytes, self.start)
    }

    pub(super) fn record(&self) -> BlockRecord {
        record_at(&self.bytes, self.start, Bytes::copy_from_slice)
    }

    /// Moves on by so many records. `None` if it ends earlier.
    pub(super) fn skip(mut self, records: u32) -> Option<Self> {
        for _ in 0..records {
            self.start = checked_facts_at(&self.bytes, self.start).end;
            if self.start == self.bytes.len() {
                return None;
            }
        }
        Some(self)
    }

    /// Its memory, bytes.
    pub(super) fn resident_bytes(&self) -> usize {
        self.bytes.len()
    }
}

fn record_at(bytes: &[u8], start: usize, own: impl Fn(&[u8]) -> Bytes) -> BlockRecord {
    let rest = start + PLACE_BYTES;
    BlockRecord {
        place: place_at(bytes, start),
        offset: u64_at(bytes, rest),
        length: u32_at(bytes, rest + 8),
        crc: u32_at(bytes, rest + 12),
        file: u32_at(bytes, rest + 16),
        facts: own(&bytes[checked_facts_at(bytes, start)]),
    }
}

fn checked_facts_at(bytes: &[u8], start: usize) -> Range<usize> {
    facts_at(bytes, start).expect("`Block::decode` has checked the lengths")
}
