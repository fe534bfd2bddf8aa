//! Reads the file of a run. One flipped bit in anything but a body is corrected in memory (`mend`).

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;

use super::check::RunCheck;
use super::excerpts::Advance;
use super::files::{Files, Page};
use super::format::{self, FOOTER_BYTES, Footer, HEAD_BYTES, PAGE_BYTES, Summary, VERSION};
use super::mend;
use super::pages::{self, BLOCK_BYTES_MAX, Block, BlockEntry, BlockRecord};
use super::{BodyPointer, Place, RunUid, Stored};
use beanpole_wal::background::PIECE_BYTES_MAX;
use beanpole_wal::error::{Context, Fault, Part, StorageError};
use beanpole_wal::flipped_bit;

/// A durable run. Its footer is verified. Its summary is empty if only its bodies are needed.
pub(super) struct RunFile {
    pub(super) files: Arc<Files>,
    pub(super) footer: Footer,
    pub(super) summary: Summary,
}

/// The part of a file that is needed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Content {
    /// Records and bodies.
    All,
    /// Bodies only.
    Bodies,
}

impl RunFile {
    /// Opens a file that a checkpoint lists, with its length and the checksum of its footer.
    pub(super) fn open(
        files: &Arc<Files>,
        uid: RunUid,
        (file_bytes, foot_crc): (u64, u32),
        content: Content,
    ) -> Result<Self, StorageError> {
        let footer_at = file_bytes.saturating_sub(FOOTER_BYTES as u64);
        let open = files.open(uid)?;
        let length = open.file.length().context(Part::Run, "measure", &files.path(uid))?;
        if length != file_bytes || length < (HEAD_BYTES + FOOTER_BYTES) as u64 {
            return Err(files.damaged(uid, length, "the file is truncated"));
        }
        let mut footer = files.read(uid, footer_at, FOOTER_BYTES)?;
        flipped_bit::correct_head(&mut footer);
        let footer = Footer::decode(footer.as_slice().try_into().expect("read with that length"));
        let footer = footer.ok_or_else(|| files.damaged(uid, footer_at, "invalid footer"))?;
        check_footer(files, uid, &footer)?;
        if footer.file_bytes != file_bytes || footer.crc() != foot_crc {
            return Err(files.damaged(uid, footer_at, "invalid footer"));
        }
        let mut head = files.read(uid, 0, HEAD_BYTES)?;
        flipped_bit::correct_head(&mut head);
        if !format::is_head_of(head.as_slice().try_into().expect("read with that length"), uid) {
            return Err(files.damaged(uid, 0, "invalid header"));
        }
        let mut summary = Summary::default();
        if content == Content::All {
            let mut bytes = files.read(uid, footer.summary_at, footer.summary_bytes() as usize)?;
            mend::correct_summary(&mut bytes, &footer);
            let damaged = || files.damaged(uid, footer.summary_at, "invalid summary");
            summary = Summary::decode(&bytes, &footer).ok_or_else(damaged)?;
        }
        Ok(Self { files: files.clone(), footer, summary })
    }

    pub(super) fn uid(&self) -> RunUid {
        self.footer.uid
    }

    /// Other files that have bodies of these records.
    pub(super) fn references(&self) -> &[RunUid] {
        &self.summary.references
    }

    /// The place of the first record.
    pub(super) fn first(&self) -> Option<Place> {
        self.summary.tops.first().map(|top| top.place)
    }

    /// The number of records for which `is_before` is true. These must be the first ones. Reads at
    /// most an index page and a block.
    pub(super) fn partition(
        &self,
        is_before: impl Fn(&Place) -> bool,
    ) -> Result<u32, StorageError> {
        let Some(entry) = self.partition_entry(&is_before)? else { return Ok(0) };
        let block = self.block(&entry)?;
        Ok(block.first + u32::try_from(block.partition(is_before)).expect("a block is small"))
    }

