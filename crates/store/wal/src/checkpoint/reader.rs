//! Reads and verifies a checkpoint, one block at a time.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use crc32fast::Hasher;

use super::content::Content;
use super::format::{
    BLOCK_HEAD_BYTES, BlockFrame, CheckpointHead, CheckpointInfo, FOOTER_BYTES, Footer, HEAD_BYTES,
    Head, IncomingId, RECORD_HEAD_BYTES, VERSION, index_of,
};
use crate::error::{Context, Fault, Part, StorageError};
use beanpole_planted::{self as planted, Bug};
use beanpole_system::bytes_at::u32_at;
use beanpole_system::disk::{Disk, DiskFile};

/// An open checkpoint. Keeps one block in memory: 64 KiB, or one long record.
///
/// The checksum of each record is verified before it is returned. That no record is missing is
/// certain only when [`next_record`](Self::next_record) has returned `None`.
pub struct CheckpointReader {
    file: Arc<dyn DiskFile>,
    path: PathBuf,
    info: CheckpointInfo,
    footer: Footer,
    frame: BlockFrame,
    hasher: Hasher,
    /// The offset of the next block in the file.
    offset: u64,
    /// The blocks and records that were read.
    blocks: u64,
    records: u64,
    block: Vec<u8>,
    /// The offset of the next record in the block.
    at: usize,
    /// The records in the block that are not yet read.
    left: u32,
}

impl CheckpointReader {
    /// Opens the file of a checkpoint.
    ///
    /// # Errors
    /// When its head or its footer is damaged, it is another checkpoint, or an error of the disk.
    pub fn open(
        disk: &dyn Disk,
        path: &Path,
        cluster: u128,
        index: u64,
    ) -> Result<Self, StorageError> {
        let damaged = |offset, why: &str| Part::Checkpoint.damaged(path, offset, why);
        let file = disk.open(path).context(Part::Checkpoint, "open", path)?;
        let file_bytes = file.length().context(Part::Checkpoint, "measure", path)?;
        let (head, hasher) = read_head(&*file, path, file_bytes)?;
        if head.cluster != cluster {
            return Err(Part::Checkpoint.foreign(path, cluster, head.cluster));
        }
        if head.applied_index != index {
            return Err(damaged(0, "invalid header"));
        }
        let offset = (HEAD_BYTES + head.meta.len()) as u64;
        let before = file_bytes.checked_sub(FOOTER_BYTES as u64).filter(|before| *before >= offset);
        let before = before.ok_or_else(|| damaged(file_bytes, "the file is truncated"))?;
        let read_footer = |at| {
            let mut bytes = [0; FOOTER_BYTES];
            file.read_exact_at(&mut bytes, at).context(Part::Checkpoint, "read", path)?;
            Ok::<_, StorageError>(Footer::decode(&bytes))
        };
        let footer = read_footer(before)?.filter(|it| (offset..=before).contains(&it.before));
        let footer = footer.ok_or_else(|| damaged(before, "invalid footer"))?;
        // In a file that is longer than its content, that was a copy of the footer.
        let file_bytes = footer.before + FOOTER_BYTES as u64;
        if footer.before < before && read_footer(footer.before)? != Some(footer) {
            return Err(damaged(footer.before, "invalid footer"));
        }
        let (records, file_crc) = (footer.records, footer.file_crc);
        Ok(Self {
            file,
            path: path.to_path_buf(),
            frame: BlockFrame::new(cluster, index),
            info: CheckpointInfo { head, records, file_bytes, file_crc },
            footer,
            hasher,
            offset,
            blocks: 0,
            records: 0,
            block: Vec::new(),
            at: 0,
            left: 0,
        })
    }

    /// The description of the checkpoint.
    pub fn info(&self) -> &CheckpointInfo {
        &self.info
    }

    /// The bytes of the checkpoint, without the unused rest of its file. They stay readable after it is removed. If the
    /// file is overwritten by a newer checkpoint, reads fail.
    pub fn into_content(self) -> Arc<dyn DiskFile> {
        let (index, length) = (self.info.head.applied_index, self.info.file_bytes);
        Arc::new(Content { file: self.file, index, length })
    }

    /// The next record; `None` at the end, when the whole file is verified.
    ///
    /// # Errors
    /// `Fault::Damaged`, or an error of the disk. Nothing can be read after that.
    pub fn next_record(&mut self) -> Result<Option<&[u8]>, StorageError> {
        while self.left == 0 {
            if !self.next_block()? {
                return Ok(None);
            }
        }
        let range = self.record_range().ok_or_else(|| self.bad_block(self.blocks - 1))?;
        self.left -= 1;
        self.records += 1;
        self.at = range.end;
        if self.left == 0 && self.at != self.block.len() {
            return Err(self.bad_block(self.blocks - 1));
        }
        Ok(Some(&self.block[range]))
    }

    /// Reads and verifies the whole file.
    ///
    /// # Errors
    /// As [`next_record`](Self::next_record).
    pub fn verify(mut self) -> Result<CheckpointInfo, StorageError> {
        while self.verify_block()? {}
        Ok(self.info)
    }

