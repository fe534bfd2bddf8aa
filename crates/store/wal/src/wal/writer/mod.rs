//! Encodes records, and writes and syncs them.
//!
//! It is used by the log thread, but has no thread of its own, so that tests can run it step by
//! step. Read on in `detached` (writes for other threads), `rollover` (new segments) and `manifest`
//! (updates of `hard`).

mod detached;
mod manifest;
mod rollover;

use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;

use super::hard::{Hard, Manifest};
use super::index::{Event, PointRule, Written};
use super::record::{self, Frame, HEADER_BYTES, Header, Kind};
use super::replay::Replay;
use super::segment::{OpenSegment, Segment};
use super::shared::Shared;
use super::tail::Tail;
use super::types::{next_after, outcome};
use super::{ENTRY_BYTES_MAX, EntryId, Payload};
use crate::error::{Context, Fault, Part, StorageError};
use beanpole_planted::{self as planted, Bug};

/// The buffer is written when it has so many bytes, even if the group is incomplete.
const WRITE_BYTES_MAX: usize = 4 << 20;

/// The page size of the system's cache, or a multiple of it.
const PAGE_BYTES: u64 = 4096;

/// See [`Wal::set_may_use_rest`](super::Wal::set_may_use_rest).
pub(super) const REST_PART: u64 = 4;

/// Every segment reserves space for the record that ends it.
pub(super) const SEAL_BYTES: u64 = HEADER_BYTES as u64;

pub(super) struct Writer {
    shared: Arc<Shared>,
    segment: OpenSegment,
    /// The offset of the next record in the segment. The buffer goes there.
    offset: u64,
    /// Whether the last record of the segment is a seal.
    is_sealed: bool,
    /// The number of the next segment.
    next_number: u64,
    tail: Tail,
    frame: Frame,
    hard: Hard,
    /// What the next update of `hard` says, apart from the durable sequence. It is already true on the disk.
    manifest: Manifest,
    /// Encoded records that are not written yet.
    buffer: Vec<u8>,
    /// Whether the buffer has a purge.
    has_purge: bool,
    /// The sequence of the last synced record.
    synced_upto: u64,
    /// The sequence of the last written record.
    written_upto: u64,
    /// Segments whose entries are all purged, but which `hard` still names.
    purged_segments: Vec<Arc<Segment>>,
    records: u64,
    /// The number of writes that are [detached](Self::detach) and not yet confirmed. Until it is 0,
    /// nothing else may be written: the page cache must not be mixed with direct writes in flight.
    detached: usize,
}

/// What a detached write changes once it and all earlier ones are durable.
pub(super) enum Receipt {
    Group(GroupReceipt),
    /// It is an update of `hard`.
    Manifest,
}

pub(super) struct GroupReceipt {
    /// The number of its segment.
    segment: u64,
    /// The sequence of its last record.
    sequence: u64,
    has_purge: bool,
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
    /// A writer that continues `replay` in `segment`. All records before must be synced, and the
    /// durable sequence in `hard` must include them.
    pub(super) fn new(
        shared: Arc<Shared>,
        segment: OpenSegment,
        replay: Replay,
        next_number: u64,
        hard: Hard,
    ) -> Self {
        let frame = Frame::new(shared.options.owner, segment.number);
        let synced_upto = replay.tail.sequence - 1;
        shared.own_hard.opened(&*shared.disk, &hard);
        Self {
            shared,
            segment,
            offset: replay.end.offset,
            is_sealed: replay.end.is_sealed,
            next_number,
            tail: Tail { points: PointRule::default(), ..replay.tail },
            frame,
            manifest: hard.state(),
            hard,
            buffer: Vec::new(),
            has_purge: false,
            synced_upto,
            written_upto: synced_upto,
            purged_segments: Vec::new(),
            records: 0,
            detached: 0,
        }
    }

    pub(super) fn push_entry(
        &mut self,
        id: EntryId,
        payload: &dyn Payload,
    ) -> Result<Room, StorageError> {
        let expected = next_after(self.tail.last);
        assert!(id.index == expected, "entry {} after {expected}", id.index);
        // Without space for another segment, it stays in this one.
        if self.must_leave_segment() && self.leave_segment()? == Room::Busy {
            return Ok(Room::Busy);
        }
        let room =
            self.push(&Content { kind: Kind::Entry, id, fill: &|out| payload.encode(out) })?;
        if room == Room::Taken {
            self.tail.last = Some(id);
        }
        Ok(room)
    }

    pub(super) fn push_vote(&mut self, vote: &Bytes) -> Result<Room, StorageError> {
        let room = self.push_small(Kind::Vote, vote)?;
        if room == Room::Taken {
            self.tail.vote = Some(vote.clone());
        }
        Ok(room)
    }

