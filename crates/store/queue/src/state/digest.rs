//! Digests of the state, by which members detect that their replicas have diverged.

use super::Queue;

/// The parameters of 64-bit FNV-1a (draft-eastlake-fnv).
const OFFSET_BASIS: u64 = 0xcbf2_9ce4_8422_2325;
const PRIME: u64 = 0x0000_0100_0000_01b3;

/// Hashes a text, with the same result on every platform.
pub(crate) fn of_text(text: &str) -> u64 {
    of_bytes(text.bytes())
}

/// Hashes bytes, with the same result on every platform.
pub(crate) fn of_bytes(bytes: impl Iterator<Item = u8>) -> u64 {
    bytes.fold(OFFSET_BASIS, |hash, byte| (hash ^ u64::from(byte)).wrapping_mul(PRIME))
}

impl Queue {
    /// A hash of the clock, the outcomes and the counters of all batches so far. Checkpoints store
    /// it. It is equal on all members that have applied the same log, on every platform.
    pub fn running_digest(&self) -> u64 {
        self.running_digest.0
    }

    /// A hash of the whole state, which is equal for states with the same records. It reads every
    /// job, so it is only for tests and checks.
    pub fn digest(&self) -> u64 {
        let encode = |record| postcard::to_vec(&record).expect("a record has an encoding");
        of_bytes(self.records().flat_map(encode))
    }
}
