//! A checkpoint as a sequence of bytes, for those who copy it without verifying it.

use std::io::{self, ErrorKind};
use std::ops::Range;
use std::sync::Arc;

use super::format::{HEAD_BYTES, Head};
use beanpole_system::disk::DiskFile;

/// The file of a checkpoint up to the end of its footer. It can only be read.
pub(super) struct Content {
    pub(super) file: Arc<dyn DiskFile>,
    pub(super) index: u64,
    pub(super) length: u64,
}

impl DiskFile for Content {
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        let length = self.length.saturating_sub(offset).min(buffer.len() as u64);
        let count = self.file.read_at(&mut buffer[..length as usize], offset)?;
        // A file is overwritten from its start, so bytes that were read before an unchanged head are the old ones.
        let mut head = [0; HEAD_BYTES];
        self.file.read_exact_at(&mut head, 0)?;
        match Head::decode(&head).is_some_and(|head| head.index == self.index) {
            true => Ok(count),
            false => Err(io::Error::other(
                "the checkpoint is damaged, or its file was reused on a full disk",
            )),
        }
    }

    fn write_at(&self, _: &[u8], _: u64) -> io::Result<usize> {
        Err(ErrorKind::Unsupported.into())
    }

    fn sync_data(&self) -> io::Result<()> {
        self.file.sync_data()
    }

    fn sync_all(&self) -> io::Result<()> {
        self.file.sync_all()
    }

    fn length(&self) -> io::Result<u64> {
        Ok(self.length)
    }

    fn set_length(&self, _: u64) -> io::Result<()> {
        Err(ErrorKind::Unsupported.into())
    }

    fn allocate(&self, _: u64) -> io::Result<()> {
        Err(ErrorKind::Unsupported.into())
    }

    fn will_read(&self, range: Range<u64>) {
        self.file.will_read(range);
    }

    fn forget_cached(&self, range: Range<u64>) {
        self.file.forget_cached(range);
    }
}
