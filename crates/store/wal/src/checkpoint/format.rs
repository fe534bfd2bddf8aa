//! The encoding of a checkpoint file.
//!
//! ```text
//! head                       block, many                     footer
//!  0 magic          8         0 magic        4                0 magic     8
//!  8 crc            4         4 crc          4                8 crc       4
//! 12 version        4         8 number       8               12 file crc  4
//! 16 cluster       16        16 length       4               16 records   8
//! 32 index          8        20 records      4               24 blocks    8
//! 40 meta length    4        24 the records: each a length   32 before    8
//! 44 meta crc       4           in 4 bytes, and its bytes    40 zero      8
//! 48 meta
//! ```
//!
//! Integers are little-endian. The CRC of a block also covers the cluster and the index, which the
//! block does not contain, so that no block of another checkpoint is valid here. *Before* is the
//! number of bytes before the footer, and *file crc* their CRC. From format 7, unused bytes and a copy of the footer may follow.

use std::io;
use std::ops::Range;

use bytes::Bytes;
use crc32fast::Hasher;

use crate::head;
use beanpole_planted::{self as planted, Bug};
use beanpole_system::bytes_at::{u32_at, u64_at, u128_at};
use beanpole_system::disk::DiskFile;

/// The maximum length of [`CheckpointHead::meta`].
pub const META_BYTES_MAX: usize = 1 << 20;

pub(super) const VERSION: u32 = 1;
pub(super) const HEAD_BYTES: usize = 48;
pub(super) const BLOCK_HEAD_BYTES: usize = 24;
pub(super) const FOOTER_BYTES: usize = 48;

/// A block ends once it has so many bytes. Only a long record makes it much longer.
pub(super) const BLOCK_BYTES: usize = 64 << 10;

/// The length of a record, which precedes it.
pub(super) const RECORD_HEAD_BYTES: usize = 4;

const HEAD_MAGIC: u64 = u64::from_le_bytes(*b"beanchkp");
const FOOTER_MAGIC: u64 = u64::from_le_bytes(*b"beanfoot");
pub(super) const BLOCK_MAGIC: u32 = u32::from_le_bytes(*b"blk1");
const DRAFT_SUFFIX: &str = ".new";

/// The caller's description of a checkpoint.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CheckpointHead {
    /// The cluster. No member, because members send each other checkpoints.
    pub cluster: u128,
    /// The last applied index. It names the file.
    pub applied_index: u64,
    /// Data of the caller, at most [`META_BYTES_MAX`] bytes.
    pub meta: Bytes,
}

/// A checkpoint that is complete and was verified.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CheckpointInfo {
    /// The caller's description.
    pub head: CheckpointHead,
    /// The number of records.
    pub records: u64,
    /// The length of the file, up to the end of the footer.
    pub file_bytes: u64,
    /// The CRC of the bytes before the footer.
    pub file_crc: u32,
}

/// Identifies a checkpoint that is being received. Two members may have made different checkpoints
/// of the same index, so the index alone is not enough.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct IncomingId {
    /// The cluster.
    pub cluster: u128,
    /// The last applied index.
    pub index: u64,
    /// The length of the whole file.
    pub file_bytes: u64,
    /// The CRC of the file without its last 48 bytes.
    pub file_crc: u32,
}

/// The name of the checkpoint of this index.
pub fn name(index: u64) -> String {
    format!("checkpoint-{index}")
}

/// Its name until it is complete.
pub(super) fn draft_name(index: u64) -> String {
    name(index) + DRAFT_SUFFIX
}

pub(super) fn is_draft_name(name: &str) -> bool {
    name.strip_suffix(DRAFT_SUFFIX).is_some_and(|name| index_of(name).is_some())
}

/// The index in the name of a checkpoint; `None` for any other spelling than that of [`name`].
pub(super) fn index_of(file_name: &str) -> Option<u64> {
    let index = file_name.strip_prefix("checkpoint-")?.parse().ok()?;
    (name(index) == file_name).then_some(index)
}

/// The name of a checkpoint that is being received.
pub(super) fn incoming_name(index: u64, file_crc: u32) -> String {
    format!("incoming-{index}-{file_crc:08x}")
}

/// The index in such a name; `None` for any other spelling than that of [`incoming_name`].
pub(super) fn incoming_index_of(file_name: &str) -> Option<u64> {
    let (index, crc) = file_name.strip_prefix("incoming-")?.split_once('-')?;
    let (index, crc) = (index.parse().ok()?, u32::from_str_radix(crc, 16).ok()?);
    (incoming_name(index, crc) == file_name).then_some(index)
}

pub(super) fn encode_head(head: &CheckpointHead) -> Vec<u8> {
    let mut bytes = [0; HEAD_BYTES];
    let length = u32::try_from(head.meta.len()).expect("the caller's description is bounded");
    bytes[12..16].copy_from_slice(&VERSION.to_le_bytes());
    bytes[16..32].copy_from_slice(&head.cluster.to_le_bytes());
    bytes[32..40].copy_from_slice(&head.applied_index.to_le_bytes());
    bytes[40..44].copy_from_slice(&length.to_le_bytes());
    bytes[44..48].copy_from_slice(&crc32fast::hash(&head.meta).to_le_bytes());
    [&head::seal(bytes, HEAD_MAGIC)[..], &head.meta].concat()
}

