//! Digests of the queue, by which members compare their copies.

use super::Queue;

/// The parameters of 64-bit FNV-1a (draft-eastlake-fnv).
const OFFSET_BASIS: u64 = 0xcbf2_9ce4_8422_2325;
const PRIME: u64 = 0x0000_0100_0000_01b3;

/// A hash of a text, the same on every platform.
pub(crate) fn of_text(text: &str) -> u64 {
    of_bytes(text.bytes())
}

/// A hash of bytes, the same on every platform.
pub(crate) fn of_bytes(bytes: impl Iterator<Item = u8>) -> u64 {
    bytes.fold(OFFSET_BASIS, |hash, byte| (hash ^ u64::from(byte)).wrapping_mul(PRIME))
}

impl Queue {
    /// The running digest: a hash over the clock, all outcomes and the counts of all batches so far.
    /// Checkpoints keep it. Members that have applied the same log have the same one, on every
    /// platform.
    pub fn running_digest(&self) -> u64 {
        self.running_digest.0
    }

    /// A digest of the whole state: equal for two states that have the same records. It reads
    /// everything, so it is for tests and checks only.
    pub fn digest(&self) -> u64 {
        let mut digest = OFFSET_BASIS;
        for record in self.records() {
            let bytes = postcard::to_stdvec(&record).expect("a record has an encoding");
            for byte in bytes {
                digest = (digest ^ u64::from(byte)).wrapping_mul(PRIME);
            }
        }
        digest
    }
}