    /// Has the system read the pages that [`partition`](Self::partition) needs in all these files in parallel.
    pub(super) fn expect_partitions(files: &[Arc<Self>], is_before: impl Fn(&Place) -> bool) {
        if files.len() < 2 {
            return;
        }
        for file in files {
            file.partition_page(&is_before)
                .into_iter()
                .for_each(|page| file.expect_index_page(page));
        }
        for file in files {
            if let Ok(Some(entry)) = file.partition_entry(&is_before) {
                file.expect_block(&entry);
            }
        }
    }

    /// The index page of the last record for which `is_before` is true.
    fn partition_page(&self, is_before: impl Fn(&Place) -> bool) -> Option<usize> {
        self.summary.tops.partition_point(|top| is_before(&top.place)).checked_sub(1)
    }

    /// The block of that record.
    fn partition_entry(
        &self,
        is_before: impl Fn(&Place) -> bool,
    ) -> Result<Option<BlockEntry>, StorageError> {
        let Some(page) = self.partition_page(&is_before) else { return Ok(None) };
        let index = self.index_page(page)?;
        let blocks = index.partition_point(|entry| is_before(&entry.place));
        Ok(Some(index[blocks.saturating_sub(1)]))
    }

    /// The record with this ordinal, which must exist.
    pub(super) fn record(&self, ordinal: u32) -> Result<Stored, StorageError> {
        let cached = self.files.excerpts.lock().record((self.uid(), ordinal));
        if let Some(record) = cached {
            return self.resolve(record);
        }
        let block = self.block(&self.entry_of(ordinal)?)?;
        self.record_in(&block, ordinal)
    }

    /// The place of the record with this ordinal, which must exist.
    pub(super) fn place(&self, ordinal: u32) -> Result<Place, StorageError> {
        let entry = self.entry_of(ordinal)?;
        let block = self.block(&entry)?;
        Ok(block.place(self.position(&block, ordinal)?))
    }

    /// The place of the record that a cursor moves to. Caches the records that it will reach next.
    pub(super) fn advance(&self, step: Advance) -> Result<Place, StorageError> {
        let Advance { group, from, to, groups } = step;
        if let Some(place) = self.files.excerpts.lock().advance((self.uid(), from), to) {
            return Ok(place);
        }
        let block = self.block(&self.entry_of(to)?)?;
        let position = self.position(&block, to)?;
        let bytes_max = self.files.excerpts.lock().share(groups);
        if let Some(excerpt) = block.excerpt(position, group, bytes_max) {
            self.files.cache_excerpt((self.uid(), to), excerpt);
        }
        Ok(block.place(position))
    }

    /// The lowest and the highest id.
    pub(super) fn id_span(&self) -> (u64, u64) {
        let ranges = &self.summary.id_ranges;
        ranges.first().zip(ranges.last()).map_or((1, 0), |(first, last)| (first.0, last.1))
    }

    /// The ordinal of an id. Reads at most one page of the id index.
    pub(super) fn find(&self, id: u64) -> Result<Option<u32>, StorageError> {
        let Some(number) = self.page_of_id(id) else { return Ok(None) };
        let ids = self.id_page(number)?;
        let found = ids.binary_search_by_key(&id, |(id, _)| *id);
        let ordinal = found.ok().map(|position| ids[position].1);
        if ordinal.is_some_and(|ordinal| ordinal >= self.footer.records) {
            return Err(self.damaged(self.id_page_at(number), "invalid id index page"));
        }
        Ok(ordinal)
    }

    /// Has the system begin to read the page that [`find`](Self::find) needs.
    pub(super) fn expect_id(&self, id: u64) {
        if let Some(number) = self.page_of_id(id) {
            let offset = self.id_page_at(number);
            self.files.expect((self.uid(), offset), PAGE_BYTES as u64);
        }
    }

    /// Has the system begin to read the block that [`record`](Self::record) needs.
    pub(super) fn expect_record(&self, ordinal: u32) {
        if let Ok(entry) = self.entry_of(ordinal) {
            self.expect_block(&entry);
        }
    }