/// A head without its meta.
pub(super) struct Head {
    pub(super) version: u32,
    cluster: u128,
    pub(super) index: u64,
    pub(super) meta_bytes: usize,
    meta_crc: u32,
}

impl Head {
    pub(super) fn decode(bytes: &[u8; HEAD_BYTES]) -> Option<Self> {
        if !head::is_sealed(bytes, HEAD_MAGIC) {
            return None;
        }
        let meta_bytes = u32_at(bytes, 40) as usize;
        (meta_bytes <= META_BYTES_MAX).then_some(Self {
            version: u32_at(bytes, 12),
            cluster: u128_at(bytes, 16),
            index: u64_at(bytes, 32),
            meta_bytes,
            meta_crc: u32_at(bytes, 44),
        })
    }

    pub(super) fn with_meta(&self, meta: Vec<u8>) -> Option<CheckpointHead> {
        let (cluster, applied_index) = (self.cluster, self.index);
        let fits = crc32fast::hash(&meta) == self.meta_crc;
        fits.then(|| CheckpointHead { cluster, applied_index, meta: Bytes::from(meta) })
    }
}

/// Computes the checksums of the blocks of one checkpoint.
pub(super) struct BlockFrame {
    hasher: Hasher,
}

/// The head of a block.
pub(super) struct BlockHead {
    pub(super) number: u64,
    pub(super) length: usize,
    pub(super) records: u32,
}

impl BlockFrame {
    pub(super) fn new(cluster: u128, index: u64) -> Self {
        let mut hasher = Hasher::new();
        hasher.update(&cluster.to_le_bytes());
        hasher.update(&index.to_le_bytes());
        Self { hasher }
    }

    /// Writes the head into the first bytes of `block`, which are reserved for it.
    pub(super) fn finish(&self, block: &mut [u8], number: u64, records: u32) {
        let length = u32::try_from(block.len() - BLOCK_HEAD_BYTES).expect("records are bounded");
        block[0..4].copy_from_slice(&BLOCK_MAGIC.to_le_bytes());
        block[8..16].copy_from_slice(&number.to_le_bytes());
        block[16..20].copy_from_slice(&length.to_le_bytes());
        block[20..24].copy_from_slice(&records.to_le_bytes());
        let crc = self.crc(block);
        block[4..8].copy_from_slice(&crc.to_le_bytes());
    }

    /// Reads the block at the start of `range` into `block`. `None` if it does not end within the range, its head is
    /// not `is_expected`, or its checksum is wrong.
    pub(super) fn read(
        &self,
        file: &dyn DiskFile,
        range: Range<u64>,
        block: &mut Vec<u8>,
        is_expected: impl FnOnce(&BlockHead) -> bool,
    ) -> io::Result<Option<BlockHead>> {
        let payload_at = range.start + BLOCK_HEAD_BYTES as u64;
        let Some(room) = range.end.checked_sub(payload_at) else { return Ok(None) };
        block.resize(BLOCK_HEAD_BYTES, 0);
        file.read_exact_at(block, range.start)?;
        let (length, records) = (u32_at(block, 16) as usize, u32_at(block, 20));
        let head = BlockHead { number: u64_at(block, 8), length, records };
        if u32_at(block, 0) != BLOCK_MAGIC || length as u64 > room || !is_expected(&head) {
            return Ok(None);
        }
        block.resize(BLOCK_HEAD_BYTES + length, 0);
        file.read_exact_at(&mut block[BLOCK_HEAD_BYTES..], payload_at)?;
        let is_valid =
            self.crc(block) == u32_at(block, 4) || planted::is(Bug::CheckpointCrcIgnored);
        Ok(is_valid.then_some(head))
    }

    fn crc(&self, block: &[u8]) -> u32 {
        let mut hasher = self.hasher.clone();
        hasher.update(&block[0..4]);
        hasher.update(&block[8..]);
        hasher.finalize()
    }
}

/// The end of the file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Footer {
    pub(super) file_crc: u32,
    pub(super) records: u64,
    pub(super) blocks: u64,
    /// The number of bytes before the footer.
    pub(super) before: u64,
}

impl Footer {
    pub(super) fn encode(&self) -> [u8; FOOTER_BYTES] {
        let mut bytes = [0; FOOTER_BYTES];
        bytes[12..16].copy_from_slice(&self.file_crc.to_le_bytes());
        bytes[16..24].copy_from_slice(&self.records.to_le_bytes());
        bytes[24..32].copy_from_slice(&self.blocks.to_le_bytes());
        bytes[32..40].copy_from_slice(&self.before.to_le_bytes());
        head::seal(bytes, FOOTER_MAGIC)
    }

    pub(super) fn decode(bytes: &[u8; FOOTER_BYTES]) -> Option<Self> {
        head::is_sealed(bytes, FOOTER_MAGIC).then_some(Self {
            file_crc: u32_at(bytes, 12),
            records: u64_at(bytes, 16),
            blocks: u64_at(bytes, 24),
            before: u64_at(bytes, 32),
        })
    }
}
