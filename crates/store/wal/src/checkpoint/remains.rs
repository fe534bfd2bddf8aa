//! Reads what is left of a damaged checkpoint.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;

use super::format::{
    BLOCK_BYTES, BLOCK_HEAD_BYTES, BLOCK_MAGIC, BlockFrame, BlockHead, RECORD_HEAD_BYTES,
};
use super::writer::RECORD_BYTES_MAX;
use crate::error::{Context, Part, StorageError};
use crate::search;
use beanpole_system::bytes_at::u32_at;
use beanpole_system::disk::{Disk, DiskFile};

/// The records in the intact blocks of a checkpoint, in order. Its head and its footer are not needed.
pub struct CheckpointRemains {
    file: Arc<dyn DiskFile>,
    path: PathBuf,
    frame: BlockFrame,
    /// Where the next block is looked for.
    offset: u64,
    block: Bytes,
}

impl CheckpointRemains {
    /// Opens the file of the checkpoint of `index`.
    ///
    /// # Errors
    /// An error of the disk.
    pub fn open(
        disk: &dyn Disk,
        path: &Path,
        cluster: u128,
        index: u64,
    ) -> Result<Self, StorageError> {
        let file = disk.open(path).context(Part::Checkpoint, "open", path)?;
        let (path, frame) = (path.to_owned(), BlockFrame::new(cluster, index));
        Ok(Self { file, path, frame, offset: 0, block: Bytes::new() })
    }

    /// Finds the next intact block.
    fn next_block(&mut self) -> std::io::Result<Option<Bytes>> {
        while let Some(found) = search::find(&*self.file, self.offset, BLOCK_MAGIC.to_le_bytes())? {
            self.offset = found + 1;
            let (rest, mut block) = (found..self.file.length()?, Vec::new());
            let is_possible = |head: &BlockHead| head.length <= BLOCK_BYTES + RECORD_BYTES_MAX;
            if self.frame.read(&*self.file, rest, &mut block, is_possible)?.is_some() {
                self.offset = found + block.len() as u64;
                return Ok(Some(Bytes::from(block).slice(BLOCK_HEAD_BYTES..)));
            }
        }
        Ok(None)
    }
}

impl Iterator for CheckpointRemains {
    type Item = Result<Bytes, StorageError>;

    fn next(&mut self) -> Option<Self::Item> {
        while self.block.len() < RECORD_HEAD_BYTES {
            match self.next_block().context(Part::Checkpoint, "read", &self.path).transpose()? {
                Ok(block) => self.block = block,
                Err(error) => return Some(Err(error)),
            }
        }
        let length = u32_at(&self.block.split_to(RECORD_HEAD_BYTES), 0) as usize;
        Some(Ok(self.block.split_to(length.min(self.block.len()))))
    }
}
