//! Corrects one flipped bit, which the difference between the stored and the computed CRC-32 locates.
//!
//! Worse damage is taken for one bit with odds of the length in bits to 2^32, and would then pass every checksum. So
//! the caller needs a second reason to believe a correction: the structure of the bytes, or that they are at most
//! [`SHORT_BYTES_MAX`]. Never use this for a long body.

use beanpole_system::bytes_at::{head_crc, u32_at};

/// Up to this length, the checksum tells any two flipped bits from one. A bad page of the disk also destroys a header
/// in or behind so few bytes, and other damage passes for one bit less than once in 130,000 times.
pub const SHORT_BYTES_MAX: usize = 4096;

/// The polynomial of CRC-32, with its lowest term in the highest bit.
const POLYNOMIAL: u32 = 0xEDB8_8320;
const CRC_BYTES: usize = 4;

/// Corrects `bytes`, whose CRC is stored elsewhere. Returns whether it has changed a bit.
pub fn correct(bytes: &mut [u8], stored: u32) -> bool {
    let bit = locate(crc32fast::hash(bytes) ^ stored, bytes.len());
    bit.map(|bit| flip(bytes, bit)).is_some()
}

/// Corrects `bytes`, which have their CRC at `crc_at`. `computed` is the CRC of some other data, followed by the rest
/// of `bytes`. Returns whether it has changed a bit.
///
/// # Panics
/// When `bytes` end before their CRC does.
pub fn correct_framed(bytes: &mut [u8], crc_at: usize, computed: u32) -> bool {
    let difference = computed ^ u32_at(bytes, crc_at);
    let skip_crc = |bit| if bit / 8 < crc_at { bit } else { bit + 8 * CRC_BYTES };
    let bit = match difference.is_power_of_two() {
        true => Some(8 * crc_at + difference.trailing_zeros() as usize),
        false => locate(difference, bytes.len() - CRC_BYTES).map(skip_crc),
    };
    bit.map(|bit| flip(bytes, bit)).is_some()
}

/// Corrects a header that has a [`head_crc`]. Returns whether it has changed a bit.
pub fn correct_head(head: &mut [u8]) -> bool {
    let computed = head_crc(head);
    correct_framed(head, 8, computed)
}

/// The bit among the last `length` bytes that changes their CRC by `difference`.
fn locate(difference: u32, length: usize) -> Option<usize> {
    // The last bit changes it by the polynomial, and each earlier one by one more step of the division.
    let step = |change: &u32| Some((change >> 1) ^ ((change & 1) * POLYNOMIAL));
    let changes = std::iter::successors(Some(POLYNOMIAL), step);
    (0..8 * length).rev().zip(changes).find(|(_, change)| *change == difference).map(|(bit, _)| bit)
}

fn flip(bytes: &mut [u8], bit: usize) {
    bytes[bit / 8] ^= 1 << (bit % 8);
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;

    use super::*;

    fn head() -> Vec<u8> {
        let mut head: Vec<u8> = (0..48).collect();
        let crc = head_crc(&head);
        head[8..12].copy_from_slice(&crc.to_le_bytes());
        head
    }

    #[test]
    fn every_single_bit_is_corrected_and_intact_bytes_stay() {
        let (whole, stored) = (head(), crc32fast::hash(&head()));
        assert!(!correct_head(&mut head()) && !correct(&mut head(), stored));
        for bit in 0..8 * whole.len() {
            let mut bytes = head();
            flip(&mut bytes, bit);
            assert!(correct_head(&mut bytes) && bytes == whole, "bit {bit}");
            flip(&mut bytes, bit);
            assert!(correct(&mut bytes, stored) && bytes == whole, "bit {bit}");
        }
    }

    /// The change of the CRC depends only on the distance between the bits, so one of them can be the last.
    #[test]
    fn no_two_bits_of_short_bytes_are_taken_for_one() {
        let step = |change: &u32| Some((change >> 1) ^ ((change & 1) * POLYNOMIAL));
        // The first 32 are those of the bits in the CRC itself.
        let changes = std::iter::successors(Some(1 << 31), step).take(8 * SHORT_BYTES_MAX + 32);
        let changes: HashSet<u32> = changes.collect();
        assert_eq!(changes.len(), 8 * SHORT_BYTES_MAX + 32);
        assert!(changes.iter().all(|change| !changes.contains(&(change ^ (1 << 31)))));
    }
}
