//! The state at the end of the log. A replay and the writer change it by the same rules.

use bytes::Bytes;

use super::index::{Event, Point, PointRule};
use super::record::{Header, Kind};
use super::types::{EntryId, next_after};

/// The state of the log after a record.
#[derive(Default)]
pub(super) struct Tail {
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
    /// What the index does not know yet.
    pub(super) events: Vec<Event>,
    pub(super) points: PointRule,
}

impl Tail {
    /// Counts a record of `bytes` at `offset` in its segment, and gives an entry a point if one is due.
    pub(super) fn count(&mut self, header: &Header, crc: u32, offset: u64, bytes: u64) {
        if header.kind == Kind::Entry && self.points.is_due_at_entry() {
            let (index, segment, position) = (header.id.index, header.segment, self.position);
            self.events.push(Event::Point(Point { index, segment, offset, position }));
        }
        self.sequence += 1;
        self.chain = crc;
        self.position += bytes;
        self.points.add_bytes(bytes);
    }

    /// Removes the entries after `last`.
    pub(super) fn truncate(&mut self, last: Option<EntryId>) {
        let keeps_purged = next_after(last) <= next_after(self.purged);
        self.last = if keeps_purged { self.purged } else { last };
        self.events.push(Event::Cut { next: next_after(self.last) });
        self.points.demand();
    }

    /// Applies a purge point, from a record or from `hard`.
    pub(super) fn purge(&mut self, upto: EntryId) {
        if next_after(self.purged) <= upto.index {
            self.purged = Some(upto);
            if next_after(self.last) <= upto.index {
                self.last = Some(upto);
                self.points.demand();
            }
        }
    }
}
