//! Encodes records, writes and syncs them, and begins new segments.
//!
//! It is used by the log thread, but has no thread of its own, so that tests can run it step by
//! step.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;

use super::hard::{Hard, Manifest};
use super::index::{Event, Point, PointRule, Written};
use super::record::{self, ALIGNMENT, Frame, HEADER_BYTES, Header, Kind};
use super::segment::{self, HEAD_BYTES, Head, Segment};
use super::shared::{Shared, Spare};
use super::types::next_after;
use super::types::outcome;
use super::{ENTRY_BYTES_MAX, EntryId, Payload};
use crate::blocks::{Blocks, DIRECT_BYTES_MAX};
use crate::error::{Context, Fault, Part, StorageError};
use beanpole_planted::{self as planted, Bug};
use beanpole_system::disk::{BLOCK_BYTES, is_full};

/// The buffer is written when it has so many bytes, even if the group is incomplete.
const WRITE_BYTES_MAX: usize = 4 << 20;

/// The page size of the system's cache, or a multiple of it.
const PAGE_BYTES: u64 = 4096;

/// Every segment reserves space for the record that ends it.
pub(super) const SEAL_BYTES: u64 = HEADER_BYTES as u64;

/// The length of a segment for a long entry is a multiple of this.
const SEGMENT_BYTES_UNIT: u64 = 4096;

/// The end of the log, where the writer continues.
pub(super) struct Position {
    pub(super) segment: Arc<Segment>,
    /// The offset of the next record in the segment. The buffer goes there.
    pub(super) offset: u64,
    /// Whether the last record of the segment is a seal.
    pub(super) is_sealed: bool,
    /// The sequence of the next record.
    pub(super) sequence: u64,
    /// The CRC of the last record.
    pub(super) chain: u32,
    /// The last entry. The purged one if there is none after it.
    pub(super) last: Option<EntryId>,
    pub(super) purged: Option<EntryId>,
    pub(super) vote: Option<Bytes>,
    pub(super) note: Option<Bytes>,
    /// Bytes of log, counted since it was opened.
    pub(super) position: u64,
    /// The number of the next segment.
    pub(super) next_number: u64,
}

pub(super) struct Writer {
    shared: Arc<Shared>,
    at: Position,
    frame: Frame,
    hard: Hard,
    /// Encoded records that are not written yet.
    buffer: Vec<u8>,
    /// The sequence of the last synced record.
    synced_upto: u64,
    /// The sequence of the last written record.
    written_upto: u64,
    /// Segments whose entries are all purged, but which `hard` still names.
    purged_segments: Vec<Arc<Segment>>,
    events: Vec<Event>,
    records: u64,
    points: PointRule,
    /// The number of groups that are [detached](Self::detach) and not yet confirmed. Until it is 0,
    /// nothing else may be written: the page cache must not be mixed with direct writes in flight.
    detached: usize,
}

/// What a detached group changes once it and all earlier ones are durable.
pub(super) struct Receipt {
    /// The sequence of its last record.
    sequence: u64,
    events: Vec<Event>,
    written: Written,
}

/// The contents of a record. `fill` appends the payload.
struct Content<'a> {
    kind: Kind,
    id: EntryId,
    fill: &'a dyn Fn(&mut Vec<u8>),
}

/// Whether there was space for a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[must_use]
pub(super) enum Room {
    /// The record is in the buffer or written.
    Taken,
    /// The segment and the disk are full. The records before can still be written.
    Missing,
    /// The buffer has to be written first, which must wait for the detached groups.
    Busy,
}

impl Writer {
    /// A writer that continues at `at`. All records before must be synced, and the durable sequence in `hard`
    /// must include them.
    pub(super) fn new(shared: Arc<Shared>, at: Position, hard: Hard) -> Self {
        let frame = Frame::new(shared.options.owner, at.segment.number);
        let synced_upto = at.sequence - 1;
        Self {
            shared,
            at,
            frame,
            hard,
            buffer: Vec::new(),
            synced_upto,
            written_upto: synced_upto,
            purged_segments: Vec::new(),
            events: Vec::new(),
            records: 0,
            points: PointRule::default(),
            detached: 0,
        }
    }

    pub(super) fn push_entry(
        &mut self,
        id: EntryId,
        payload: &dyn Payload,
    ) -> Result<Room, StorageError> {
        let expected = next_after(self.at.last);
        assert!(id.index == expected, "entry {} after {expected}", id.index);
        let room =
            self.push(&Content { kind: Kind::Entry, id, fill: &|out| payload.encode(out) })?;
        if room == Room::Taken {
            self.at.last = Some(id);
        }
        Ok(room)
    }

