//! Sorts the ids of a new run in bounded memory, by an external merge sort.
//!
//! Sorted chunks are written to a temporary file, which is removed when the sorter is dropped.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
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
    merge: Option<Merge>,
}

struct Merge {
    cursors: Vec<Cursor>,
    heads: BinaryHeap<Reverse<(IdEntry, usize)>>,
}

/// The position of the merge in a chunk.
struct Cursor {
    page: usize,
    pages_end: usize,
    entries: std::vec::IntoIter<IdEntry>,
}

impl IdSorter {
    pub(super) fn new(files: Arc<Files>, uid: RunUid) -> Self {
        Self { files, uid, entries: Vec::new(), spool: None, chunks: 0, merge: None }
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
        if self.merge.is_none() {
            self.entries.sort_unstable();
            self.merge = Some(self.start_merge()?);
        }
        let mut page = Vec::with_capacity(ID_ENTRIES_MAX);
        while page.len() < ID_ENTRIES_MAX {
            let Some(entry) = self.next_entry()? else { break };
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
            bytes.extend_from_slice(&pages::id_page(at, 0, entries));
        }
        let path = self.path();
        let spool = DraftFile::get_or_create(&mut self.spool, &self.files.disk, &path);
        let spool = spool.context(Part::Run, "create", &path)?;
        spool.append(&bytes).context(Part::Run, "write", &path)?;
        self.chunks += 1;
        self.entries.clear();
        Ok(bytes.len() as u64)
    }

    fn start_merge(&mut self) -> Result<Merge, StorageError> {
        let mut merge = Merge { cursors: Vec::new(), heads: BinaryHeap::new() };
        for chunk in 0..self.chunks {
            let page = chunk * CHUNK_PAGES;
            let entries = Vec::new().into_iter();
            merge.cursors.push(Cursor { page, pages_end: page + CHUNK_PAGES, entries });
        }
        let entries = std::mem::take(&mut self.entries).into_iter();
        merge.cursors.push(Cursor { page: 0, pages_end: 0, entries });
        for position in 0..merge.cursors.len() {
            let head = self.advance(&mut merge.cursors[position])?;
            merge.heads.extend(head.map(|head| Reverse((head, position))));
        }
        Ok(merge)
    }

    fn next_entry(&mut self) -> Result<Option<IdEntry>, StorageError> {
        let mut merge = self.merge.take().expect("the merge was started");
        let entry = self.pop(&mut merge);
        self.merge = Some(merge);
        entry
    }

    fn pop(&self, merge: &mut Merge) -> Result<Option<IdEntry>, StorageError> {
        let Some(Reverse((entry, position))) = merge.heads.pop() else { return Ok(None) };
        let head = self.advance(&mut merge.cursors[position])?;
        merge.heads.extend(head.map(|head| Reverse((head, position))));
        Ok(Some(entry))
    }

    fn advance(&self, cursor: &mut Cursor) -> Result<Option<IdEntry>, StorageError> {
        if let Some(entry) = cursor.entries.next() {
            return Ok(Some(entry));
        }
        if cursor.page == cursor.pages_end {
            return Ok(None);
        }
        cursor.entries = self.read_page(cursor.page)?.into_iter();
        cursor.page += 1;
        Ok(cursor.entries.next())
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
