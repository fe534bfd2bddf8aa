//! Bytes that are aligned for a direct write.

use std::io;
use std::ops::Range;

use beanpole_system::disk::{BLOCK_BYTES, DiskFile};

/// The largest group that is written directly. Bandwidth limits larger ones, not latency. It bounds
/// the memory of the writes in flight.
pub(crate) const DIRECT_BYTES_MAX: usize = 512 << 10;

/// Whole blocks of a segment.
pub(crate) struct Blocks {
    /// Their offset in the segment.
    offset: u64,
    memory: Vec<u8>,
    /// The part of `memory` that has them. Its address is aligned.
    used: Range<usize>,
}

impl Blocks {
    pub(crate) fn new(offset: u64, bytes: &[u8]) -> Self {
        assert!(bytes.len().is_multiple_of(BLOCK_BYTES), "blocks of {} bytes", bytes.len());
        let mut memory = Vec::<u8>::with_capacity(bytes.len() + BLOCK_BYTES);
        let start = memory.as_ptr().addr().wrapping_neg() % BLOCK_BYTES;
        memory.resize(start, 0);
        memory.extend_from_slice(bytes);
        Self { offset, used: start..memory.len(), memory }
    }

    pub(crate) fn write_to(&self, file: &dyn DiskFile) -> io::Result<()> {
        file.write_all_at(&self.memory[self.used.clone()], self.offset)
    }
}