    pub(super) fn push_vote(&mut self, vote: &Bytes) -> Result<Room, StorageError> {
        let room = self.push_small(Kind::Vote, vote)?;
        if room == Room::Taken {
            self.at.vote = Some(vote.clone());
        }
        Ok(room)
    }

    pub(super) fn push_note(&mut self, note: &Bytes) -> Result<Room, StorageError> {
        let room = self.push_small(Kind::Note, note)?;
        if room == Room::Taken {
            self.at.note = Some(note.clone());
        }
        Ok(room)
    }

    pub(super) fn push_truncate(&mut self, last: Option<EntryId>) -> Result<Room, StorageError> {
        let kind = if last.is_some() { Kind::Truncate } else { Kind::Clear };
        let id = last.unwrap_or_default();
        let room = self.push(&Content { kind, id, fill: &|_| {} })?;
        if room == Room::Taken {
            let keeps_purged = next_after(last) <= next_after(self.at.purged);
            self.at.last = if keeps_purged { self.at.purged } else { last };
            self.events.push(Event::Cut { next: next_after(self.at.last) });
            self.points.demand();
        }
        Ok(room)
    }

    pub(super) fn push_purge(&mut self, upto: EntryId) -> Result<Room, StorageError> {
        let room = self.push(&Content { kind: Kind::Purge, id: upto, fill: &|_| {} })?;
        if room == Room::Taken && next_after(self.at.purged) <= upto.index {
            self.at.purged = Some(upto);
            if next_after(self.at.last) <= upto.index {
                self.at.last = Some(upto);
                self.points.demand();
            }
        }
        Ok(room)
    }

    /// Pushes a mark, unless it would need a new segment: it is useful, but not necessary.
    pub(super) fn push_mark(&mut self) -> Result<(), StorageError> {
        let fits = self.at.offset + SEAL_BYTES + HEADER_BYTES as u64 <= self.at.segment.bytes;
        if fits && !self.at.is_sealed {
            let room = self.push_small(Kind::Mark, &Bytes::new())?;
            assert!(room == Room::Taken, "a mark that fits finds room");
        }
        Ok(())
    }

    /// Ends the buffer at the end of a block, so that the next group can be detached. In the last
    /// block of a segment, it leaves room only for a mark, so that the next group begins a new one.
    pub(super) fn pad(&mut self) {
        let end = self.at.offset + self.buffer.len() as u64;
        let limit = self.at.segment.bytes.saturating_sub(SEAL_BYTES + HEADER_BYTES as u64);
        let padded_end = self.padded_end().min(limit - limit % ALIGNMENT as u64);
        if let Some(length) = padded_end.checked_sub(end + HEADER_BYTES as u64)
            && !self.buffer.is_empty()
            && self.at.segment.is_filled()
        {
            let fill = &|out: &mut Vec<u8>| out.resize(out.len() + length as usize, 0);
            self.append(&Content { kind: Kind::Padding, id: EntryId::default(), fill });
        }
    }

    /// The first end of a block that the buffer reaches by itself, or with a padding record.
    fn padded_end(&self) -> u64 {
        let (end, block) = (self.at.offset + self.buffer.len() as u64, BLOCK_BYTES as u64);
        if end.is_multiple_of(block) {
            end
        } else {
            (end + HEADER_BYTES as u64).next_multiple_of(block)
        }
    }

    /// Whether the buffer can be written directly, into blocks that no other group touches.
    ///
    /// The segment must be filled: otherwise the write would change the file system's journal.
    pub(super) fn can_detach(&self) -> bool {
        (1..=DIRECT_BYTES_MAX).contains(&self.buffer.len())
            && self.at.offset.is_multiple_of(BLOCK_BYTES as u64)
            && self.padded_end() + SEAL_BYTES + HEADER_BYTES as u64 <= self.at.segment.bytes
            && self.at.segment.is_filled()
            && self.is_synced()
    }

    /// Pads and takes the buffer, which the caller writes and syncs. `ticket` is that of the last
    /// operation.
    pub(super) fn detach(&mut self, ticket: u64) -> (Blocks, Receipt) {
        assert!(self.can_detach(), "{} bytes at {}", self.buffer.len(), self.at.offset);
        self.pad();
        let blocks = Blocks::new(self.at.offset, &self.buffer);
        self.at.offset += self.buffer.len() as u64;
        self.buffer.clear();
        self.detached += 1;
        let (events, written) = (std::mem::take(&mut self.events), self.written(ticket));
        (blocks, Receipt { sequence: self.at.sequence - 1, events, written })
    }

