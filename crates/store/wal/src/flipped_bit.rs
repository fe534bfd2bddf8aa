//! Corrects one flipped bit, which the difference between the stored and the computed CRC-32 locates.
//!
//! Three or four flipped bits can look like one, however short the block is, and their correction would then pass the
//! CRC. So each correction must be confirmed by the block's *sum*, a CRC-32C, whose polynomial has no factor in common
//! with that of the CRC. A sum of 0 means that there is none, and such a block is never corrected.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use beanpole_system::bytes_at::{head_crc, u32_at};

/// The polynomial of CRC-32, with its lowest term in the highest bit.
const POLYNOMIAL: u32 = 0xEDB8_8320;

/// The length of a CRC, and of a sum.
const FIELD_BYTES: usize = 4;

/// Whether the format of a data directory allows sums. Clones share the answer, which is no by default.
#[derive(Clone, Debug, Default)]
pub struct Sums(Arc<AtomicBool>);

/// The offsets of a block's CRC and, after that, of its sum. The CRC covers the sum, and the sum covers neither field.
#[derive(Clone, Copy, Debug)]
pub struct Fields {
    /// The offset of the CRC.
    pub crc_at: usize,
    /// The offset of the sum.
    pub sum_at: usize,
}

impl Sums {
    /// Allows them from now on.
    pub fn allow(&self) {
        self.0.store(true, Ordering::Relaxed);
    }

    /// Whether new blocks get sums.
    pub fn are_allowed(&self) -> bool {
        self.0.load(Ordering::Relaxed)
    }
}

impl Fields {
    /// Those of a [header](crate::head) of this length, whose last bytes are its sum.
    pub(crate) fn of_head(length: usize) -> Self {
        Self { crc_at: 8, sum_at: length - FIELD_BYTES }
    }

    /// Writes the sum of a block that is complete except for its CRC.
    pub fn write_sum(self, block: &mut [u8]) {
        let sum = self.sum(block);
        block[self.sum_at..][..FIELD_BYTES].copy_from_slice(&sum.to_le_bytes());
    }

    /// Whether the block has a sum, and that is right.
    pub fn is_confirmed(self, block: &[u8]) -> bool {
        let stored = u32_at(block, self.sum_at);
        stored != 0 && stored == self.sum(block)
    }

    /// Corrects a block, or leaves it as it is. `computed` is the CRC of some other data, followed by the block without
    /// its CRC. Returns whether it has changed a bit.
    pub fn correct(self, block: &mut [u8], computed: u32) -> bool {
        let difference = computed ^ u32_at(block, self.crc_at);
        let skip_crc = |bit| if bit / 8 < self.crc_at { bit } else { bit + 8 * FIELD_BYTES };
        let bit = match difference.is_power_of_two() {
            true => Some(8 * self.crc_at + difference.trailing_zeros() as usize),
            false => locate(difference, block.len() - FIELD_BYTES).map(skip_crc),
        };
        bit.is_some_and(|bit| flip_if(block, bit, |block| self.is_confirmed(block)))
    }

    fn sum(self, block: &[u8]) -> u32 {
        let between = &block[self.crc_at + FIELD_BYTES..self.sum_at];
        let parts = [&block[..self.crc_at], between, &block[self.sum_at + FIELD_BYTES..]];
        parts.into_iter().fold(0, crc32c::crc32c_append)
    }
}

/// The sum of bytes whose CRC and sum are stored elsewhere.
pub fn sum(bytes: &[u8]) -> u32 {
    crc32c::crc32c(bytes)
}

/// Like [`Fields::correct`], for such bytes.
pub fn correct(bytes: &mut [u8], stored_crc: u32, stored_sum: u32) -> bool {
    let bit = locate(crc32fast::hash(bytes) ^ stored_crc, bytes.len());
    bit.is_some_and(|bit| flip_if(bytes, bit, |bytes| stored_sum != 0 && sum(bytes) == stored_sum))
}

/// Like [`Fields::correct`], for a [header](crate::head).
pub fn correct_head(head: &mut [u8]) -> bool {
    let computed = head_crc(head);
    Fields::of_head(head.len()).correct(head, computed)
}

/// The bit among the last `length` bytes that changes their CRC by `difference`.
fn locate(difference: u32, length: usize) -> Option<usize> {
    // The last bit changes it by the polynomial, and each earlier one by one more step of the division.
    let (mut bit, mut change) = (8 * length, POLYNOMIAL);
    while bit > 0 && difference != 0 {
        bit -= 1;
        if change == difference {
            return Some(bit);
        }
        change = (change >> 1) ^ ((change & 1) * POLYNOMIAL);
    }
    None
}

/// Flips a bit, and flips it back unless the result `is_right`.
fn flip_if(bytes: &mut [u8], bit: usize, is_right: impl FnOnce(&[u8]) -> bool) -> bool {
    let (at, mask) = (bit / 8, 1 << (bit % 8));
    bytes[at] ^= mask;
    let is_right = is_right(bytes);
    if !is_right {
        bytes[at] ^= mask;
    }
    is_right
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::head;

    #[test]
    fn every_single_bit_is_corrected_if_there_is_a_sum() {
        for has_sum in [true, false] {
            let fields: [u8; 48] = std::array::from_fn(|at| if at < 44 { at as u8 } else { 0 });
            let whole = head::seal_with(fields, 7, has_sum);
            let (crc, sum) = (crc32fast::hash(&whole), if has_sum { sum(&whole) } else { 0 });
            assert!(!correct_head(&mut whole.clone()) && !correct(&mut whole.clone(), crc, sum));
            for bit in 0..8 * whole.len() {
                let mut damaged = whole;
                damaged[bit / 8] ^= 1 << (bit % 8);
                let (mut as_head, mut as_bytes) = (damaged, damaged);
                assert_eq!(correct_head(&mut as_head), has_sum, "bit {bit}");
                assert_eq!(correct(&mut as_bytes, crc, sum), has_sum, "bit {bit}");
                assert_eq!([as_head, as_bytes], [if has_sum { whole } else { damaged }; 2]);
            }
        }
    }
}
