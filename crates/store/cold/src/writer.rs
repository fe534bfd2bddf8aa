//! Writes the file of a run in pieces, on the background thread. An unfinished file is removed.

use std::collections::HashMap;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use crc32fast::Hasher;

use super::files::Files;
use super::format::{self, FOOTER_BYTES, Footer, Summary, Top, VERSION};
use super::id_sorter::IdSorter;
use super::pages::{
    self, BLOCK_BYTES, BlockEntry, BlockRecord, FRAME_BYTES, INDEX_ENTRIES_MAX, PageKind,
};
use super::reader::RunFile;
use super::{BodyPointer, Place, RunUid, Stored};
use beanpole_system::draft::DraftFile;
use beanpole_wal::background::PIECE_BYTES_MAX;
use beanpole_wal::error::{Context, Part, StorageError};
use beanpole_wal::flipped_bit;

/// Provides the contents of a run.
pub(super) trait Source: Send {
    /// The next body for this file. Called until the end of the bodies, before the first record.
    fn next_body(&mut self) -> Result<NextBody, StorageError>;

    /// The next record, in sort order. There is at least one.
    fn next_record(&mut self) -> Result<Option<Stored>, StorageError>;
}

/// The next body of a [`Source`].
pub(super) enum NextBody {
    Body(Bytes),
    /// No body yet: the record that was read has none for this file. Call again.
    Later,
    End,
}

/// The most records, bodies or pages that are read in one step, whether they are written or not.
const STEP_ITEMS_MAX: usize = 1 << 15;

/// A run that is being written.
pub(super) struct RunWriter<S> {
    files: Arc<Files>,
    uid: RunUid,
    has_sums: bool,
    source: S,
    phase: Phase,
    draft: Option<DraftFile>,
    /// Bytes that are not written yet.
    buffer: BytesMut,
    /// What is not in the buffer yet of a body. A large one is not copied as a whole.
    body: Bytes,
    hasher: Hasher,
    ids: IdSorter,
    records: RecordArea,
    id_ranges: Vec<(u64, u64)>,
    bodies: u64,
    bodies_end: u64,
    index_at: u64,
    ids_at: u64,
    end: Option<(Footer, Summary)>,
}

/// The outcome of a step.
pub(super) enum Progress {
    /// There is more to do. The number of bytes written in this step.
    More(u64),
    /// The run is durable.
    Done(Arc<RunFile>),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    Bodies,
    Records,
    Ids,
    Done,
}

/// The current block, and the index entries of those before.
#[derive(Default)]
struct RecordArea {
    block: Vec<u8>,
    /// The place of the first record in the block.
    block_place: Option<Place>,
    block_records: u32,
    count: u32,
    entries: Vec<BlockEntry>,
    references: Vec<RunUid>,
    numbers: HashMap<RunUid, u32>,
    last: Option<Place>,
}

impl<S: Source> RunWriter<S> {
    pub(super) fn new(files: Arc<Files>, uid: RunUid, source: S) -> Self {
        let has_sums = files.sums.are_allowed();
        let head = format::encode_head(files.cluster, uid, has_sums);
        Self {
            ids: IdSorter::new(files.clone(), uid),
            files,
            uid,
            has_sums,
            source,
            phase: Phase::Bodies,
            draft: None,
            buffer: BytesMut::from(&head[..]),
            body: Bytes::new(),
            hasher: Hasher::new(),
            records: RecordArea::default(),
            id_ranges: Vec::new(),
            bodies: 0,
            bodies_end: 0,
            index_at: 0,
            ids_at: 0,
            end: None,
        }
    }

    /// Writes and syncs at most [`PIECE_BYTES_MAX`] bytes. Must not be called after an error.
    pub(super) fn step(&mut self) -> Result<Progress, StorageError> {
        for _ in 0..STEP_ITEMS_MAX {
            if self.phase == Phase::Done || self.buffer.len() >= PIECE_BYTES_MAX {
                break;
            }
            let spilled = self.advance()?;
            if spilled > 0 {
                return Ok(Progress::More(spilled));
            }
        }
        if self.phase == Phase::Done && self.buffer.is_empty() {
            return self.publish().map(Progress::Done);
        }
        self.write_piece().map(Progress::More)
    }