    /// Notes that the oldest detached group is durable, and makes it visible to readers.
    pub(super) fn confirm(&mut self, receipt: Receipt) {
        let Receipt { sequence, events, written } = receipt;
        assert!(sequence > self.synced_upto, "{sequence} after {}", self.synced_upto);
        self.detached -= 1;
        (self.written_upto, self.synced_upto) = (sequence, sequence);
        self.shared.index.lock().update(events, written);
    }

    /// Writes and syncs a detached group through the page cache. No direct write may be in flight.
    pub(super) fn rewrite(&mut self, blocks: &Blocks) -> Result<(), StorageError> {
        let segment = Arc::clone(&self.at.segment);
        self.retry_while_full(|_| {
            let written = outcome(blocks.write_to(&*segment.file));
            written.context_of_change(Part::Log, "write", &segment.path)
        })?;
        outcome(segment.sync()).context(Part::Log, "sync", &segment.path)
    }

    /// The segment that is written to.
    pub(super) fn segment(&self) -> &Segment {
        &self.at.segment
    }

    /// Writes the buffer.
    pub(super) fn write(&mut self) -> Result<(), StorageError> {
        assert!(self.detached == 0, "{} groups are in flight", self.detached);
        if self.buffer.is_empty() {
            return Ok(());
        }
        let end = self.at.offset + self.buffer.len() as u64;
        // Pads the last page with zeros. Otherwise the system has to read the page first if it is
        // not in the cache, which took almost half of the time of a small append to a new page.
        let padded_end = end.next_multiple_of(PAGE_BYTES).min(self.at.segment.bytes);
        self.buffer.resize((padded_end - self.at.offset) as usize, 0);
        self.retry_while_full(|writer| {
            let segment = &writer.at.segment;
            let written = segment.file.write_all_at(&writer.buffer, writer.at.offset);
            outcome(written).context_of_change(Part::Log, "write", &segment.path)
        })?;
        self.at.offset = end;
        self.written_upto = self.at.sequence - 1;
        self.buffer.clear();
        self.buffer.shrink_to(2 * WRITE_BYTES_MAX);
        Ok(())
    }

    /// Syncs the written records.
    pub(super) fn sync(&mut self) -> Result<(), StorageError> {
        if self.is_synced() {
            return Ok(());
        }
        let segment = &self.at.segment;
        outcome(segment.sync()).context(Part::Log, "sync", &segment.path)?;
        self.synced_upto = self.written_upto;
        Ok(())
    }

    pub(super) fn is_synced(&self) -> bool {
        self.synced_upto == self.written_upto
    }

    /// Makes the written records visible to readers. `ticket` is that of the last operation.
    pub(super) fn update_index(&mut self, ticket: u64) {
        let written = self.written(ticket);
        self.shared.index.lock().update(self.events.drain(..), written);
    }

    fn written(&self, ticket: u64) -> Written {
        Written {
            ticket,
            next_index: next_after(self.at.last),
            position: self.at.position,
            records: self.records,
        }
    }

    /// Whether the durable sequence is below the last synced record.
    pub(super) fn is_durable_sequence_behind(&self) -> bool {
        self.hard.state().durable_sequence < self.synced_upto
    }

    /// Raises the durable sequence in `hard` to the last synced record.
    pub(super) fn raise_durable_sequence(&mut self) -> Result<(), StorageError> {
        let durable_sequence = self.synced_upto;
        self.retry_while_full(|writer| {
            writer.hard.write(Manifest { durable_sequence, ..writer.hard.state() })
        })
    }

    /// Calls `make`, which changes existing files, until it does not find the disk full: file
    /// systems with copy-on-write (btrfs, ZFS) need free space even for that. Returns
    /// `Fault::NoRoom` only if the log is being closed.
    fn retry_while_full(
        &mut self,
        mut make: impl FnMut(&mut Self) -> Result<(), StorageError>,
    ) -> Result<(), StorageError> {
        let mut has_waited = false;
        loop {
            match make(self) {
                Err(StorageError { fault: Fault::NoRoom { .. }, .. })
                    if !self.shared.queue.is_stopped() => {}
                other => {
                    if has_waited {
                        self.shared.stalled.store(false, Ordering::Relaxed);
                    }
                    return other;
                }
            }
            has_waited = true;
            self.shared.wait_for_overwrite_space();
            // A purge that waits in the queue cannot be written yet, but the segments that it frees
            // can be recycled.
            match self.recycle_purged() {
                Err(StorageError { fault: Fault::NoRoom { .. }, .. }) => {}
                other => other?,
            }
        }
    }

