//! The encoding of a run file. That of its blocks and pages is in `pages`.
//!
//! ```text
//! head 64 | bodies | blocks of records | index pages | id pages | summary | footer 160
//!
//! head                  block or page          footer
//!  0 magic      8        0 magic      4          0 magic       8    72 file crc       4
//!  8 crc        4        4 crc        4          8 crc         4    76 summary sum    4
//! 12 version    4        8 number     4         12 version     4    80 end of bodies  8
//! 16 cluster   16       12 count      4         16 cluster    16    88 bodies         8
//! 32 uid       16       16 length     4         32 uid        16    96 index pages at 8
//! 48 zero      12       20 sum        4         48 records     4   104 id pages at    8
//! 60 sum        4       24 payload              52 blocks      4   112 summary at     8
//!                                               56 index pages 4   120 file length    8
//!                                               60 id pages    4   128 last place    25
//!                                               64 references  4   153 zero           3
//!                                               68 summary crc 4   156 sum            4
//! ```
//!
//! Integers are little-endian. The CRC of a block or page also covers its offset and the uid of the
//! file, which it does not contain, so that it is invalid anywhere else. *Number* is the ordinal of
//! the first record in a block, or the number of a page. *File crc* is the CRC of all bytes before
//! the footer. A place is tube 8, order 8, id 8, kind 1. The *sums* confirm [corrections](beanpole_wal::flipped_bit), and
//! are 0 in files from before format 8.

use super::{Group, Place, RunUid};
use beanpole_system::bytes_at::{u32_at, u64_at, u128_at};
use beanpole_wal::head;

pub(super) const VERSION: u32 = 1;
pub(super) const HEAD_BYTES: usize = 64;
pub(super) const FOOTER_BYTES: usize = 160;
pub(super) const PAGE_BYTES: usize = 4 << 10;

pub(super) const PLACE_BYTES: usize = 25;
const TOP_BYTES: usize = PLACE_BYTES + 4;
const RANGE_BYTES: usize = 16;
const REFERENCE_BYTES: usize = 16;

const HEAD_MAGIC: u64 = u64::from_le_bytes(*b"beanruns");
const FOOTER_MAGIC: u64 = u64::from_le_bytes(*b"beanrunf");
const DRAFT_SUFFIX: &str = ".new";
const SPOOL_SUFFIX: &str = ".ids";
const ARRIVING_SUFFIX: &str = ".in";

/// The first record of an index page.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Top {
    pub(super) place: Place,
    pub(super) first: u32,
}

/// The part of a run that stays in memory: the top level of its indexes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Summary {
    pub(super) tops: Vec<Top>,
    /// The first and the last id of each id page.
    pub(super) id_ranges: Vec<(u64, u64)>,
    /// Other files that have bodies of these records.
    pub(super) references: Vec<RunUid>,
}

/// The end of the file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Footer {
    pub(super) version: u32,
    pub(super) cluster: u128,
    pub(super) uid: RunUid,
    pub(super) records: u32,
    pub(super) blocks: u32,
    pub(super) index_pages: u32,
    pub(super) id_pages: u32,
    pub(super) references: u32,
    pub(super) summary_crc: u32,
    pub(super) file_crc: u32,
    /// It is 0 if the footer has no sum either.
    pub(super) summary_sum: u32,
    pub(super) bodies_end: u64,
    pub(super) bodies: u64,
    pub(super) index_at: u64,
    pub(super) ids_at: u64,
    pub(super) summary_at: u64,
    pub(super) file_bytes: u64,
    pub(super) last: Place,
}

/// The name of the file of a run.
pub fn name(uid: RunUid) -> String {
    format!("run-{:032x}", uid.0)
}

/// The name of a run until it is complete.
pub(super) fn draft_name(uid: RunUid) -> String {
    name(uid) + DRAFT_SUFFIX
}

/// The name of the temporary file that sorts its ids.
pub(super) fn spool_name(uid: RunUid) -> String {
    name(uid) + SPOOL_SUFFIX
}

/// The name of a run that is being received from another member.
pub(super) fn arriving_name(uid: RunUid) -> String {
    name(uid) + ARRIVING_SUFFIX
}

