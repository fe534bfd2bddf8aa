//! The log on disk: votes and entries in one stream of records, written by one thread.
//!
//! Callers queue operations. The log thread encodes all that wait into its buffer, writes and syncs
//! them as one group, and then calls the [`Done`] of each in order. The stream is divided into
//! segments. These are files of a fixed size that are filled with zeros in advance and recycled,
//! because a sync of a growing file takes two to ten times as long.
//!
//! On a slow disk, several groups are written at once, and still acknowledged in order (`overlap`).
//!
//! The log never looks into an entry, never retries a failed sync, and acknowledges nothing after
//! one.
//!
//! Read on in `thread` (the loop), `writer` (how a group is written), `spares` (the files that it owns),
//! `recovery` (how a log is
//! opened), `tail` (the state at its end), `record`, `segment` and `hard` (the formats), `index` and `reader` (reading), `verification` (finding
//! damage while the log is open), `remains` (what is left of a damaged log).

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;

use self::queue::Op;
use self::shared::Shared;
use super::background::BackgroundHandle;
use crate::error::StorageError;
use beanpole_system::disk::Disk;
use beanpole_system::histogram::HistogramFigures;
use beanpole_system::worker::Worker;

mod files;
mod hard;
mod index;
mod lanes;
mod overlap;
mod pace;
mod queue;
mod reader;
mod record;
mod recovery;
pub mod remains;
mod replay;
mod segment;
mod shared;
mod spares;
mod tail;
mod thread;
mod types;
mod verification;
mod writer;

#[cfg(test)]
mod tests;

pub use self::spares::LogFiles;
pub use self::types::{
    Done, ENTRY_BYTES_MAX, EntryId, Fatal, LogNeeds, OwnedLog, Payload, QUEUE_OPS_MAX, Recovered,
    SEGMENT_BYTES_FIRST, SMALL_BYTES_MAX, SyncPolicy, WRITES_IN_FLIGHT_MAX, WalOptions, WalState,
};
pub use self::verification::{SegmentCheck, Segments};

/// The log. Dropping it [closes](Self::close) it.
pub struct Wal {
    shared: Arc<Shared>,
    thread: Mutex<Option<Worker>>,
}

impl Wal {
    /// Opens the log in `dir`, or creates one if [`WalOptions::may_create`], and starts its thread.
    ///
    /// All that is found is durable when this returns. It may not have been before: a failed sync
    /// of an earlier process may have left bytes that can be read, but are not on the disk.
    ///
    /// # Errors
    /// `Fault::Damaged` when something acknowledged is damaged or missing, and `Fault::Foreign`
    /// when it is the log of another member; nothing is changed then. `Fault::Missing` when there
    /// is no log and none may be created. `Fault::Full` when the disk is too full to start. Else an
    /// error of the disk.
    pub fn open(
        disk: Arc<dyn Disk>,
        dir: &Path,
        options: WalOptions,
        background: BackgroundHandle,
        fatal: Fatal,
    ) -> Result<(Self, Recovered), StorageError> {
        let shared = Arc::new(Shared::new(disk, dir, options, background, fatal));
        let (writer, recovered) = recovery::recover(&shared)?;
        let thread = thread::start(shared.clone(), writer)?;
        Ok((Self { shared, thread: Mutex::new(Some(thread)) }, recovered))
    }

    /// Lets writes overlap from now on, whenever that is faster. That adds records which only format
    /// 4 has, so the directory must have that format. Has an effect only with [`SyncPolicy::Always`].
    pub fn allow_overlap(&self) {
        if self.shared.options.sync != SyncPolicy::Always {
            return;
        }
        let shared = Arc::clone(&self.shared);
        let ended = move || shared.tell_write_ended();
        match self.shared.lanes.start(&self.shared.options.now, ended) {
            Ok(()) => self.shared.may_overlap.store(true, Ordering::Relaxed),
            Err(error) => tracing::warn!(%error, "cannot start threads for overlapping log writes"),
        }
    }

    /// While writes overlap, the time after which another can begin. Appends that follow each other
    /// more closely share a write.
    pub fn overlap_gap(&self) -> Option<Duration> {
        let nanos = self.shared.overlap_gap_nanos.load(Ordering::Relaxed);
        (nanos > 0).then(|| Duration::from_nanos(nanos))
    }

    /// Appends entries, which must follow the last one without a gap, and calls `done` when they
    /// are durable. Blocks only while [`QUEUE_OPS_MAX`] calls wait.
    ///
    /// # Panics
    /// When the entries do not follow.
    pub fn append(&self, entries: Vec<(EntryId, Arc<dyn Payload>)>, done: Done) {
        self.shared.queue.push(Op::Append { entries, done });
    }

    /// Saves the vote. Calls `done` when it and all earlier records are synced, whatever the
    /// [`SyncPolicy`].
    ///
    /// # Panics
    /// When the vote is longer than [`SMALL_BYTES_MAX`].
    pub fn save_vote(&self, vote: Bytes, done: Done) {
        self.push_vote(vote, Some(done));
    }

