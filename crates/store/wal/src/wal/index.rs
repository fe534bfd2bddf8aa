//! A sparse index in memory: finds the segment and the offset of an entry.
//!
//! A *point* is the place of one entry. The entries after it follow in the same segment, up to the
//! next point. The first entry of each segment and the first one after a truncation have a point,
//! and then one every [`POINT_BYTES`] or [`POINT_ENTRIES`].

use std::collections::VecDeque;
use std::sync::Arc;

use super::segment::Segment;
use super::types::next_after;
use super::{EntryId, WalState};

/// The most bytes of records between two points, not counting the last record.
const POINT_BYTES: u64 = 64 << 10;

/// The most entries between two points.
const POINT_ENTRIES: u64 = 256;

/// The place of an entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Point {
    pub(super) index: u64,
    /// The number of the segment.
    pub(super) segment: u64,
    /// The offset of its record in the segment.
    pub(super) offset: u64,
    /// The bytes of log before it, counted since the log was opened.
    pub(super) position: u64,
}

/// Decides which entries get a point.
#[derive(Default)]
pub(super) struct PointRule {
    bytes: u64,
    entries: u64,
    has_one: bool,
}

impl PointRule {
    /// Makes the next entry get a point, because it does not follow the one before it on the disk.
    pub(super) fn demand(&mut self) {
        self.has_one = false;
    }

    /// Counts written bytes.
    pub(super) fn add_bytes(&mut self, bytes: u64) {
        self.bytes += bytes;
    }

    /// Counts an entry. Returns whether it gets a point.
    pub(super) fn is_due_at_entry(&mut self) -> bool {
        let is_due = !self.has_one || self.bytes >= POINT_BYTES || self.entries >= POINT_ENTRIES;
        if is_due {
            *self = Self { bytes: 0, entries: 0, has_one: true };
        }
        self.entries += 1;
        is_due
    }
}

/// Changes that the log thread has written, in order.
pub(super) enum Event {
    Point(Point),
    Segment(Arc<Segment>),
    /// Entries from this index on are removed.
    Cut {
        next: u64,
    },
}

/// The state after a list of events.
#[derive(Clone, Copy, Debug)]
pub(super) struct Written {
    /// The ticket of the last written operation.
    pub(super) ticket: u64,
    /// The index after the last entry.
    pub(super) next_index: u64,
    /// The sequence after the last record.
    pub(super) next_sequence: u64,
    /// Bytes of log, counted since it was opened.
    pub(super) position: u64,
    /// Records written since the start.
    pub(super) records: u64,
}

/// The index. It is empty until recovery has filled it.
#[derive(Default)]
pub(super) struct Index {
    /// Oldest first; the last one is written to.
    segments: VecDeque<Arc<Segment>>,
    points: VecDeque<Point>,
    /// Entries from here on cannot be read.
    next: u64,
    next_sequence: u64,
    purged: Option<EntryId>,
    /// Truncations that are not written yet: their tickets, and the first removed index.
    cuts: VecDeque<(u64, u64)>,
    position: u64,
    records: u64,
}

/// A range of entries that are contiguous in one segment.
pub(super) struct Extent {
    pub(super) segment: Arc<Segment>,
    pub(super) offset: u64,
    /// The first index.
    pub(super) from: u64,
    /// One past the last index.
    pub(super) to: u64,
}

impl Index {
    /// Adds what the log thread has written.
    pub(super) fn update(&mut self, events: impl IntoIterator<Item = Event>, written: Written) {
        for event in events {
            match event {
                Event::Point(point) => self.points.push_back(point),
                Event::Segment(segment) => self.segments.push_back(segment),
                Event::Cut { next } => self.cut_at(next),
            }
        }
        self.next = written.next_index;
        self.next_sequence = written.next_sequence;
        self.position = written.position;
        self.records = written.records;
        self.cuts.retain(|(ticket, _)| *ticket > written.ticket);
        // A truncation that waits, or a purge, may also remove entries that were just written.
        if let Some(next) = self.cuts.iter().map(|(_, next)| *next).min() {
            self.cut_at(next);
        }
        self.forget_purged();
    }

    /// Adds the new current segment.
    pub(super) fn add_segment(&mut self, segment: Arc<Segment>) {
        self.segments.push_back(segment);
    }

    /// Segment `to` has replaced segment `from`, with the same entries at the same offsets.
    pub(super) fn move_points(&mut self, from: u64, to: u64) {
        for point in self.points.iter_mut().rev().take_while(|point| point.segment == from) {
            point.segment = to;
        }
    }

    /// Hides truncated entries from readers, before the truncation is written.
    pub(super) fn cut(&mut self, ticket: u64, last: Option<EntryId>) {
        let next = next_after(last);
        self.cuts.push_back((ticket, next));
        self.cut_at(next);
        self.forget_purged();
    }

    /// Hides purged entries from readers, before the purge is written.
    pub(super) fn purge(&mut self, upto: EntryId) {
        if next_after(self.purged) <= upto.index {
            self.purged = Some(upto);
            self.forget_purged();
        }
    }

    /// The lowest index that is in a segment.
    pub(super) fn first_held(&self) -> Option<u64> {
        self.points.front().map(|point| point.index)
    }

