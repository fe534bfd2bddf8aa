//! Decides which bodies are dropped from the system's cache after they were read.
//!
//! A single tube reads a file's bodies in sequence, and never again. A pool reads one body of each
//! tube and skips the others, which it needs in its next rounds: those must stay cached.

use std::ops::Range;

use beanpole_wal::background::PIECE_BYTES_MAX;

/// A range counts as used up if at most this part of it was skipped, such as the bodies of deleted jobs.
const SKIPPED_PART: u64 = 4;

/// The range of a file that the latest reads have passed in ascending order.
#[derive(Default)]
pub(super) struct ReadRange {
    start: u64,
    /// How much of it was read.
    read_bytes: u64,
}

impl ReadRange {
    /// Notes a read. Returns a large range before it, if that is used up.
    pub(super) fn add(&mut self, offset: u64, length: u32) -> Option<Range<u64>> {
        let passed = offset.checked_sub(self.start);
        if passed.is_some_and(|bytes| bytes < PIECE_BYTES_MAX as u64) {
            self.read_bytes += u64::from(length);
            return None;
        }
        let before = std::mem::replace(self, Self { start: offset, read_bytes: length.into() });
        let is_used_up = |bytes: &u64| before.read_bytes >= bytes - bytes / SKIPPED_PART;
        passed.filter(is_used_up).map(|_| before.start..offset)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PIECE: u64 = PIECE_BYTES_MAX as u64;
    const BODY: u32 = 1024;

    fn dropped(bodies: impl Iterator<Item = u64>) -> Vec<Range<u64>> {
        let mut range = ReadRange::default();
        bodies.filter_map(|number| range.add(number * u64::from(BODY), BODY)).collect()
    }

    #[test]
    fn bodies_that_were_read_in_sequence_are_dropped() {
        let few_skipped = (0..=2 * PIECE / u64::from(BODY)).filter(|number| number % 10 != 1);
        assert_eq!(dropped(few_skipped), [0..PIECE, PIECE..2 * PIECE]);
    }

    #[test]
    fn bodies_that_a_pool_has_skipped_stay() {
        let rounds = (0..10).flat_map(|round| (0..500).map(move |tube| tube * 10 + round));
        assert_eq!(dropped(rounds), []);
    }
}
