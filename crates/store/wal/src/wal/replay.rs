//! Reads a log from its oldest segment to its last record, and decides whether it is damaged.
//!
//! The durable sequence and the valid records, also those after the first invalid one, prove that records up
//! to some sequence were synced. If that includes the first invalid record, the log is damaged. If
//! not, its write was incomplete, and the log ends before it. Overlapping writes reach the disk in any
//! order, so whole groups may follow. They were not acknowledged, and are part of the torn tail.

use bytes::Bytes;

use super::files::SegmentFile;
use super::reader::{Record, Scanner};
use super::record::{ALIGNMENT, Invalid, Kind};
use super::segment::{HEAD_BYTES, Head};
use super::tail::Tail;
use super::types::next_after;
use super::{EntryId, Recovered};
use crate::error::{Context, Part, StorageError};
use beanpole_planted::{self as planted, Bug};
use beanpole_system::disk::BLOCK_BYTES;
use beanpole_system::simulated::reached;

/// The state of the log after the records that were read.
#[derive(Default)]
pub(super) struct Replay {
    pub(super) tail: Tail,
    /// All records up to this sequence were synced.
    pub(super) synced_upto: u64,
    /// Whether the last segment has a record of the vote.
    pub(super) is_vote_repeated: bool,
    /// Whether only `hard` says that the log continues after a later entry than its last one.
    pub(super) lacks_purge: bool,
    /// The end of the last segment.
    pub(super) end: End,
}

/// How the last segment ends.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct End {
    /// The offset for the next record.
    pub(super) offset: u64,
    /// The last record is a seal.
    pub(super) is_sealed: bool,
    /// The length of an incomplete write after `offset`.
    pub(super) torn_bytes: u64,
}

impl Replay {
    /// The state before the first record. `durable_sequence` is that of the file `hard`.
    pub(super) fn new(durable_sequence: u64) -> Self {
        let tail = Tail { sequence: 1, ..Tail::default() };
        let end = End { offset: HEAD_BYTES as u64, ..End::default() };
        Self { tail, synced_upto: durable_sequence, end, ..Self::default() }
    }

    /// What the caller is told of the log.
    pub(super) fn recovered(&self) -> Recovered {
        let Tail { vote, purged, last, note, .. } = &self.tail;
        let (vote, note) = (vote.clone(), note.clone());
        Recovered { vote, purged: *purged, last: *last, note, torn_bytes: self.end.torn_bytes }
    }

    /// Reads the next segment.
    pub(super) fn segment(
        &mut self,
        head: &Head,
        found: &SegmentFile,
        is_oldest: bool,
    ) -> Result<(), StorageError> {
        let damaged = |offset, why: String| Part::Log.damaged(&found.path, offset, why);
        if is_oldest {
            let tail = &mut self.tail;
            (tail.sequence, tail.chain, tail.last) = (head.first_sequence, head.chain, head.last);
        }
        if (head.first_sequence, head.chain) != (self.tail.sequence, self.tail.chain) {
            let (expected, found) = (self.tail.sequence, head.first_sequence);
            return Err(damaged(0, out_of_order(expected, found)));
        }
        // All earlier records are synced before a segment is begun.
        self.synced_upto = self.synced_upto.max(head.first_sequence - 1);
        self.tail.points.demand();
        self.is_vote_repeated = false;
        self.end = End { offset: HEAD_BYTES as u64, ..End::default() };
        let bytes = head.bytes.min(found.file_bytes);
        let file = found.open()?;
        let mut scanner = Scanner::new(&*file, head.owner, head.number, bytes);
        while !self.end.is_sealed {
            let offset = self.end.offset;
            let record = match scanner.record(offset).context(Part::Log, "read", &found.path)? {
                Ok(record) => record,
                Err(invalid) => {
                    let Err(damage) = self.judge_tail(&mut scanner, found, invalid) else { break };
                    corrected(&mut scanner, found, offset).ok_or(damage)?
                }
            };
            self.record(&record, scanner.payload(&record)).map_err(|why| damaged(offset, why))?;
        }
        Ok(())
    }

    /// Checks that a segment which is followed by another one is complete.
    pub(super) fn require_sealed(&self, found: &SegmentFile) -> Result<(), StorageError> {
        if self.end.is_sealed {
            return Ok(());
        }
        let (sequence, synced_upto) =
            (self.tail.sequence, self.tail.sequence.max(self.synced_upto));
        Err(Part::Log.damaged(&found.path, self.end.offset, unreadable(sequence, synced_upto)))
    }

