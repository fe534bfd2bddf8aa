//! Keeps `hard` up to date, and recycles the segments that it no longer names.

use std::sync::Arc;

use super::{Receipt, Writer};
use crate::error::StorageError;
use crate::wal::hard::Manifest;
use crate::wal::lanes::Write;

impl Writer {
    /// Whether the durable sequence is below the last synced record.
    pub(in crate::wal) fn is_durable_sequence_behind(&self) -> bool {
        self.hard.state().durable_sequence < self.synced_upto
    }

    /// Whether `hard` lacks a new segment, or names purged ones.
    pub(in crate::wal) fn have_segments_changed(&self) -> bool {
        let stored = self.hard.state();
        (stored.first, stored.active) != (self.manifest.first, self.manifest.active)
    }

    /// Whether an update of `hard` can be detached. Only one may be in flight, because the other slot must stay
    /// intact. None begins during a rollover, so that the one that names the new segment does not have to wait.
    pub(in crate::wal) fn can_detach_manifest(&self) -> bool {
        !self.hard.is_detached() && !self.is_rolling_over()
    }

    /// An update of `hard`, which the caller writes and syncs.
    pub(in crate::wal) fn detach_manifest(&mut self) -> (Write, Receipt) {
        self.detached += 1;
        (self.hard.detach(self.next_manifest()), Receipt::Manifest)
    }

    pub(super) fn confirm_manifest(&mut self) -> Result<(), StorageError> {
        self.hard.confirm();
        self.shared.own_hard.written(&self.hard);
        self.recycle_unnamed()
    }

    /// Updates `hard`, which raises the durable sequence to the last synced record. No direct write may be in flight.
    pub(in crate::wal) fn write_manifest(&mut self) -> Result<(), StorageError> {
        self.retry_while_full(Self::try_write_manifest)
    }

    /// Recycles the segments whose entries are all purged. The purge point is durable before they
    /// are changed, so that the next start does not need them.
    pub(in crate::wal) fn recycle(&mut self) -> Result<(), StorageError> {
        self.retry_while_full(Self::recycle_purged)
    }

    pub(super) fn recycle_purged(&mut self) -> Result<(), StorageError> {
        self.take_purged();
        if self.purged_segments.is_empty() { Ok(()) } else { self.try_write_manifest() }
    }

    /// Takes the segments whose entries are all purged from the index, and out of the next manifest.
    pub(super) fn take_purged(&mut self) {
        let mut index = self.shared.index.lock();
        let taken = index.take_purged();
        if let Some(first) = index.oldest_segment().filter(|_| !taken.is_empty()) {
            self.manifest = Manifest { first, purged: index.purged(), ..self.manifest };
        }
        self.purged_segments.extend(taken);
    }

    fn try_write_manifest(&mut self) -> Result<(), StorageError> {
        self.hard.write(self.next_manifest())?;
        self.shared.own_hard.written(&self.hard);
        self.recycle_unnamed()
    }

    fn next_manifest(&self) -> Manifest {
        Manifest { durable_sequence: self.synced_upto, ..self.manifest }
    }

    fn recycle_unnamed(&mut self) -> Result<(), StorageError> {
        let (first, wanted) = (self.hard.state().first, self.next_bytes());
        // One that is being read waits for the next update. There are no new readers, because the index no longer has it.
        let mut unnamed = self
            .purged_segments
            .extract_if(.., |it| it.number < first && Arc::strong_count(it) == 1);
        unnamed.try_for_each(|segment| self.shared.recycle(&segment, wanted))
    }
}