    /// Recycles the segments whose entries are all purged. The purge point is durable before they
    /// are changed, so that the next start does not need them.
    pub(super) fn recycle(&mut self) -> Result<(), StorageError> {
        self.retry_while_full(Self::recycle_purged)
    }

    fn recycle_purged(&mut self) -> Result<(), StorageError> {
        let (taken, purged, first) = {
            let mut index = self.shared.index.lock();
            (index.take_purged(), index.purged(), index.oldest_segment())
        };
        self.purged_segments.extend(taken);
        let Some(first) = first.filter(|_| !self.purged_segments.is_empty()) else { return Ok(()) };
        self.hard.write(Manifest { first, purged, ..self.hard.state() })?;
        let wanted = self.next_bytes();
        let purged = std::mem::take(&mut self.purged_segments);
        purged.into_iter().try_for_each(|segment| self.shared.recycle(segment, wanted))
    }

    /// Requests a spare for the next segment when half of this one is used.
    pub(super) fn prepare_next(&self) {
        let is_full = self.shared.full.load(Ordering::Relaxed);
        if is_full || self.at.offset * 2 >= self.at.segment.bytes {
            self.shared.request_spare(self.next_bytes());
        }
    }

    /// The wanted length of the next segment.
    fn next_bytes(&self) -> u64 {
        let options = &self.shared.options;
        let doubled = self.at.segment.bytes.saturating_mul(2);
        doubled.max(options.segment_bytes_first).min(options.segment_bytes_max)
    }

    fn push_small(&mut self, kind: Kind, payload: &Bytes) -> Result<Room, StorageError> {
        let fill = &|out: &mut Vec<u8>| out.extend_from_slice(payload);
        self.push(&Content { kind, id: EntryId::default(), fill })
    }

    /// Encodes a record at the end of the buffer. Begins the next segment if this one is full.
    fn push(&mut self, content: &Content<'_>) -> Result<Room, StorageError> {
        let start = self.buffer.len();
        if self.detached > 0 && start >= WRITE_BYTES_MAX {
            return Ok(Room::Busy);
        }
        self.buffer.resize(start + HEADER_BYTES, 0);
        (content.fill)(&mut self.buffer);
        let length = self.buffer.len() - start - HEADER_BYTES;
        assert!(length <= ENTRY_BYTES_MAX, "an entry of {length} bytes");
        self.buffer.resize(start + record::record_bytes(length), 0);
        let end = self.at.offset + self.buffer.len() as u64;
        if self.at.is_sealed || end + SEAL_BYTES > self.at.segment.bytes {
            let record = self.buffer.split_off(start);
            if self.detached > 0 {
                return Ok(Room::Busy);
            }
            if self.next_segment(record.len())? == Room::Missing {
                let is_dropped = planted::is(Bug::FullDiskIgnored);
                return Ok(if is_dropped { Room::Taken } else { Room::Missing });
            }
            self.buffer.extend_from_slice(&record);
            self.finish(0, length, content);
        } else {
            self.finish(start, length, content);
        }
        if self.buffer.len() >= WRITE_BYTES_MAX && self.detached == 0 {
            self.write()?;
        }
        Ok(Room::Taken)
    }

    /// Writes the header of the record at `start` in the buffer, and updates the position.
    fn finish(&mut self, start: usize, length: usize, content: &Content<'_>) {
        let offset = self.at.offset + start as u64;
        let header = Header {
            kind: content.kind,
            length: u32::try_from(length).expect("entries are bounded"),
            segment: self.at.segment.number,
            sequence: self.at.sequence,
            synced_upto: self.synced_upto,
            chain: self.at.chain,
            id: content.id,
        };
        let record = &mut self.buffer[start..];
        let bytes = record.len() as u64;
        self.at.chain = self.frame.finish(record, &header, offset);
        self.at.sequence += 1;
        self.records += 1;
        if content.kind == Kind::Entry && self.points.is_due_at_entry() {
            self.events.push(Event::Point(Point {
                index: content.id.index,
                segment: self.at.segment.number,
                offset,
                position: self.at.position,
            }));
        }
        self.at.position += bytes;
        self.points.add_bytes(bytes);
    }

