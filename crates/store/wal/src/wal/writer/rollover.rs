//! Ends a segment, and begins the next one.
//!
//! Recovery relies on this order, in which each step is durable before the next one begins:
//!
//! 1. The file has its new name, and all records of the old segment are written, up to the seal.
//! 2. The head is written. From now on, a start reads the new segment.
//! 3. `hard` names the segment, so that a start notices if it is missing.
//!
//! While writes overlap, the file is renamed in advance, and groups go into it at once. They are acknowledged after
//! step 2, and those that begin later after step 3.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::{Content, Receipt, Room, SEAL_BYTES, Writer};
use crate::blocks::DIRECT_BYTES_MAX;
use crate::error::{Context, Part, StorageError};
use crate::wal::EntryId;
use crate::wal::hard::{self, Hard};
use crate::wal::index::Event;
use crate::wal::lanes::Write;
use crate::wal::record::{self, Frame, Kind};
use crate::wal::segment::{HEAD_BYTES, Head, Segment};
use crate::wal::shared::{Shared, Spare};
use beanpole_system::btrfs;
use beanpole_system::disk::{BLOCK_BYTES, is_full};

/// The length of a segment for a long entry is a multiple of this.
const SEGMENT_BYTES_UNIT: u64 = 4096;

/// While writes overlap, a segment is sealed when less than this part of it is left, within the bounds below. A group
/// that no longer fits would have to wait for every step of the rollover.
const LEFT_PART: u64 = 32;
const LEFT_BYTES_MIN: u64 = 4 * BLOCK_BYTES as u64;
const LEFT_BYTES_MAX: u64 = DIRECT_BYTES_MAX as u64;

impl Writer {
    /// Requests a spare for the next segment when half of this one is used. While writes overlap, it also gets its name.
    pub(in crate::wal) fn prepare_next(&mut self, is_overlapping: bool) {
        let is_full = self.shared.full.load(Ordering::Relaxed);
        if !is_full && self.offset * 2 < self.segment.bytes {
            return;
        }
        let (wanted, current) = (self.next_bytes(), self.segment.number);
        self.shared.request_spare(wanted);
        if is_overlapping && self.shared.request_name(wanted, current, self.next_number) {
            self.next_number += 1;
        }
    }

    /// Whether the segment that is written to has no durable head yet.
    pub(super) fn is_rolling_over(&self) -> bool {
        self.manifest.active != self.segment.number
    }

    /// Like [`detach`](Self::detach), but seals the segment and goes on in the next one. The second write has the new
    /// head, and must not begin before the first is confirmed.
    ///
    /// Returns `None`, and changes nothing, unless the segment is nearly full and the next one is prepared.
    pub(in crate::wal) fn detach_with_rollover(
        &mut self,
        ticket: u64,
    ) -> Option<[(Write, Receipt); 2]> {
        assert!(self.can_detach(), "{} bytes at {}", self.buffer.len(), self.offset);
        let (end, bytes) = (self.offset + self.buffer.len() as u64, self.segment.bytes);
        let sealed_end = (end + SEAL_BYTES).next_multiple_of(BLOCK_BYTES as u64);
        let left = bytes.checked_sub(sealed_end)?;
        let is_due = left < (bytes / LEFT_PART).clamp(LEFT_BYTES_MIN, LEFT_BYTES_MAX);
        if !is_due || self.is_rolling_over() {
            return None;
        }
        let needed = self.repeated_bytes() + LEFT_BYTES_MIN;
        let spare = self.shared.take_named(self.segment.number, needed)?;
        let number = spare.number.expect("it was taken for its name");
        self.seal();
        self.buffer.resize((sealed_end - self.offset) as usize, 0);
        let last = self.take_blocks(ticket);
        self.switch_to(number, spare);
        Some([last, self.detach(ticket)])
    }

    pub(super) fn must_leave_segment(&self) -> bool {
        let (shared, segment) = (&self.shared, &self.segment);
        shared.is_retired(segment) && !shared.full.load(Ordering::Relaxed)
            || shared.can_shorten(segment.bytes)
    }

    /// Begins the next segment before this one is full. Whatever has damaged this one may have hit the other files too.
    pub(super) fn leave_segment(&mut self) -> Result<Room, StorageError> {
        if self.detached > 0 {
            return Ok(Room::Busy);
        }
        let Shared { disk, dir, options, own_hard, .. } = &*self.shared;
        let is_lost = Hard::open(&**disk, dir, options.owner).is_err();
        if is_lost || btrfs::lacks_checksums(&**disk, &dir.join(hard::NAME)) {
            match own_hard.recreate(&mut self.hard, &**disk, dir) {
                Err(error) if is_full(&error) => return Ok(Room::Missing),
                created => created.context(Part::Log, "create", &dir.join(hard::NAME))?,
            }
        }
        self.next_segment(0)
    }