    pub(super) fn source(&mut self) -> &mut S {
        &mut self.source
    }

    /// Adds a body, a record or a page to the buffer. Returns the number of bytes that the sorter
    /// of ids has written.
    fn advance(&mut self) -> Result<u64, StorageError> {
        match self.phase {
            Phase::Bodies if !self.body.is_empty() => {
                let piece = self.body.split_to(self.body.len().min(PIECE_BYTES_MAX));
                self.buffer.extend_from_slice(&piece);
            }
            Phase::Bodies => match self.source.next_body()? {
                NextBody::Later => {}
                NextBody::Body(body) => {
                    self.body = body;
                    self.bodies += 1;
                }
                NextBody::End => {
                    self.bodies_end = self.position();
                    self.phase = Phase::Records;
                }
            },
            Phase::Records => match self.source.next_record()? {
                Some(record) => return self.put_record(&record),
                None => self.end_records(),
            },
            Phase::Ids => {
                let entries = self.ids.next_page()?;
                match entries.is_empty() {
                    false => self.put_ids(&entries)?,
                    true => self.end_ids(),
                }
            }
            Phase::Done => {}
        }
        Ok(0)
    }

    /// The offset in the file of the next byte in the buffer.
    fn position(&self) -> u64 {
        self.draft.as_ref().map_or(0, DraftFile::length) + self.buffer.len() as u64
    }

    fn put_record(&mut self, record: &Stored) -> Result<u64, StorageError> {
        let position = self.position();
        let area = &mut self.records;
        if area.last >= Some(record.place) {
            return Err(self.files.damaged(self.uid, position, "duplicate job id"));
        }
        let ordinal = area.count;
        area.put(self.uid, record);
        if area.block.len() >= BLOCK_BYTES {
            self.end_block();
        }
        self.ids.push((record.place.id, ordinal))
    }

    fn end_block(&mut self) {
        let position = self.position();
        if let Some(block) = self.records.end_block((self.uid, position), self.has_sums) {
            self.buffer.extend_from_slice(&block);
        }
    }

    fn end_records(&mut self) {
        self.end_block();
        self.index_at = self.position();
        for (number, entries) in (0..).zip(self.records.entries.chunks(INDEX_ENTRIES_MAX)) {
            let at = (self.uid, self.position());
            self.buffer.extend_from_slice(&pages::index_page(at, number, entries, self.has_sums));
        }
        self.ids_at = self.position();
        self.phase = Phase::Ids;
    }

    fn put_ids(&mut self, entries: &[(u64, u32)]) -> Result<(), StorageError> {
        let (first, last) = (entries[0].0, entries[entries.len() - 1].0);
        let before = self.id_ranges.last().map(|(_, last)| *last);
        let is_double = entries.windows(2).any(|pair| pair[0].0 == pair[1].0);
        if is_double || before == Some(first) {
            return Err(self.files.damaged(self.uid, self.position(), "duplicate job id"));
        }
        let number = u32::try_from(self.id_ranges.len()).expect("fewer pages than records");
        let page = pages::id_page((self.uid, self.position()), number, entries, self.has_sums);
        self.buffer.extend_from_slice(&page);
        self.id_ranges.push((first, last));
        Ok(())
    }