    /// Has the system begin to read the index page that [`expect_record`](Self::expect_record) needs.
    pub(super) fn expect_entry(&self, ordinal: u32) {
        self.expect_index_page(self.page_of_ordinal(ordinal));
    }

    fn expect_index_page(&self, number: usize) {
        self.files.expect((self.uid(), self.index_page_at(number)), PAGE_BYTES as u64);
    }

    fn expect_block(&self, entry: &BlockEntry) {
        self.files.expect((self.uid(), entry.offset), u64::from(entry.length));
    }

    pub(super) fn body(&self, at: &BodyPointer) -> Result<Bytes, StorageError> {
        self.files.body(at, self.footer.bodies_end)
    }

    /// The length of all bodies.
    pub(super) fn bodies_bytes(&self) -> u64 {
        self.footer.bodies_end - HEAD_BYTES as u64
    }

    /// The length of all blocks of records.
    pub(super) fn records_bytes(&self) -> u64 {
        self.footer.index_at - self.footer.bodies_end
    }

    /// Reads the whole file and checks its checksum. Counts the bytes in `progress`.
    pub(super) fn verify(&self, progress: &AtomicU64) -> Result<(), StorageError> {
        let file = Arc::clone(&self.files.open(self.uid())?.file);
        let mut check = RunCheck::new(file, &self.files.path(self.uid()), self.uid())?;
        while let bytes @ 1.. = check.step(PIECE_BYTES_MAX)? {
            progress.fetch_add(bytes as u64, Ordering::Relaxed);
        }
        Ok(())
    }

    /// Reads all pages and blocks, and checks their checksums.
    pub(super) fn verify_records(&self) -> Result<(), StorageError> {
        for page in 0..self.summary.tops.len() {
            self.index_page(page)?.iter().try_for_each(|entry| self.read_block(entry).map(drop))?;
        }
        (0..self.summary.id_ranges.len()).try_for_each(|page| self.id_page(page).map(drop))
    }

    /// The memory that it has allocated, bytes.
    pub(super) fn heap_bytes(&self) -> usize {
        self.summary.heap_bytes()
    }

    /// The index entry of the block that has this ordinal.
    pub(super) fn entry_of(&self, ordinal: u32) -> Result<BlockEntry, StorageError> {
        let index = self.index_page(self.page_of_ordinal(ordinal))?;
        let blocks = index.partition_point(|entry| entry.first <= ordinal);
        Ok(index[blocks.saturating_sub(1)])
    }

    /// Reads a block without the cache.
    pub(super) fn read_block(&self, entry: &BlockEntry) -> Result<Block, StorageError> {
        let damaged = || self.damaged(entry.offset, "invalid block");
        if entry.length as usize > BLOCK_BYTES_MAX {
            return Err(damaged());
        }
        let at = (self.uid(), entry.offset);
        let decode = |bytes| Block::decode(at, bytes);
        let block = self.read_page(at, entry.length as usize, decode)?;
        block.filter(|block| block.first == entry.first).ok_or_else(damaged)
    }

    pub(super) fn record_in(&self, block: &Block, ordinal: u32) -> Result<Stored, StorageError> {
        self.resolve(block.record(self.position(block, ordinal)?))
    }

    /// Names the file of a record's body.
    fn resolve(&self, record: BlockRecord) -> Result<Stored, StorageError> {
        let file = match record.file.checked_sub(1) {
            None => Some(self.uid()),
            Some(position) => self.summary.references.get(position as usize).copied(),
        };
        let file = file.ok_or_else(|| self.damaged(self.footer.bodies_end, "invalid block"))?;
        let body =
            BodyPointer { file, offset: record.offset, length: record.length, crc: record.crc };
        Ok(Stored { place: record.place, facts: record.facts, body })
    }

    fn position(&self, block: &Block, ordinal: u32) -> Result<usize, StorageError> {
        block
            .position(ordinal)
            .ok_or_else(|| self.damaged(self.footer.index_at, "invalid position index page"))
    }

