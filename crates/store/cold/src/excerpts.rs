//! A cache of the next few records of each group.
//!
//! A pool takes one record from each of thousands of groups in turn. Their blocks do not fit into the
//! page cache, so each record would cost the read and the checksum of a whole block.

use super::RunUid;
use super::lru::Lru;
use super::pages::{BlockRecord, Excerpt};
use super::record::{Group, Place};

/// The longest excerpt, bytes. With about 50 records, it makes the read of their block negligible.
const EXCERPT_BYTES_MAX: usize = 4 << 10;

/// A record by its file and ordinal.
pub(super) type RecordKey = (RunUid, u32);

/// A step of a group's cursor from a taken record to the next untaken one.
#[derive(Clone, Copy)]
pub(super) struct Advance {
    pub(super) group: Group,
    pub(super) from: u32,
    pub(super) to: u32,
    /// The number of groups that share the cache.
    pub(super) groups: usize,
}

/// Excerpts by their current records. Files never change, so an excerpt is never out of date.
pub(super) struct Excerpts {
    excerpts: Lru<RecordKey, Excerpt>,
    bytes_max: usize,
}

impl Excerpts {
    pub(super) fn new(bytes_max: usize) -> Self {
        Self { excerpts: Lru::new(bytes_max), bytes_max }
    }

    /// The length at which an excerpt for each of so many groups fits, bytes.
    pub(super) fn share(&self, groups: usize) -> usize {
        let share = self.bytes_max / groups.max(1);
        share.saturating_sub(Lru::<RecordKey, Excerpt>::entry_bytes()).min(EXCERPT_BYTES_MAX)
    }

    /// The record, if an excerpt is at it.
    pub(super) fn record(&mut self, key: RecordKey) -> Option<BlockRecord> {
        self.excerpts.get(&key).map(Excerpt::record)
    }

    /// Moves the excerpt that is at a record on to the ordinal `to`, and returns the place there.
    /// Drops the excerpt if it ends earlier.
    pub(super) fn advance(&mut self, (uid, from): RecordKey, to: u32) -> Option<Place> {
        let excerpt = self.excerpts.remove(&(uid, from))?.skip(to - from)?;
        let place = excerpt.place();
        self.insert((uid, to), excerpt);
        Some(place)
    }

    pub(super) fn insert(&mut self, key: RecordKey, excerpt: Excerpt) {
        let bytes = excerpt.resident_bytes() + Lru::<RecordKey, Excerpt>::entry_bytes();
        self.excerpts.insert(key, excerpt, bytes);
    }

    /// Drops the excerpts of all other files.
    pub(super) fn retain(&mut self, is_kept: impl Fn(RunUid) -> bool) {
        self.excerpts.retain(|(uid, _)| is_kept(*uid));
    }

    /// Their memory, bytes.
    pub(super) fn resident_bytes(&self) -> usize {
        self.excerpts.cost()
    }
}
