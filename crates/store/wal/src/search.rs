//! Searches a directory that may be missing, and a damaged file for the next intact part.

use std::io;
use std::path::Path;

use memchr::memmem;

use beanpole_system::disk::{Disk, DiskFile};

/// The size of a read.
const CHUNK_BYTES: u64 = 128 << 10;

/// The first offset, from `from` on, where the file has the bytes `magic`.
///
/// # Errors
/// An error of the disk.
pub fn find(file: &dyn DiskFile, from: u64, magic: [u8; 4]) -> io::Result<Option<u64>> {
    let end = file.length()?;
    let mut offset = from;
    let mut chunk = Vec::new();
    while end.saturating_sub(offset) >= magic.len() as u64 {
        chunk.resize((end - offset).min(CHUNK_BYTES) as usize, 0);
        file.read_exact_at(&mut chunk, offset)?;
        if let Some(position) = memmem::find(&chunk, &magic) {
            return Ok(Some(offset + position as u64));
        }
        // The next chunk begins with the last bytes of this one, which may be the first of `magic`.
        offset += (chunk.len() - magic.len() + 1) as u64;
    }
    Ok(None)
}

/// The names in a directory. A missing one is empty.
///
/// # Errors
/// Another error of the disk.
pub fn list_if_there(disk: &dyn Disk, dir: &Path) -> io::Result<Vec<String>> {
    match disk.list(dir) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
        listed => listed,
    }
}