    fn block(&self, entry: &BlockEntry) -> Result<Arc<Block>, StorageError> {
        let key = (self.uid(), entry.offset);
        if let Some(Page::Records(block)) = self.files.cached(key) {
            return Ok(block);
        }
        let block = Arc::new(self.read_block(entry)?);
        self.files.cache(key, Page::Records(block.clone()));
        Ok(block)
    }

    fn index_page(&self, number: usize) -> Result<Arc<Vec<BlockEntry>>, StorageError> {
        let offset = self.index_page_at(number);
        let key = (self.uid(), offset);
        if let Some(Page::Index(page)) = self.files.cached(key) {
            return Ok(page);
        }
        let decode = |bytes: Vec<u8>| pages::decode_index_page(key, &bytes);
        let page = self.read_page(key, PAGE_BYTES, decode)?;
        let page = page.filter(|(found, _)| *found as usize == number);
        let (_, entries) =
            page.ok_or_else(|| self.damaged(offset, "invalid position index page"))?;
        let page = Arc::new(entries);
        self.files.cache(key, Page::Index(page.clone()));
        Ok(page)
    }

    fn id_page(&self, number: usize) -> Result<Arc<Vec<(u64, u32)>>, StorageError> {
        let offset = self.id_page_at(number);
        let key = (self.uid(), offset);
        if let Some(Page::Ids(page)) = self.files.cached(key) {
            return Ok(page);
        }
        let decode = |bytes: Vec<u8>| pages::decode_id_page(key, &bytes);
        let page = self.read_page(key, PAGE_BYTES, decode)?;
        let page = page.filter(|(found, _)| *found as usize == number);
        let (_, entries) = page.ok_or_else(|| self.damaged(offset, "invalid id index page"))?;
        let page = Arc::new(entries);
        self.files.cache(key, Page::Ids(page.clone()));
        Ok(page)
    }

    /// Reads a block or page; `None` if it is damaged beyond a correction. An intact one is hashed only once.
    fn read_page<T>(
        &self,
        (uid, offset): (RunUid, u64),
        length: usize,
        decode: impl Fn(Vec<u8>) -> Option<T>,
    ) -> Result<Option<T>, StorageError> {
        if let Some(page) = decode(self.files.read(uid, offset, length)?) {
            return Ok(Some(page));
        }
        let mut bytes = self.files.read(uid, offset, length)?;
        pages::correct_page((uid, offset), &mut bytes);
        Ok(decode(bytes))
    }

    /// The only page that can have this id, if there is one.
    pub(super) fn page_of_id(&self, id: u64) -> Option<usize> {
        let ranges = &self.summary.id_ranges;
        let number = ranges.partition_point(|(_, last)| *last < id);
        ranges.get(number).is_some_and(|(first, _)| *first <= id).then_some(number)
    }

    fn page_of_ordinal(&self, ordinal: u32) -> usize {
        self.summary.tops.partition_point(|top| top.first <= ordinal).saturating_sub(1)
    }

    fn index_page_at(&self, number: usize) -> u64 {
        self.footer.index_at + (number * PAGE_BYTES) as u64
    }

    fn id_page_at(&self, number: usize) -> u64 {
        self.footer.ids_at + (number * PAGE_BYTES) as u64
    }

    fn damaged(&self, offset: u64, why: &str) -> StorageError {
        self.files.damaged(self.uid(), offset, why)
    }
}

fn check_footer(files: &Files, uid: RunUid, footer: &Footer) -> Result<(), StorageError> {
    let file = files.path(uid);
    if footer.version != VERSION {
        return Err(
            Part::Run.fault(file, Fault::UnknownVersion { found: footer.version, known: VERSION })
        );
    }
    if footer.cluster != files.cluster {
        let (expected, found) = (files.cluster, footer.cluster);
        return Err(Part::Run.foreign(file, expected, found));
    }
    if footer.uid != uid {
        return Err(files.damaged(uid, footer.file_bytes - FOOTER_BYTES as u64, "invalid footer"));
    }
    Ok(())
}