    /// Like [`Self::save_vote`], for a change that may be lost together with all later records. It causes no sync of its own.
    pub fn amend_vote(&self, vote: Bytes) {
        self.push_vote(vote, None);
    }

    fn push_vote(&self, vote: Bytes, done: Option<Done>) {
        assert!(vote.len() <= SMALL_BYTES_MAX, "a vote of {} bytes", vote.len());
        self.shared.queue.push(Op::Vote { vote, done });
    }

    /// Calls `done` when all earlier records are synced, whatever the [`SyncPolicy`].
    pub fn sync(&self, done: Done) {
        self.shared.queue.push(Op::Sync { done });
    }

    /// Removes all entries after `last`, or all. Readers no longer see them when this returns.
    ///
    /// # Panics
    /// When `last` is not in the log and not the purged entry.
    pub fn truncate_after(&self, last: Option<EntryId>) {
        // Under the queue's lock, so that the index gets the ticket of this operation.
        self.shared.queue.push_and(Op::Truncate { last }, |ticket| {
            self.shared.index.lock().cut(ticket, last);
        });
    }

    /// Removes the entries up to and including `upto`. The log thread recycles segments that have
    /// no others. If `upto` is after the last entry, the log becomes empty and continues after
    /// `upto`.
    pub fn purge(&self, upto: EntryId) {
        self.shared.queue.push_and(Op::Purge { upto }, |_| self.shared.index.lock().purge(upto));
    }

    /// Saves a small note for the caller, replacing the last one. It is only written together with
    /// the next group.
    ///
    /// # Panics
    /// When the note is longer than [`SMALL_BYTES_MAX`].
    pub fn note(&self, note: Bytes) {
        assert!(note.len() <= SMALL_BYTES_MAX, "a note of {} bytes", note.len());
        self.shared.queue.set_note(note);
    }

    /// Reads consecutive entries from index `from` on, before `to`, as far as they are written: up
    /// to `bytes_max` bytes, but at least one if there is any. Reads the disk; may be called from
    /// any thread.
    ///
    /// # Errors
    /// `Fault::Purged` when `from` is purged. `Fault::Damaged` when a written record cannot be read
    /// back.
    pub fn read(
        &self,
        from: u64,
        to: u64,
        bytes_max: usize,
    ) -> Result<Vec<(EntryId, Bytes)>, StorageError> {
        reader::read(&self.shared, from, to, bytes_max)
    }

    /// [`Self::read`] for another thread, which must not keep the log from being closed.
    pub fn reader(
        &self,
    ) -> impl Fn(u64, u64, usize) -> Result<Vec<(EntryId, Bytes)>, StorageError> + Send + use<>
    {
        let shared = Arc::clone(&self.shared);
        move |from, to, bytes_max| reader::read(&shared, from, to, bytes_max)
    }

    /// Its segments, for verifying them.
    pub fn segments(&self) -> Segments {
        Segments(Arc::clone(&self.shared))
    }

    /// The bytes of log that were written after the entry at `index`, to within 128 KiB.
    pub fn bytes_since(&self, index: u64) -> u64 {
        self.shared.index.lock().bytes_since(index)
    }

    /// Whether the disk is too full for the next segment. Reads only a flag.
    pub fn is_full(&self) -> bool {
        self.shared.full.load(Ordering::Relaxed)
    }

    /// Its files, for making it own enough.
    pub fn files(&self) -> LogFiles {
        LogFiles(Arc::clone(&self.shared))
    }

    /// Sets whether a log that has no next segment may fill the last quarter of the current one. At first it may. A start
    /// must write before anything can be purged, so the caller forbids it while a checkpoint can free the log.
    pub fn set_may_use_rest(&self, may_use_rest: bool) {
        self.shared.may_use_rest.store(may_use_rest, Ordering::Relaxed);
    }

    /// Figures about the log.
    pub fn state(&self) -> WalState {
        let mut state = self.shared.index.lock().state();
        state.spare_bytes = self.shared.spare_bytes();
        state.full = self.shared.full.load(Ordering::Relaxed);
        state.stalled = self.shared.stalled.load(Ordering::Relaxed);
        state
    }

    /// How long syncs have taken.
    pub fn sync_times(&self) -> HistogramFigures {
        self.shared.sync_times.figures()
    }

    /// Writes and syncs what is waiting, unless the disk is full, and records that the log is complete, so that recovery
    /// cannot mistake damage at its end for a torn write. Later writes are dropped unacknowledged. Blocks.
    pub fn close(&self) {
        // The lanes end first, because the log thread may be waiting for them.
        self.shared.may_overlap.store(false, Ordering::Relaxed);
        self.shared.lanes.stop();
        self.shared.queue.stop();
        if let Some(thread) = self.thread.lock().take() {
            thread.join();
        }
        self.shared.queue.fail();
    }
}

impl Drop for Wal {
    fn drop(&mut self) {
        self.close();
    }
}
