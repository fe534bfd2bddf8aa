//! Merges the untaken records of several runs in sort order, for a compaction.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::sync::Arc;

use super::pages::Block;
use super::reader::RunFile;
use super::{Place, Stored, Tombstones};
use beanpole_wal::background::PIECE_BYTES_MAX;
use beanpole_wal::error::StorageError;

/// Merges the untaken records of runs.
pub(super) struct Merger {
    scans: Vec<Scan>,
    /// The scans by the places of their next records; `None` before the first call.
    heads: Option<BinaryHeap<Reverse<(Place, usize)>>>,
}

/// Reads one run from start to end, without the cache.
struct Scan {
    run: Arc<RunFile>,
    tombstones: Tombstones,
    /// The ordinal to continue from.
    next: u32,
    current: Option<Stored>,
    block: Option<Block>,
    /// What was read before this offset is dropped from the system's cache.
    forgotten: u64,
}

impl Merger {
    pub(super) fn new(inputs: &[(Arc<RunFile>, Tombstones)]) -> Self {
        let scan = |(run, tombstones): &(Arc<RunFile>, Tombstones)| Scan {
            run: run.clone(),
            tombstones: tombstones.clone(),
            next: 0,
            current: None,
            block: None,
            forgotten: run.footer.bodies_end,
        };
        Self { scans: inputs.iter().map(scan).collect(), heads: None }
    }

    pub(super) fn next(&mut self) -> Result<Option<Stored>, StorageError> {
        let mut heads = match self.heads.take() {
            Some(heads) => heads,
            None => self.start()?,
        };
        let Some(Reverse((_, position))) = heads.pop() else { return Ok(None) };
        let scan = &mut self.scans[position];
        let record = scan.current.take();
        heads.extend(scan.advance()?.map(|place| Reverse((place, position))));
        self.heads = Some(heads);
        Ok(record)
    }

    fn start(&mut self) -> Result<BinaryHeap<Reverse<(Place, usize)>>, StorageError> {
        let mut heads = BinaryHeap::new();
        for (position, scan) in self.scans.iter_mut().enumerate() {
            heads.extend(scan.advance()?.map(|place| Reverse((place, position))));
        }
        Ok(heads)
    }

    pub(super) fn heap_bytes(&self) -> usize {
        let block = |scan: &Scan| scan.block.as_ref().map_or(0, Block::resident_bytes);
        self.scans.iter().map(|scan| size_of::<Scan>() + block(scan)).sum()
    }
}

impl Scan {
    /// Advances to the next untaken record. Returns its place.
    fn advance(&mut self) -> Result<Option<Place>, StorageError> {
        let Some(ordinal) = self.tombstones.next_untaken(self.next) else {
            self.block = None;
            return Ok(None);
        };
        self.next = ordinal + 1;
        let block = match self.block.take().filter(|block| block.position(ordinal).is_some()) {
            Some(block) => block,
            None => self.read_block(ordinal)?,
        };
        let record = self.run.record_in(&block, ordinal)?;
        self.block = Some(block);
        let place = record.place;
        self.current = Some(record);
        Ok(Some(place))
    }

    fn read_block(&mut self, ordinal: u32) -> Result<Block, StorageError> {
        let entry = self.run.entry_of(ordinal)?;
        let block = self.run.read_block(&entry)?;
        if entry.offset - self.forgotten.min(entry.offset) >= PIECE_BYTES_MAX as u64 {
            let open = self.run.files.open(self.run.uid())?;
            open.file.forget_cached(self.forgotten..entry.offset);
            self.forgotten = entry.offset;
        }
        Ok(block)
    }
}
