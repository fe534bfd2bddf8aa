//! The types of the log's interface.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::error::StorageError;
use crate::flipped_bit::Sums;
use crate::{Now, Owner};
use beanpole_planted::{self as planted, Bug};
use beanpole_system::disk::DiskLock;

/// The maximum length of an entry.
pub const ENTRY_BYTES_MAX: usize = 128 << 20;

/// The default of [`WalOptions::segment_bytes_first`].
pub const SEGMENT_BYTES_FIRST: u64 = 4 << 20;

/// The maximum length of a vote or a note. They are repeated at the start of every segment.
pub const SMALL_BYTES_MAX: usize = 4096;

/// The most calls that may wait for the log thread. The next one blocks.
pub const QUEUE_OPS_MAX: usize = 16_384;

/// The most groups that are written at the same time, if writes [overlap](super::Wal::allow_overlap).
pub const WRITES_IN_FLIGHT_MAX: usize = 12;

/// The log id of an entry, as plain numbers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct EntryId {
    /// The term in which it was proposed.
    pub term: u64,
    /// The leader of that term.
    pub member: u64,
    /// The index, from 0.
    pub index: u64,
}

/// The bytes of an entry.
pub trait Payload: Send + Sync {
    /// Appends the bytes, at most [`ENTRY_BYTES_MAX`], to `out`. Called on the log thread, possibly
    /// more than once; the bytes must be the same each time.
    fn encode(&self, out: &mut Vec<u8>);

    /// False if the entry may be acknowledged before it is synced. Then a power failure may remove
    /// it and all entries after it. It is synced with the next group, or after a moment.
    fn is_lasting(&self) -> bool {
        true
    }
}

impl Payload for Bytes {
    fn encode(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(self);
    }
}

/// Called on the log thread when the operation is as durable as the [`SyncPolicy`] demands. If the
/// log has failed, or is dropped while the disk is full, this is dropped without being called.
pub type Done = Box<dyn FnOnce() + Send>;

/// Called once when the log has failed. Nothing is written or acknowledged afterwards; the process
/// should end.
pub type Fatal = Arc<dyn Fn(StorageError) + Send + Sync>;

/// When entries are synced. Votes always are, before their [`Done`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SyncPolicy {
    /// Before they are acknowledged, if they are [lasting](Payload::is_lasting).
    Always,
    /// At most this long after they were acknowledged.
    Every(Duration),
    /// Whenever the system writes its cache.
    Never,
}

/// The options of a log.
#[derive(Clone)]
pub struct WalOptions {
    /// The member that opens it. A log of another member is refused.
    pub owner: Owner,
    /// When entries are synced.
    pub sync: SyncPolicy,
    /// The length of the first segment in bytes. By default 4 MiB.
    pub segment_bytes_first: u64,
    /// The maximum length of a segment in bytes; each is twice as long as the one before, up to
    /// this. By default 64 MiB. An entry that does not fit gets a longer segment.
    pub segment_bytes_max: u64,
    /// Whether to create a missing log. By default false, because a missing log is a loss.
    pub may_create: bool,
    /// The lock of the data directory, held until the last byte is written.
    pub lock: Option<Arc<dyn DiskLock>>,
    /// The most filled spare files, which wait to become segments. By default 8.
    pub spares_max: usize,
    /// Whether records and headers get sums, without which no flipped bit is corrected.
    pub sums: Sums,
    /// The clock.
    pub now: Now,
}

impl WalOptions {
    /// The defaults, for this owner and with this clock.
    pub fn new(owner: Owner, now: Now) -> Self {
        Self {
            owner,
            sync: SyncPolicy::Always,
            segment_bytes_first: SEGMENT_BYTES_FIRST,
            segment_bytes_max: 64 << 20,
            may_create: false,
            lock: None,
            spares_max: 8,
            sums: Sums::default(),
            now,
        }
    }
}

/// What was found in the log when it was opened.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Recovered {
    /// The last vote that was saved.
    pub vote: Option<Bytes>,
    /// The last entry that was purged.
    pub purged: Option<EntryId>,
    /// The last entry. The purged one if there is none after it.
    pub last: Option<EntryId>,
    /// The last note.
    pub note: Option<Bytes>,
    /// The length of an incomplete write at the end. It is no part of the log, and was saved in a
    /// file `torn-<segment>`.
    pub torn_bytes: u64,
}

/// Figures about a log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct WalState {
    /// The lowest index that is not purged. There may be no entry yet.
    pub first_index: u64,
    /// One past the last index that can be read.
    pub next_index: u64,
    /// The last entry that was purged.
    pub purged: Option<EntryId>,
    /// The number of the oldest segment.
    pub oldest_segment: u64,
    /// The number of the current segment.
    pub current_segment: u64,
    /// Records written since the start, of all kinds.
    pub records_written: u64,
    /// The total size of those records, and of the ones that the start has found.
    pub bytes_written: u64,
    /// The size of all segments.
    pub segment_bytes: u64,
    /// The size of all spare files, which wait to become segments.
    pub spare_bytes: u64,
    /// The last entry before the current segment. A purge up to it frees all other segments.
    pub before_current: Option<EntryId>,
    /// Whether there is no file and no space for the next segment. The current one can still be filled.
    pub full: bool,
    /// Whether appends wait until there is free space.
    pub stalled: bool,
}

/// What the log has to own.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LogNeeds {
    /// The length of two spare files, if that is more than [`WalOptions::segment_bytes_first`].
    pub file_bytes: u64,
    /// It gives back no file that it needs for this size of all its files, bytes.
    pub total_bytes: u64,
    /// Whether it gives back all other files, and uses short segments.
    pub is_frugal: bool,
}

/// What the log owns.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct OwnedLog {
    /// Two of its files have this length, so one of them is free for a record after a purge.
    pub file_bytes: u64,
    /// Whether the disk had no space for a spare.
    pub is_refused: bool,
    /// Whether it lacks a spare for that reason, so that it depends on purges.
    pub is_cramped: bool,
}

/// The index after an entry, or the first one.
pub(super) fn next_after(last: Option<EntryId>) -> u64 {
    last.map_or(0, |id| id.index + 1)
}

/// The result of a write or a sync. An error must end the log: it is unknown what is on the disk.
pub(super) fn outcome(result: io::Result<()>) -> io::Result<()> {
    if planted::is(Bug::DiskErrorIgnored) { Ok(()) } else { result }
}
