//! Reads a file through a buffer that moves along.

use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use beanpole_system::disk::{DiskFile, open_to_read};

use super::error::LogError;

/// A part of a file in memory.
pub(super) struct Window {
    path: PathBuf,
    file: Arc<dyn DiskFile>,
    /// How much is read at once, bytes.
    step: usize,
    /// The offset of `buffer` in the file.
    start: u64,
    buffer: Vec<u8>,
}

impl Window {
    /// Opens a file, to read `step` bytes of it at a time.
    pub(super) fn open(path: &Path, step: usize) -> Result<Self, LogError> {
        let file = open_to_read(path).map_err(LogError::io("open", path))?;
        Ok(Self { path: path.to_owned(), file, step, start: 0, buffer: Vec::new() })
    }

    /// The length of the file, bytes.
    pub(super) fn file_length(&self) -> Result<u64, LogError> {
        self.file.length().map_err(LogError::io("read", &self.path))
    }

    /// The bytes from `offset` on: `length` of them, or fewer at the end of the file.
    pub(super) fn at(&mut self, offset: u64, length: usize) -> Result<&[u8], LogError> {
        let end = self.start + self.buffer.len() as u64;
        if offset < self.start || offset + length as u64 > end {
            self.fill(offset, length.max(self.step))?;
        }
        let from = usize::try_from(offset - self.start).expect("the window begins before");
        let to = self.buffer.len().min(from + length);
        Ok(&self.buffer[from.min(to)..to])
    }

    /// As [`at`](Self::at).
    pub(super) fn range(&mut self, range: &Range<u64>) -> Result<&[u8], LogError> {
        let length =
            usize::try_from(range.end - range.start).expect("a body is shorter than 2 GiB");
        self.at(range.start, length)
    }

    fn fill(&mut self, offset: u64, length: usize) -> Result<(), LogError> {
        // A short file does not need a whole step of zeroed memory.
        let rest = self.file_length()?.saturating_sub(offset);
        let length = usize::try_from(rest).map_or(length, |rest| rest.min(length));
        self.start = offset;
        self.buffer.resize(length, 0);
        let mut filled = 0;
        while filled < length {
            let read = self.file.read_at(&mut self.buffer[filled..], offset + filled as u64);
            match read.map_err(LogError::io("read", &self.path))? {
                0 => break,
                count => filled += count,
            }
        }
        self.buffer.truncate(filled);
        Ok(())
    }
}
