//! Sorts the ids of a new run in bounded memory, by an external merge sort.
//!
//! Sorted chunks are written to a temporary file, which is removed when the sorter is dropped.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;

use super::RunUid;
use super::files::Files;
use super::format::{self, PAGE_BYTES};
use super::pages::{self, ID_ENTRIES_MAX};
use beanpole_system::draft::DraftFile;
use beanpole_wal::error::{Context, Part, StorageError};

/// The pages of a chunk: 1 MiB, the most that the background writer may write in a step.
const CHUNK_PAGES: usize = 256;
const CHUNK_ENTRIES: usize = CHUNK_PAGES * ID_ENTRIES_MAX;

/// An id, and the ordinal of its record.
pub(super) type IdEntry = (u64, u32);

/// Takes ids in any order, and returns them sorted.
pub(super) struct IdSorter {
    files: Arc<Files>,
    uid: RunUid,
    entries: Vec<IdEntry>,
    spool: Option<DraftFile>,
    chunks: usize,
    /// Empty until the merge has begun.
    cursors: Vec<Cursor>,
    heads: BinaryHeap<Reverse<(IdEntry, usize)>>,
}

/// The position of the merge in a chunk.
struct Cursor {
    /// Those that are not read yet.
    pages: Range<usize>,
    entries: std::vec::IntoIter<IdEntry>,
}

impl IdSorter {
    pub(super) fn new(files: Arc<Files>, uid: RunUid) -> Self {
        let (cursors, heads) = (Vec::new(), BinaryHeap::new());
        Self { files, uid, entries: Vec::new(), spool: None, chunks: 0, cursors, heads }
    }

    /// Adds an id. Returns the number of bytes written: 0, or the length of a chunk.
    pub(super) fn push(&mut self, entry: IdEntry) -> Result<u64, StorageError> {
        self.entries.push(entry);
        if self.entries.len() < CHUNK_ENTRIES {
            return Ok(0);
        }
        self.spill()
    }

    /// The next ids, as many as fit in a page; empty at the end. Nothing may be pushed after the
    /// first call.
    pub(super) fn next_page(&mut self) -> Result<Vec<IdEntry>, StorageError> {
        if self.cursors.is_empty() {
            self.start_merge()?;
        }
        let mut page = Vec::with_capacity(ID_ENTRIES_MAX);
        while page.len() < ID_ENTRIES_MAX {
            let Some(Reverse((entry, position))) = self.heads.pop() else { break };
            self.advance(position)?;
            page.push(entry);
        }
        Ok(page)
    }

    /// Its memory, bytes.
    pub(super) fn heap_bytes(&self) -> usize {
        self.entries.capacity() * size_of::<IdEntry>() + self.chunks * PAGE_BYTES
    }

    fn spill(&mut self) -> Result<u64, StorageError> {
        self.entries.sort_unstable();
        let mut bytes = Vec::with_capacity(CHUNK_PAGES * PAGE_BYTES);
        let start = self.chunks * CHUNK_PAGES;
        for (position, entries) in self.entries.chunks(ID_ENTRIES_MAX).enumerate() {
            let at = (self.uid, page_at(start + position));
            bytes.extend_from_slice(&pages::id_page(at, 0, entries, false));
        }
        let path = self.path();
        let spool = DraftFile::get_or_create(&mut self.spool, &self.files.disk, &path);
        let spool = spool.context(Part::Run, "create", &path)?;
        spool.append(&bytes).context(Part::Run, "write", &path)?;
        self.chunks += 1;
        self.entries.clear();
        Ok(bytes.len() as u64)
    }

    fn start_merge(&mut self) -> Result<(), StorageError> {
        self.entries.sort_unstable();
        for chunk in 0..self.chunks {
            let pages = chunk * CHUNK_PAGES..(chunk + 1) * CHUNK_PAGES;
            self.cursors.push(Cursor { pages, entries: Vec::new().into_iter() });
        }
        let entries = std::mem::take(&mut self.entries).into_iter();
        self.cursors.push(Cursor { pages: 0..0, entries });
        (0..self.cursors.len()).try_for_each(|position| self.advance(position))
    }

    /// Adds the next id of the cursor at `position` to the heads, if it has one.
    fn advance(&mut self, position: usize) -> Result<(), StorageError> {
        let cursor = &mut self.cursors[position];
        if cursor.entries.as_slice().is_empty()
            && let Some(page) = cursor.pages.next()
        {
            self.cursors[position].entries = self.read_page(page)?.into_iter();
        }
        let head = self.cursors[position].entries.next();
        self.heads.extend(head.map(|head| Reverse((head, position))));
        Ok(())
    }

    fn read_page(&self, number: usize) -> Result<Vec<IdEntry>, StorageError> {
        let path = self.path();
        let file = self.spool.as_ref().expect("a chunk was written").file();
        let mut bytes = vec![0; PAGE_BYTES];
        file.read_exact_at(&mut bytes, page_at(number)).context(Part::Run, "read", &path)?;
        let page = pages::decode_id_page((self.uid, page_at(number)), &bytes);
        let damaged = Part::Run.damaged(path, page_at(number), "invalid id index page");
        page.map(|(_, entries)| entries).ok_or(damaged)
    }

    fn path(&self) -> PathBuf {
        self.files.dir.join(format::spool_name(self.uid))
    }
}

fn page_at(number: usize) -> u64 {
    (number * PAGE_BYTES) as u64
}