    /// Reads and verifies one block. Returns false at the end of the file.
    pub(super) fn verify_block(&mut self) -> Result<bool, StorageError> {
        if !self.next_block()? {
            return Ok(false);
        }
        while self.left > 0 {
            self.next_record()?;
        }
        Ok(true)
    }

    fn record_range(&self) -> Option<std::ops::Range<usize>> {
        let start = self.at.checked_add(RECORD_HEAD_BYTES)?;
        let length = self.block.get(self.at..start).map(|head| u32_at(head, 0) as usize)?;
        let end = start.checked_add(length)?;
        (end <= self.block.len()).then_some(start..end)
    }

    /// Reads and checks the next block, or the footer.
    fn next_block(&mut self) -> Result<bool, StorageError> {
        if self.offset == self.footer.before {
            self.check_footer()?;
            return Ok(false);
        }
        let number = self.blocks;
        let rest = self.offset..self.footer.before;
        let head = self.frame.read(&*self.file, rest, &mut self.block, |it| it.number == number);
        let head = head.context(Part::Checkpoint, "read", &self.path)?;
        let head = head.ok_or_else(|| self.bad_block(number))?;
        self.hasher.update(&self.block);
        let end = self.offset + self.block.len() as u64;
        self.file.forget_cached(self.offset..end);
        (self.offset, self.at, self.left) = (end, BLOCK_HEAD_BYTES, head.records);
        self.blocks += 1;
        Ok(true)
    }

    fn check_footer(&self) -> Result<(), StorageError> {
        let found = Footer {
            file_crc: self.hasher.clone().finalize(),
            records: self.records,
            blocks: self.blocks,
            before: self.offset,
        };
        if found == self.footer || planted::is(Bug::CheckpointCrcIgnored) {
            return Ok(());
        }
        Err(Part::Checkpoint.damaged(&self.path, self.footer.before, "invalid footer"))
    }

    fn bad_block(&self, number: u64) -> StorageError {
        let why = format!("invalid block {number}");
        Part::Checkpoint.damaged(&self.path, self.offset, why)
    }
}

/// The cluster that the checkpoints in `dir` name, if the head of one can be read.
pub fn any_cluster(disk: &dyn Disk, dir: &Path) -> Option<u128> {
    disk.list(dir).ok()?.iter().filter(|name| index_of(name).is_some()).find_map(|name| {
        let path = dir.join(name);
        let file = disk.open(&path).ok()?;
        Some(read_head(&*file, &path, file.length().ok()?).ok()?.0.cluster)
    })
}

/// The length of the undamaged part of an incomplete file: the head, and the complete blocks after
/// it.
pub(super) fn valid_prefix(
    file: &dyn DiskFile,
    path: &Path,
    id: IncomingId,
) -> Result<u64, StorageError> {
    let file_bytes = file.length().context(Part::Checkpoint, "measure", path)?;
    let head = match read_head(file, path, file_bytes) {
        Ok((head, _)) => head,
        Err(StorageError {
            fault: Fault::Damaged { .. } | Fault::UnknownVersion { .. }, ..
        }) => {
            return Ok(0);
        }
        Err(error) => return Err(error),
    };
    if (head.cluster, head.applied_index) != (id.cluster, id.index) {
        return Ok(0);
    }
    let frame = BlockFrame::new(id.cluster, id.index);
    let mut offset = (HEAD_BYTES + head.meta.len()) as u64;
    let mut block = Vec::new();
    for number in 0.. {
        let read = frame.read(file, offset..file_bytes, &mut block, |it| it.number == number);
        if read.context(Part::Checkpoint, "read", path)?.is_none() {
            break;
        }
        offset += block.len() as u64;
    }
    file.forget_cached(0..offset);
    Ok(offset)
}

/// Reads head and meta. Returns them with the hasher of the file, which includes their bytes.
fn read_head(
    file: &dyn DiskFile,
    path: &Path,
    file_bytes: u64,
) -> Result<(CheckpointHead, Hasher), StorageError> {
    let damaged = |why: &str| Part::Checkpoint.damaged(path, 0, why);
    let mut bytes = [0; HEAD_BYTES];
    match file.read_exact_at(&mut bytes, 0) {
        Err(error) if error.kind() == ErrorKind::UnexpectedEof => {
            return Err(damaged("the file is truncated"));
        }
        read => read.context(Part::Checkpoint, "read", path)?,
    }
    let head = Head::decode(&bytes).ok_or_else(|| damaged("invalid header"))?;
    if head.version != VERSION {
        let (found, known) = (head.version, VERSION);
        return Err(Part::Checkpoint.fault(path, Fault::UnknownVersion { found, known }));
    }
    if ((HEAD_BYTES + head.meta_bytes) as u64) > file_bytes {
        return Err(damaged("the file is truncated"));
    }
    let mut meta = vec![0; head.meta_bytes];
    file.read_exact_at(&mut meta, HEAD_BYTES as u64).context(Part::Checkpoint, "read", path)?;
    let mut hasher = Hasher::new();
    hasher.update(&bytes);
    hasher.update(&meta);
    let head = head.with_meta(meta).ok_or_else(|| damaged("invalid header"))?;
    Ok((head, hasher))
}
