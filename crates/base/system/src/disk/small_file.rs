//! Reads settings, keys and other files that fit into memory.

use std::fs::File;
use std::io::{self, ErrorKind, Read};
use std::os::unix::fs::MetadataExt;
use std::path::Path;

/// The contents and the mode of a small file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SmallFile {
    /// The contents.
    pub bytes: Vec<u8>,
    /// Its permission bits.
    pub mode: u32,
    /// The id of the user that owns it.
    pub owner: u32,
}

/// Reads a file of at most `bytes_max` bytes. Unlike [`Disk::open`](super::Disk::open), needs no write permission.
///
/// # Errors
/// `FileTooLarge`, or an error of the system.
pub fn read_small_file(path: &Path, bytes_max: u64) -> io::Result<SmallFile> {
    let file = File::open(path)?;
    let metadata = file.metadata()?;
    // An empty buffer would grow in small steps, with a system call for each.
    let mut bytes = Vec::with_capacity(4096);
    file.take(bytes_max.saturating_add(1)).read_to_end(&mut bytes)?;
    if bytes.len() as u64 > bytes_max {
        return Err(too_large(bytes_max));
    }
    Ok(SmallFile { bytes, mode: metadata.mode() & 0o7777, owner: metadata.uid() })
}

/// The error for a file that exceeds the limit of its reader.
pub fn too_large(bytes_max: u64) -> io::Error {
    io::Error::new(
        ErrorKind::FileTooLarge,
        format!("the file is too large: the limit is {bytes_max} bytes"),
    )
}