    pub(super) fn push_note(&mut self, note: &Bytes) -> Result<Room, StorageError> {
        let room = self.push_small(Kind::Note, note)?;
        if room == Room::Taken {
            self.tail.note = Some(note.clone());
        }
        Ok(room)
    }

    pub(super) fn push_truncate(&mut self, last: Option<EntryId>) -> Result<Room, StorageError> {
        let kind = if last.is_some() { Kind::Truncate } else { Kind::Clear };
        let id = last.unwrap_or_default();
        let room = self.push(&Content { kind, id, fill: &|_| {} })?;
        if room == Room::Taken {
            self.tail.truncate(last);
        }
        Ok(room)
    }

    pub(super) fn push_purge(&mut self, upto: EntryId) -> Result<Room, StorageError> {
        let room = self.push(&Content { kind: Kind::Purge, id: upto, fill: &|_| {} })?;
        if room == Room::Taken {
            self.has_purge = true;
            self.tail.purge(upto);
        }
        Ok(room)
    }

    /// Pushes a mark, unless it would need a new segment: it is useful, but not necessary.
    pub(super) fn push_mark(&mut self) {
        let fits = self.offset + SEAL_BYTES + HEADER_BYTES as u64 <= self.segment.bytes;
        if fits && !self.is_sealed {
            self.append(&Content { kind: Kind::Mark, id: EntryId::default(), fill: &|_| {} });
        }
    }

    /// Writes the buffer.
    pub(super) fn write(&mut self) -> Result<(), StorageError> {
        assert!(self.detached == 0, "{} writes are in flight", self.detached);
        if self.buffer.is_empty() {
            return Ok(());
        }
        let end = self.offset + self.buffer.len() as u64;
        // Pads the last page with zeros. Otherwise the system has to read the page first if it is
        // not in the cache, which took almost half of the time of a small append to a new page.
        let padded_end = end.next_multiple_of(PAGE_BYTES).min(self.segment.bytes);
        self.buffer.resize((padded_end - self.offset) as usize, 0);
        self.retry_while_full(|writer| {
            let segment = &writer.segment;
            let written = segment.file.write_all_at(&writer.buffer, writer.offset);
            outcome(written).context_of_change(Part::Log, "write", &segment.path)
        })?;
        self.offset = end;
        self.written_upto = self.tail.sequence - 1;
        self.has_purge = false;
        self.buffer.clear();
        self.buffer.shrink_to(2 * WRITE_BYTES_MAX);
        Ok(())
    }

    /// Syncs the written records.
    pub(super) fn sync(&mut self) -> Result<(), StorageError> {
        if self.is_synced() {
            return Ok(());
        }
        let segment = &self.segment;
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
        self.shared.index.lock().update(self.tail.events.drain(..), written);
    }

    fn written(&self, ticket: u64) -> Written {
        Written {
            ticket,
            next_index: next_after(self.tail.last),
            next_sequence: self.tail.sequence,
            position: self.tail.position,
            records: self.records,
        }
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
        let length = self.fill(content);
        let end = self.offset + self.buffer.len() as u64;
        if self.is_sealed || end + SEAL_BYTES > self.usable_bytes() {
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

    /// The part of the segment that records may fill now.
    fn usable_bytes(&self) -> u64 {
        let Shared { full, may_use_rest, .. } = &*self.shared;
        let is_held = full.load(Ordering::Relaxed) && !may_use_rest.load(Ordering::Relaxed);
        self.segment.bytes - if is_held { self.segment.bytes / REST_PART } else { 0 }
    }

    /// Writes the header of the record at `start` in the buffer, and updates the position.
    fn finish(&mut self, start: usize, length: usize, content: &Content<'_>) {
        let offset = self.offset + start as u64;
        let header = Header {
            kind: content.kind,
            length: u32::try_from(length).expect("entries are bounded"),
            segment: self.segment.number,
            sequence: self.tail.sequence,
            synced_upto: self.synced_upto,
            chain: self.tail.chain,
            has_sum: self.shared.options.sums.are_allowed(),
            id: content.id,
        };
        let record = &mut self.buffer[start..];
        let crc = self.frame.finish(record, &header, offset);
        self.tail.count(&header, crc, offset, record.len() as u64);
        self.records += 1;
    }

    /// Encodes a record that is known to fit into the segment.
    fn append(&mut self, content: &Content<'_>) {
        let start = self.buffer.len();
        let length = self.fill(content);
        self.finish(start, length, content);
    }

    /// Adds a record without its header to the buffer. Returns the length of its payload.
    fn fill(&mut self, content: &Content<'_>) -> usize {
        let start = self.buffer.len();
        self.buffer.resize(start + HEADER_BYTES, 0);
        (content.fill)(&mut self.buffer);
        let length = self.buffer.len() - start - HEADER_BYTES;
        assert!(length <= ENTRY_BYTES_MAX, "an entry of {length} bytes");
        self.buffer.resize(start + record::record_bytes(length), 0);
        length
    }
}