    /// Ends this segment, syncs it, and begins the next one, with space for a record of
    /// `record_bytes`.
    pub(super) fn next_segment(&mut self, record_bytes: usize) -> Result<Room, StorageError> {
        let needed = (HEAD_BYTES + record_bytes) as u64 + self.repeated_bytes() + SEAL_BYTES;
        let wanted = self.next_bytes();
        let needed_unit = needed.next_multiple_of(SEGMENT_BYTES_UNIT);
        let wanted = if wanted < needed { needed_unit } else { wanted };
        self.shared.forget_lost_spares();
        let Some(spare) = self.shared.take_file(wanted, needed, self.segment.number)? else {
            return Ok(Room::Missing);
        };
        if !self.is_sealed {
            self.seal();
        }
        self.write()?;
        self.sync()?;
        let ended = &self.segment;
        match ended.fill_rest(self.offset) {
            // The segment just stays unfilled.
            Err(error) if is_full(&error) => {}
            filled => filled.context(Part::Log, "zero-fill", &ended.path)?,
        }
        self.begin_segment(spare)?;
        Ok(Room::Taken)
    }

    /// The wanted length of the next segment.
    pub(super) fn next_bytes(&self) -> u64 {
        let options = &self.shared.options;
        let doubled =
            if self.shared.is_frugal() { 0 } else { self.segment.bytes.saturating_mul(2) };
        doubled.max(options.segment_bytes_first).min(options.segment_bytes_max)
    }

    fn seal(&mut self) {
        self.append(&Content { kind: Kind::Seal, id: EntryId::default(), fill: &|_| {} });
    }

    fn begin_segment(&mut self, mut spare: Spare) -> Result<(), StorageError> {
        let number = match spare.number_after(self.segment.number) {
            Some(number) => number,
            None => self.name(&mut spare)?,
        };
        self.switch_to(number, spare);
        self.write()?;
        // Not `sync`, which does nothing if no record was repeated: the head must be durable.
        self.segment.sync().context(Part::Log, "sync", &self.segment.path)?;
        self.synced_upto = self.written_upto;
        self.manifest.active = number;
        self.write_manifest()
    }

    /// Gives the file the name of the next segment, and returns its number. That comes before any write, so that no
    /// file with another name can have this number in its head or its records.
    fn name(&mut self, spare: &mut Spare) -> Result<u64, StorageError> {
        let number = self.next_number;
        self.next_number += 1;
        self.retry_while_full(|writer| writer.shared.name_spare(spare, number))?;
        Ok(number)
    }

    /// Continues in a file that has its name. The buffer, which must be empty, gets the head and the repeated records.
    fn switch_to(&mut self, number: u64, spare: Spare) {
        assert!(self.buffer.is_empty(), "{} bytes are not written", self.buffer.len());
        let Spare { path, bytes, is_filled, file, .. } = spare;
        let head = Head {
            owner: self.shared.options.owner,
            number,
            bytes,
            previous: self.segment.number,
            replaces: 0,
            first_sequence: self.tail.sequence,
            chain: self.tail.chain,
            last: self.tail.last,
            is_filled,
            has_sum: self.shared.options.sums.are_allowed(),
        };
        self.segment = Segment::new(&head, bytes, path).with_file(file);
        (self.offset, self.is_sealed) = (0, false);
        self.buffer.extend_from_slice(&head.encode());
        self.frame = Frame::new(self.shared.options.owner, number);
        self.tail.events.push(Event::Segment(Arc::clone(&self.segment.listed)));
        self.tail.points.demand();
        self.repeat();
    }

    /// Repeats the vote, the note and the purge point, because older segments may be removed.
    fn repeat(&mut self) {
        let small = [(Kind::Vote, self.tail.vote.clone()), (Kind::Note, self.tail.note.clone())];
        for (kind, payload) in small {
            if let Some(payload) = payload {
                let fill = &|out: &mut Vec<u8>| out.extend_from_slice(&payload);
                self.append(&Content { kind, id: EntryId::default(), fill });
            }
        }
        if let Some(id) = self.tail.purged {
            self.append(&Content { kind: Kind::Purge, id, fill: &|_| {} });
        }
    }

    fn repeated_bytes(&self) -> u64 {
        let small = [&self.tail.vote, &self.tail.note].into_iter().flatten();
        let small: usize = small.map(|payload| record::record_bytes(payload.len())).sum();
        (small + if self.tail.purged.is_some() { record::record_bytes(0) } else { 0 }) as u64
    }
}