    /// Ends this segment, syncs it, and begins the next one, with space for a record of
    /// `record_bytes`.
    fn next_segment(&mut self, record_bytes: usize) -> Result<Room, StorageError> {
        let needed = (HEAD_BYTES + record_bytes) as u64 + self.repeated_bytes() + SEAL_BYTES;
        let wanted = self.next_bytes();
        let needed_unit = needed.next_multiple_of(SEGMENT_BYTES_UNIT);
        let wanted = if wanted < needed { needed_unit } else { wanted };
        let Some(spare) = self.shared.take_file(wanted, needed)? else { return Ok(Room::Missing) };
        if !self.at.is_sealed {
            let start = self.buffer.len();
            self.buffer.resize(start + HEADER_BYTES, 0);
            let id = EntryId::default();
            self.finish(start, 0, &Content { kind: Kind::Seal, id, fill: &|_| {} });
        }
        self.write()?;
        self.sync()?;
        let ended = &self.at.segment;
        match ended.fill_rest(self.at.offset) {
            // The segment just stays unfilled.
            Err(error) if is_full(&error) => {}
            filled => filled.context(Part::Log, "zero-fill", &ended.path)?,
        }
        self.begin_segment(spare)?;
        Ok(Room::Taken)
    }

    fn begin_segment(&mut self, spare: Spare) -> Result<(), StorageError> {
        let number = self.at.next_number;
        let path = self.shared.dir.join(segment::name(number));
        let Spare { path: spare_path, bytes, is_filled, file } = spare;
        let disk = Arc::clone(&self.shared.disk);
        // The file is renamed before its head is written, so that no file with another name can
        // have this number in its head.
        self.retry_while_full(|_| {
            disk.rename(&spare_path, &path).context_of_change(Part::Log, "rename", &spare_path)
        })?;
        disk.sync_dir(&self.shared.dir).context(Part::Log, "sync", &self.shared.dir)?;
        let head = Head {
            owner: self.shared.options.owner,
            number,
            bytes,
            previous: self.at.segment.number,
            replaces: 0,
            first_sequence: self.at.sequence,
            chain: self.at.chain,
            last: self.at.last,
            is_filled,
        };
        let head = head.encode();
        self.retry_while_full(|_| {
            file.write_all_at(&head, 0).context_of_change(Part::Log, "write", &path)
        })?;
        let last_before = self.at.last;
        let is_filled = is_filled.into();
        let segment = Arc::new(Segment { number, bytes, last_before, is_filled, path, file });
        self.at.segment = segment.clone();
        self.at.offset = HEAD_BYTES as u64;
        self.at.is_sealed = false;
        self.at.next_number += 1;
        self.frame = Frame::new(self.shared.options.owner, number);
        self.shared.reserve.set_wanted(bytes.min(self.shared.options.segment_bytes_first));
        self.shared.reserve.refill(&self.shared.background);
        self.events.push(Event::Segment(segment));
        self.points.demand();
        self.repeat();
        self.write()?;
        // Not `sync`, which does nothing if no record was repeated: the head must be durable.
        self.at.segment.sync().context(Part::Log, "sync", &self.at.segment.path)?;
        self.synced_upto = self.written_upto;
        // New records may be written to the segment only after `hard` names it.
        let durable_sequence = self.synced_upto;
        self.retry_while_full(|writer| {
            writer.hard.write(Manifest { active: number, durable_sequence, ..writer.hard.state() })
        })
    }

    /// Repeats the vote, the note and the purge point, because older segments may be removed.
    fn repeat(&mut self) {
        let small = [(Kind::Vote, self.at.vote.clone()), (Kind::Note, self.at.note.clone())];
        for (kind, payload) in small {
            if let Some(payload) = payload {
                let fill = &|out: &mut Vec<u8>| out.extend_from_slice(&payload);
                self.append(&Content { kind, id: EntryId::default(), fill });
            }
        }
        if let Some(id) = self.at.purged {
            self.append(&Content { kind: Kind::Purge, id, fill: &|_| {} });
        }
    }

    /// Encodes a record that is known to fit into the segment.
    fn append(&mut self, content: &Content<'_>) {
        let start = self.buffer.len();
        self.buffer.resize(start + HEADER_BYTES, 0);
        (content.fill)(&mut self.buffer);
        let length = self.buffer.len() - start - HEADER_BYTES;
        self.buffer.resize(start + record::record_bytes(length), 0);
        self.finish(start, length, content);
    }

    fn repeated_bytes(&self) -> u64 {
        let small = [&self.at.vote, &self.at.note].into_iter().flatten();
        let small: usize = small.map(|payload| record::record_bytes(payload.len())).sum();
        (small + if self.at.purged.is_some() { record::record_bytes(0) } else { 0 }) as u64
    }
}