    fn record(&mut self, record: &Record, payload: &[u8]) -> Result<(), String> {
        let header = &record.header;
        if header.sequence != self.tail.sequence || header.chain != self.tail.chain {
            return Err(out_of_order(self.tail.sequence, header.sequence));
        }
        let (sequence, synced_upto) = (header.sequence, header.synced_upto);
        if synced_upto >= sequence {
            // A record cannot know of a sync that comes after it. If this were accepted, the next
            // start would miss records that never existed.
            return Err(unreadable(sequence, synced_upto));
        }
        match header.kind {
            Kind::Entry => self.entry(header.id)?,
            Kind::Truncate => self.truncate(Some(header.id))?,
            Kind::Clear => self.truncate(None)?,
            Kind::Purge => self.tail.purge(header.id),
            Kind::Vote => {
                self.tail.vote = Some(Bytes::copy_from_slice(payload));
                self.is_vote_repeated = true;
            }
            Kind::Note => self.tail.note = Some(Bytes::copy_from_slice(payload)),
            Kind::Mark | Kind::Padding => {}
            Kind::Seal => self.end.is_sealed = true,
        }
        self.tail.count(header, record.crc, self.end.offset, record.bytes);
        self.synced_upto = self.synced_upto.max(header.synced_upto);
        self.end.offset += record.bytes;
        Ok(())
    }

    fn entry(&mut self, id: EntryId) -> Result<(), String> {
        let expected = next_after(self.tail.last);
        if id.index != expected {
            return Err(misplaced(expected, id.index));
        }
        self.tail.last = Some(id);
        Ok(())
    }

    fn truncate(&mut self, last: Option<EntryId>) -> Result<(), String> {
        let expected = next_after(self.tail.last).max(next_after(self.tail.purged));
        if let Some(beyond) = last.filter(|last| last.index >= expected) {
            return Err(misplaced(expected, beyond.index));
        }
        self.tail.truncate(last);
        Ok(())
    }

    /// Decides whether the invalid record at the end is damaged or an incomplete write, whose
    /// length is then measured.
    fn judge_tail(
        &mut self,
        scanner: &mut Scanner<'_>,
        found: &SegmentFile,
        invalid: Invalid,
    ) -> Result<(), StorageError> {
        let start = self.end.offset;
        let mut tail_end = if invalid == Invalid::Foreign { start } else { start + 1 };
        let mut offset = start + ALIGNMENT as u64;
        while let Some(place) = scanner.candidate(offset).context(Part::Log, "read", &found.path)? {
            offset = place + ALIGNMENT as u64;
            if let Ok(record) = scanner.record(place).context(Part::Log, "read", &found.path)? {
                // A valid record after the invalid one proves what was synced before it.
                self.synced_upto = self.synced_upto.max(record.header.synced_upto);
                if place.is_multiple_of(BLOCK_BYTES as u64) && self.synced_upto < self.tail.sequence
                {
                    reached("log group durable behind a torn one");
                }
                offset = place + record.bytes;
                tail_end = offset;
            }
        }
        let (sequence, synced_upto) = (self.tail.sequence, self.synced_upto);
        if synced_upto >= sequence && !planted::is(Bug::DamageTruncated) {
            return Err(Part::Log.damaged(&found.path, start, unreadable(sequence, synced_upto)));
        }
        self.end.torn_bytes = tail_end - start;
        Ok(())
    }
}

/// The synced record at `offset`, if it is unreadable only because of one flipped bit.
fn corrected(scanner: &mut Scanner<'_>, found: &SegmentFile, offset: u64) -> Option<Record> {
    let record = scanner.written_record(offset).ok()?.ok()?;
    tracing::warn!(target: "beanpole", path = %found.path.display(), offset, "corrected a flipped bit in the log");
    Some(record)
}

/// The damage when a synced record cannot be read.
fn unreadable(sequence: u64, synced_upto: u64) -> String {
    format!(
        "record {sequence} is unreadable, although all records up to {synced_upto} were fsynced"
    )
}

/// The damage when a valid record does not follow the record before it.
fn out_of_order(expected: u64, found: u64) -> String {
    format!("expected record {expected}, found record {found} or a broken checksum chain")
}

/// The damage when an entry does not follow the entry before it.
fn misplaced(expected: u64, found: u64) -> String {
    format!("expected log entry {expected}, found {found}")
}
