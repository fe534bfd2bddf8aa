//! Reads little-endian integers at fixed offsets, for the formats on disk.

/// The `u32` at offset `at`.
///
/// # Panics
///
/// When `bytes` ends before its last byte.
pub fn u32_at(bytes: &[u8], at: usize) -> u32 {
    u32::from_le_bytes(bytes[at..at + 4].try_into().expect("the slice has four bytes"))
}

/// The `u64` at offset `at`.
///
/// # Panics
///
/// When `bytes` ends before its last byte.
pub fn u64_at(bytes: &[u8], at: usize) -> u64 {
    u64::from_le_bytes(bytes[at..at + 8].try_into().expect("the slice has eight bytes"))
}

/// The `u128` at offset `at`.
///
/// # Panics
///
/// When `bytes` ends before its last byte.
pub fn u128_at(bytes: &[u8], at: usize) -> u128 {
    u128::from_le_bytes(bytes[at..at + 16].try_into().expect("the slice has sixteen bytes"))
}

/// The CRC-32 of a header, without bytes 8 to 11, where the header has its CRC.
pub fn head_crc(head: &[u8]) -> u32 {
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(&head[0..8]);
    hasher.update(&head[12..]);
    hasher.finalize()
}