    pub(super) fn purged(&self) -> Option<EntryId> {
        self.purged
    }

    /// Removes and returns the segments whose entries are all purged, oldest first, but never the
    /// last segment.
    pub(super) fn take_purged(&mut self) -> Vec<Arc<Segment>> {
        let first = next_after(self.purged);
        let is_purged = |next: &Arc<Segment>| next_after(next.last_before) <= first;
        // The first segment to keep is the last one before which all entries are purged.
        let count = self.segments.iter().rposition(is_purged).unwrap_or(0);
        let taken: Vec<_> = self.segments.drain(..count).collect();
        if let Some(oldest) = self.segments.front() {
            self.points.retain(|point| point.segment >= oldest.number);
        }
        taken
    }

    pub(super) fn next_sequence(&self) -> u64 {
        self.next_sequence
    }

    /// The number and the length of each segment, oldest first.
    pub(super) fn segment_lengths(&self) -> Vec<(u64, u64)> {
        self.segments.iter().map(|segment| (segment.number, segment.bytes)).collect()
    }

    pub(super) fn oldest_segment(&self) -> Option<u64> {
        self.segments.front().map(|segment| segment.number)
    }

    /// Finds written entries with indexes in `from..to`, as many as are needed for `bytes_max`. If
    /// `from` is purged, the error is the first index that is not.
    pub(super) fn extents(&self, from: u64, to: u64, bytes_max: usize) -> Result<Vec<Extent>, u64> {
        let first = next_after(self.purged);
        if from < first {
            return Err(first);
        }
        let to = to.min(self.next);
        if from >= to {
            return Ok(Vec::new());
        }
        let start = self.points.partition_point(|point| point.index <= from).saturating_sub(1);
        let mut extents = Vec::new();
        let enough = self.points.get(start).map_or(0, |point| point.position) + bytes_max as u64;
        let mut points = self.points.iter().skip(start).peekable();
        while let Some(point) = points.next() {
            if point.index >= to || (point.position > enough + POINT_BYTES && point.index > from) {
                break;
            }
            let end = points.peek().map_or(self.next, |next| next.index);
            let segment = self.segment(point.segment);
            let (from, to) = (point.index.max(from), end.min(to));
            extents.push(Extent { segment, offset: point.offset, from, to });
        }
        Ok(extents)
    }

    /// The bytes that were written after the entry at `index`.
    pub(super) fn bytes_since(&self, index: u64) -> u64 {
        let after = self.points.partition_point(|point| point.index <= index);
        let point = after.checked_sub(1).and_then(|before| self.points.get(before));
        let position = point.or(self.points.front()).map_or(self.position, |point| point.position);
        if index + 1 >= self.next { 0 } else { self.position - position }
    }

    pub(super) fn state(&self) -> WalState {
        WalState {
            first_index: next_after(self.purged),
            next_index: self.next,
            purged: self.purged,
            oldest_segment: self.oldest_segment().unwrap_or(0),
            current_segment: self.segments.back().map_or(0, |segment| segment.number),
            records_written: self.records,
            bytes_written: self.position,
            segment_bytes: self.segments.iter().map(|segment| segment.bytes).sum(),
            spare_bytes: 0,
            before_current: self.segments.back().and_then(|segment| segment.last_before),
            full: false,
            stalled: false,
        }
    }

    fn segment(&self, number: u64) -> Arc<Segment> {
        let position = self.segments.partition_point(|segment| segment.number < number);
        let segment = &self.segments[position];
        assert!(segment.number == number, "point in segment {number}, not in the list");
        segment.clone()
    }

    fn cut_at(&mut self, next: u64) {
        self.next = self.next.min(next);
        while self.points.back().is_some_and(|point| point.index >= next) {
            self.points.pop_back();
        }
    }

    fn forget_purged(&mut self) {
        let first = next_after(self.purged);
        self.next = self.next.max(first);
        while self.points.get(1).is_some_and(|second| second.index <= first) {
            self.points.pop_front();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn written(ticket: u64, next_index: u64) -> Written {
        Written { ticket, next_index, next_sequence: 0, position: 0, records: 0 }
    }

    fn point(index: u64) -> Event {
        Event::Point(Point { index, segment: 1, offset: 0, position: 0 })
    }

    fn id(index: u64) -> EntryId {
        EntryId { term: 1, member: 1, index }
    }

    #[test]
    fn what_is_written_after_a_cut_was_asked_for_and_is_older_stays_hidden() {
        let mut index = Index::default();
        index.update([point(0)], written(1, 10));
        index.cut(3, Some(id(4)));
        index.update([point(10)], written(2, 20));
        assert_eq!((index.next, index.points.len()), (5, 1));
        index.update([Event::Cut { next: 5 }, point(5)], written(4, 7));
        assert_eq!((index.next, index.points.len()), (7, 2));
    }

    #[test]
    fn a_purge_beyond_the_end_hides_what_is_written_later_and_is_older() {
        let mut index = Index::default();
        index.update([point(0)], written(1, 10));
        index.purge(id(30));
        index.update([point(10)], written(2, 20));
        assert_eq!(index.state().next_index, 31);
        assert!(index.extents(20, 40, 1).is_err());
        assert!(index.extents(31, 40, 1).unwrap().is_empty());
    }
}
