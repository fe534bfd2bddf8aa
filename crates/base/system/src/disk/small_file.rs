//! Settings, keys and other files that are read as a whole.

use std::io::{self, ErrorKind};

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

/// The error for a file that exceeds the limit of its reader.
pub fn too_large(bytes_max: u64) -> io::Error {
    io::Error::new(
        ErrorKind::FileTooLarge,
        format!("the file is too large: the limit is {bytes_max} bytes"),
    )
}
