//! What the headers and footers of all files share: a magic number in bytes 0 to 7, and a CRC in bytes 8 to 11.

use beanpole_system::bytes_at::{head_crc, u32_at, u64_at};

use crate::flipped_bit::Fields;

/// Completes a header whose other fields are written.
pub fn seal<const N: usize>(head: [u8; N], magic: u64) -> [u8; N] {
    seal_with(head, magic, false)
}

/// Like [`seal`]. If it `has_sum`, its last four bytes become the sum that confirms a [correction](crate::flipped_bit).
pub fn seal_with<const N: usize>(mut head: [u8; N], magic: u64, has_sum: bool) -> [u8; N] {
    head[0..8].copy_from_slice(&magic.to_le_bytes());
    if has_sum {
        Fields::of_head(N).write_sum(&mut head);
    }
    let crc = head_crc(&head);
    head[8..12].copy_from_slice(&crc.to_le_bytes());
    head
}

/// Whether a header has this magic number and the right CRC.
pub fn is_sealed(head: &[u8], magic: u64) -> bool {
    u64_at(head, 0) == magic && u32_at(head, 8) == head_crc(head)
}