/// The uid in the name of a run that is being received.
pub(super) fn arriving_uid_of(file_name: &str) -> Option<RunUid> {
    file_name.strip_suffix(ARRIVING_SUFFIX).and_then(uid_of)
}

/// Whether a file is left from an unfinished run of this member.
pub(super) fn is_leftover(file_name: &str) -> bool {
    let front = file_name.strip_suffix(DRAFT_SUFFIX).or(file_name.strip_suffix(SPOOL_SUFFIX));
    front.is_some_and(|name| uid_of(name).is_some())
}

/// The uid in the name of a run; `None` for any other spelling than that of [`name`].
pub(super) fn uid_of(file_name: &str) -> Option<RunUid> {
    let digits = file_name.strip_prefix("run-")?;
    let uid = RunUid(u128::from_str_radix(digits, 16).ok()?);
    (name(uid) == file_name).then_some(uid)
}

pub(super) fn encode_head(cluster: u128, uid: RunUid, has_sum: bool) -> [u8; HEAD_BYTES] {
    let mut bytes = [0; HEAD_BYTES];
    bytes[12..16].copy_from_slice(&VERSION.to_le_bytes());
    bytes[16..32].copy_from_slice(&cluster.to_le_bytes());
    bytes[32..48].copy_from_slice(&uid.0.to_le_bytes());
    head::seal_with(bytes, HEAD_MAGIC, has_sum)
}

/// Whether these bytes are a valid head of the run `uid`.
pub(super) fn is_head_of(bytes: &[u8; HEAD_BYTES], uid: RunUid) -> bool {
    head::is_sealed(bytes, HEAD_MAGIC) && u128_at(bytes, 32) == uid.0
}

pub(super) fn put_place(bytes: &mut Vec<u8>, place: &Place) {
    bytes.extend_from_slice(&place.group.tube.to_le_bytes());
    bytes.extend_from_slice(&place.order.to_le_bytes());
    bytes.extend_from_slice(&place.id.to_le_bytes());
    bytes.push(place.group.kind);
}

pub(super) fn place_at(bytes: &[u8], at: usize) -> Place {
    let group = Group { tube: u64_at(bytes, at), kind: bytes[at + 24] };
    Place { group, order: u64_at(bytes, at + 8), id: u64_at(bytes, at + 16) }
}

impl Summary {
    pub(super) fn encode(&self) -> Vec<u8> {
        let mut bytes = Vec::new();
        for top in &self.tops {
            put_place(&mut bytes, &top.place);
            bytes.extend_from_slice(&top.first.to_le_bytes());
        }
        for (first, last) in &self.id_ranges {
            bytes.extend_from_slice(&first.to_le_bytes());
            bytes.extend_from_slice(&last.to_le_bytes());
        }
        for reference in &self.references {
            bytes.extend_from_slice(&reference.0.to_le_bytes());
        }
        bytes
    }

    /// Decodes a summary. `footer` must be that of the same file.
    pub(super) fn decode(bytes: &[u8], footer: &Footer) -> Option<Self> {
        if bytes.len() as u64 != footer.summary_bytes()
            || crc32fast::hash(bytes) != footer.summary_crc
        {
            return None;
        }
        let (tops, rest) = bytes.split_at(footer.index_pages as usize * TOP_BYTES);
        let (ranges, references) = rest.split_at(footer.id_pages as usize * RANGE_BYTES);
        let top =
            |bytes: &[u8; TOP_BYTES]| Top { place: place_at(bytes, 0), first: u32_at(bytes, 25) };
        Some(Self {
            tops: tops.as_chunks().0.iter().map(top).collect(),
            id_ranges: ranges
                .as_chunks::<RANGE_BYTES>()
                .0
                .iter()
                .map(|bytes| (u64_at(bytes, 0), u64_at(bytes, 8)))
                .collect(),
            references: references
                .as_chunks::<REFERENCE_BYTES>()
                .0
                .iter()
                .map(|bytes| RunUid(u128_at(bytes, 0)))
                .collect(),
        })
    }