    /// Adds the summary and the footer.
    fn end_ids(&mut self) {
        let area = std::mem::take(&mut self.records);
        let top = |entries: &[BlockEntry]| Top { place: entries[0].place, first: entries[0].first };
        let summary = Summary {
            tops: area.entries.chunks(INDEX_ENTRIES_MAX).map(top).collect(),
            id_ranges: std::mem::take(&mut self.id_ranges).into_boxed_slice().into_vec(),
            references: area.references.into_boxed_slice().into_vec(),
        };
        let bytes = summary.encode();
        let summary_at = self.position();
        self.buffer.extend_from_slice(&bytes);
        let mut whole = self.hasher.clone();
        whole.update(&self.buffer);
        let number = |count: usize| u32::try_from(count).expect("fewer than records");
        let footer = Footer {
            version: VERSION,
            cluster: self.files.cluster,
            uid: self.uid,
            records: area.count,
            blocks: number(area.entries.len()),
            index_pages: number(summary.tops.len()),
            id_pages: number(summary.id_ranges.len()),
            references: number(summary.references.len()),
            summary_crc: crc32fast::hash(&bytes),
            file_crc: whole.finalize(),
            summary_sum: if self.has_sums { flipped_bit::sum(&bytes) } else { 0 },
            bodies_end: self.bodies_end,
            bodies: self.bodies,
            index_at: self.index_at,
            ids_at: self.ids_at,
            summary_at,
            file_bytes: self.position() + FOOTER_BYTES as u64,
            last: area.last.expect("a run has a record at least"),
        };
        self.buffer.extend_from_slice(&footer.encode());
        self.end = Some((footer, summary));
        self.phase = Phase::Done;
    }

    fn write_piece(&mut self) -> Result<u64, StorageError> {
        if self.buffer.is_empty() {
            return Ok(0);
        }
        let path = self.files.dir.join(format::draft_name(self.uid));
        let draft = DraftFile::get_or_create(&mut self.draft, &self.files.disk, &path);
        let draft = draft.context(Part::Run, "create", &path)?;
        let piece = self.buffer.split_to(self.buffer.len().min(PIECE_BYTES_MAX));
        draft.append(&piece).context(Part::Run, "write", &path)?;
        self.hasher.update(&piece);
        Ok(piece.len() as u64)
    }

    fn publish(&mut self) -> Result<Arc<RunFile>, StorageError> {
        let mut draft = self.draft.take().expect("a run has a head, so it has been written");
        let path = self.files.path(self.uid);
        draft.publish(&path).context(Part::Run, "publish", &path)?;
        let (footer, summary) = self.end.take().expect("the footer was written");
        Ok(Arc::new(RunFile { files: self.files.clone(), footer, summary }))
    }

    /// Its memory, bytes.
    pub(super) fn heap_bytes(&self) -> usize {
        self.buffer.capacity()
            + self.ids.heap_bytes()
            + self.records.entries.capacity() * size_of::<BlockEntry>()
            + self.id_ranges.capacity() * size_of::<(u64, u64)>()
    }
}

impl RecordArea {
    fn put(&mut self, uid: RunUid, record: &Stored) {
        if self.block_place.is_none() {
            self.block.resize(FRAME_BYTES, 0);
            self.block_place = Some(record.place);
        }
        let file = if record.body.file == uid { 0 } else { self.reference(record.body.file) };
        let Stored { place, facts, body } = record.clone();
        let BodyPointer { offset, length, crc, .. } = body;
        let encoded = BlockRecord { place, facts, file, offset, length, crc };
        pages::put_record(&mut self.block, &encoded);
        self.block_records += 1;
        self.count = self.count.checked_add(1).expect("a compaction is bounded");
        self.last = Some(record.place);
    }

    /// The number of another file in the list of references. Adds it if needed.
    fn reference(&mut self, file: RunUid) -> u32 {
        *self.numbers.entry(file).or_insert_with(|| {
            self.references.push(file);
            u32::try_from(self.references.len()).expect("fewer files than records")
        })
    }

    /// Ends the current block, if there is one. It will be at `offset` in the file.
    fn end_block(&mut self, (uid, offset): (RunUid, u64), has_sum: bool) -> Option<Vec<u8>> {
        let place = self.block_place.take()?;
        let count = std::mem::take(&mut self.block_records);
        let (first, block) = (self.count - count, std::mem::take(&mut self.block));
        let block = pages::seal_page(
            PageKind::Records,
            (uid, offset),
            block,
            (first, count as usize),
            has_sum,
        );
        let length = u32::try_from(block.len()).expect("a block is small");
        self.entries.push(BlockEntry { place, offset, first, length });
        Some(block)
    }
}
