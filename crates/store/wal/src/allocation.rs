//! Makes a file hold space on the disk, so that no other program can take it.

use std::io;

use crate::background::PIECE_BYTES_MAX;
use beanpole_system::disk::DiskFile;

/// Lengthens a file to `length` bytes that hold their space, and syncs it. Where the file system cannot set space aside,
/// at most `written_max` bytes are added, because they have to be written.
///
/// # Errors
/// An error of the disk. The file then has its old length, if possible.
pub(crate) fn grow(file: &dyn DiskFile, length: u64, written_max: u64) -> io::Result<()> {
    let old = file.length()?;
    let grown = file.allocate(length).and_then(|()| match file.holds_space() {
        true => Ok(()),
        false => write_noise(file, old, length.min(old.saturating_add(written_max))),
    });
    // A failed allocation may have taken all that was free.
    grown.and_then(|()| file.sync_all()).inspect_err(|_| drop(file.set_length(old)))
}

/// Replaces all after `start` by bytes that cannot be compressed, up to `end`.
fn write_noise(file: &dyn DiskFile, start: u64, end: u64) -> io::Result<()> {
    // After a crash, the length must not count a hole.
    file.set_length(start)?;
    let mut state = beanpole_system::random::number() | 1;
    let mut piece = vec![0; PIECE_BYTES_MAX];
    for offset in (start..end).step_by(PIECE_BYTES_MAX) {
        for word in piece.as_chunks_mut().0 {
            // This is Marsaglia's xorshift.
            state ^= state << 13;
            state ^= state >> 7;
            state ^= state << 17;
            *word = state.to_le_bytes();
        }
        let bytes = (end - offset).min(PIECE_BYTES_MAX as u64);
        file.write_all_at(&piece[..bytes as usize], offset)?;
        file.sync_data()?;
        file.forget_cached(offset..offset + bytes);
    }
    Ok(())
}