    /// The memory that it has allocated, bytes.
    pub(super) fn heap_bytes(&self) -> usize {
        self.tops.capacity() * size_of::<Top>()
            + self.id_ranges.capacity() * size_of::<(u64, u64)>()
            + self.references.capacity() * size_of::<RunUid>()
    }
}

impl Footer {
    pub(super) fn encode(&self) -> [u8; FOOTER_BYTES] {
        let mut bytes = Vec::with_capacity(FOOTER_BYTES);
        // The magic number and the CRC go here.
        bytes.resize(12, 0);
        bytes.extend_from_slice(&self.version.to_le_bytes());
        bytes.extend_from_slice(&self.cluster.to_le_bytes());
        bytes.extend_from_slice(&self.uid.0.to_le_bytes());
        let small = [
            self.records,
            self.blocks,
            self.index_pages,
            self.id_pages,
            self.references,
            self.summary_crc,
            self.file_crc,
            self.summary_sum,
        ];
        small.iter().for_each(|number| bytes.extend_from_slice(&number.to_le_bytes()));
        let large = [
            self.bodies_end,
            self.bodies,
            self.index_at,
            self.ids_at,
            self.summary_at,
            self.file_bytes,
        ];
        large.iter().for_each(|number| bytes.extend_from_slice(&number.to_le_bytes()));
        put_place(&mut bytes, &self.last);
        bytes.resize(FOOTER_BYTES, 0);
        let bytes = bytes.try_into().expect("it was given that length");
        head::seal_with(bytes, FOOTER_MAGIC, self.summary_sum != 0)
    }

    /// Decodes a footer, and checks that its offsets and counts are consistent. The caller must check
    /// the version.
    pub(super) fn decode(bytes: &[u8; FOOTER_BYTES]) -> Option<Self> {
        if !head::is_sealed(bytes, FOOTER_MAGIC) {
            return None;
        }
        let footer = Self {
            version: u32_at(bytes, 12),
            cluster: u128_at(bytes, 16),
            uid: RunUid(u128_at(bytes, 32)),
            records: u32_at(bytes, 48),
            blocks: u32_at(bytes, 52),
            index_pages: u32_at(bytes, 56),
            id_pages: u32_at(bytes, 60),
            references: u32_at(bytes, 64),
            summary_crc: u32_at(bytes, 68),
            file_crc: u32_at(bytes, 72),
            summary_sum: u32_at(bytes, 76),
            bodies_end: u64_at(bytes, 80),
            bodies: u64_at(bytes, 88),
            index_at: u64_at(bytes, 96),
            ids_at: u64_at(bytes, 104),
            summary_at: u64_at(bytes, 112),
            file_bytes: u64_at(bytes, 120),
            last: place_at(bytes, 128),
        };
        (footer.version != VERSION || footer.is_plausible()).then_some(footer)
    }

    /// Whether it is of this version, and ends the run `uid` with so many bytes.
    pub(super) fn belongs_to(&self, uid: RunUid, file_bytes: u64) -> bool {
        (self.version, self.uid, self.file_bytes) == (VERSION, uid, file_bytes)
    }

    fn is_plausible(&self) -> bool {
        let after = |from: u64, pages: u32| from.checked_add(u64::from(pages) * PAGE_BYTES as u64);
        let end = self.summary_at.checked_add(self.summary_bytes() + FOOTER_BYTES as u64);
        self.bodies_end >= HEAD_BYTES as u64
            && self.index_at >= self.bodies_end
            && after(self.index_at, self.index_pages) == Some(self.ids_at)
            && after(self.ids_at, self.id_pages) == Some(self.summary_at)
            && end == Some(self.file_bytes)
            && (self.records > 0) == (self.index_pages > 0 && self.id_pages > 0)
    }

    pub(super) fn summary_bytes(&self) -> u64 {
        u64::from(self.index_pages) * TOP_BYTES as u64
            + u64::from(self.id_pages) * RANGE_BYTES as u64
            + u64::from(self.references) * REFERENCE_BYTES as u64
    }

    /// The checksum of the footer, by which a checkpoint identifies the file.
    pub(super) fn crc(&self) -> u32 {
        u32_at(&self.encode(), 8)
    }
}
