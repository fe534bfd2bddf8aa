//! Reads what is left of damaged run files, and changes nothing.

use std::sync::Arc;

use bytes::Bytes;

use super::files::{Files, RunOptions};
use super::format::{self, FOOTER_BYTES, Footer, PAGE_BYTES, Summary};
use super::pages::{self, BLOCK_BYTES_MAX, Block, FRAME_BYTES, PageKind};
use super::{BodyPointer, Place, RunUid, Tombstones};
use beanpole_system::bytes_at::u32_at;
use beanpole_wal::error::{Context, Part, StorageError};
use beanpole_wal::search;

/// The run files in a directory. Indexes, heads and feet are not needed to read their records.
pub struct RunRemains {
    files: Arc<Files>,
}

/// A record: its place, the caller's metadata, and the location of its body.
type Found = (Place, Bytes, BodyPointer);

impl RunRemains {
    /// Reads nothing yet.
    pub fn new(options: &RunOptions) -> Self {
        Self { files: Arc::new(Files::new(options)) }
    }

    /// All files in the directory, which may be missing.
    ///
    /// # Errors
    /// An error of the disk.
    pub fn uids(&self) -> Result<Vec<RunUid>, StorageError> {
        let Files { disk, dir, .. } = &*self.files;
        let names = search::list_if_there(&**disk, dir).context(Part::Run, "list", dir)?;
        Ok(names.iter().filter_map(|name| format::uid_of(name)).collect())
    }

    /// The records in the intact blocks of a file, except those that are `taken`.
    ///
    /// # Errors
    /// `Fault::Missing`, or an error of the disk.
    pub fn records(
        &self,
        uid: RunUid,
        taken: Option<Tombstones>,
    ) -> Result<impl Iterator<Item = Result<Found, StorageError>> + use<'_>, StorageError> {
        let references = self.references(uid)?;
        let mut offset = 0;
        let blocks = std::iter::from_fn(move || self.next_block(uid, &mut offset).transpose());
        Ok(blocks.flat_map(move |block| match block {
            Ok(block) => {
                of_block(uid, &block, taken.as_ref(), &references).into_iter().map(Ok).collect()
            }
            Err(error) => vec![Err(error)],
        }))
    }

    /// The ids of the records in a file, except those that are `taken`, as far as its pages of ids are intact.
    ///
    /// # Errors
    /// `Fault::Missing`, or an error of the disk.
    pub fn ids(&self, uid: RunUid, taken: Option<&Tombstones>) -> Result<Vec<u64>, StorageError> {
        let (mut offset, mut ids) = (0, Vec::new());
        while let Some(found) = self.find(uid, offset, PageKind::Ids)? {
            offset = found + 1;
            let Ok(page) = self.files.read(uid, found, PAGE_BYTES) else { break };
            if let Some((_, entries)) = pages::decode_id_page((uid, found), &page) {
                ids.extend(entries);
                offset = found + PAGE_BYTES as u64;
            }
        }
        let is_taken = |ordinal| taken.is_some_and(|taken| taken.is_taken(ordinal));
        Ok(ids.into_iter().filter(|(_, ordinal)| !is_taken(*ordinal)).map(|(id, _)| id).collect())
    }

    /// Reads a body and checks its checksum.
    ///
    /// # Errors
    /// As [`RunSet::body`](super::RunSet::body).
    pub fn body(&self, at: &BodyPointer) -> Result<Bytes, StorageError> {
        self.files.body(at, u64::MAX)
    }

    /// The files that have bodies of the records in this one. None if that cannot be read.
    fn references(&self, uid: RunUid) -> Result<Vec<RunUid>, StorageError> {
        let length = self.files.open(uid)?.file.length();
        let length = length.context(Part::Run, "measure", &self.files.path(uid))?;
        let read = || {
            let footer =
                self.files.read(uid, length.checked_sub(FOOTER_BYTES as u64)?, FOOTER_BYTES);
            let footer = Footer::decode(footer.ok()?.as_slice().try_into().ok()?)?;
            let bytes = self.files.read(uid, footer.summary_at, footer.summary_bytes() as usize);
            Some(Summary::decode(&bytes.ok()?, &footer)?.references)
        };
        Ok(read().unwrap_or_default())
    }

    /// The first offset, from `from` on, where a block or page of this kind may begin.
    fn find(&self, uid: RunUid, from: u64, kind: PageKind) -> Result<Option<u64>, StorageError> {
        let found = search::find(&*self.files.open(uid)?.file, from, kind.magic().to_le_bytes());
        found.context(Part::Run, "read", &self.files.path(uid))
    }

    /// Finds the next intact block from `offset` on, which is moved behind it.
    fn next_block(&self, uid: RunUid, offset: &mut u64) -> Result<Option<Block>, StorageError> {
        while let Some(found) = self.find(uid, *offset, PageKind::Records)? {
            *offset = found + 1;
            let Ok(frame) = self.files.read(uid, found, FRAME_BYTES) else { break };
            let bytes = FRAME_BYTES.saturating_add(u32_at(&frame, 16) as usize);
            if bytes > BLOCK_BYTES_MAX {
                continue;
            }
            let Ok(block) = self.files.read(uid, found, bytes) else { continue };
            if let Some(block) = Block::decode((uid, found), block) {
                *offset = found + bytes as u64;
                return Ok(Some(block));
            }
        }
        Ok(None)
    }
}

fn of_block(
    uid: RunUid,
    block: &Block,
    taken: Option<&Tombstones>,
    references: &[RunUid],
) -> Vec<Found> {
    let is_taken = |ordinal: u32| taken.is_some_and(|taken| taken.is_taken(ordinal));
    let ordinals = (block.first..).zip(0..block.count());
    let records = ordinals.filter(|(ordinal, _)| !is_taken(*ordinal)).map(|(_, position)| {
        let record = block.record(position);
        let file = match record.file.checked_sub(1) {
            None => Some(uid),
            Some(position) => references.get(position as usize).copied(),
        };
        // Without its list, nobody knows in which file the body is. It is not in this one, and no body is there.
        let file = file.unwrap_or(RunUid(0));
        let (offset, length, crc) = (record.offset, record.length, record.crc);
        (record.place, record.facts, BodyPointer { file, offset, length, crc })
    });
    records.collect()
}
