//! Turns the buffer into whole blocks, which another thread writes while the writer goes on.

use std::sync::Arc;

use super::{Content, GroupReceipt, Receipt, SEAL_BYTES, Writer};
use crate::blocks::{Blocks, DIRECT_BYTES_MAX};
use crate::error::{Context, Part, StorageError};
use crate::wal::EntryId;
use crate::wal::lanes::Write;
use crate::wal::record::{ALIGNMENT, HEADER_BYTES, Kind};
use crate::wal::types::outcome;
use beanpole_system::disk::BLOCK_BYTES;

impl Writer {
    /// Ends the buffer at the end of a block, so that the next group can be detached. In the last
    /// block of a segment, it leaves room only for a mark, so that the next group begins a new one.
    pub(in crate::wal) fn pad(&mut self) {
        let end = self.offset + self.buffer.len() as u64;
        let limit = self.segment.bytes.saturating_sub(SEAL_BYTES + HEADER_BYTES as u64);
        let padded_end = self.padded_end().min(limit - limit % ALIGNMENT as u64);
        if let Some(length) = padded_end.checked_sub(end + HEADER_BYTES as u64)
            && !self.buffer.is_empty()
            && self.segment.is_filled()
        {
            let fill = &|out: &mut Vec<u8>| out.resize(out.len() + length as usize, 0);
            self.append(&Content { kind: Kind::Padding, id: EntryId::default(), fill });
        }
    }

    /// The first end of a block that the buffer reaches by itself, or with a padding record.
    fn padded_end(&self) -> u64 {
        let (end, block) = (self.offset + self.buffer.len() as u64, BLOCK_BYTES as u64);
        if end.is_multiple_of(block) {
            end
        } else {
            (end + HEADER_BYTES as u64).next_multiple_of(block)
        }
    }

    /// Whether the buffer can be written directly, into blocks that no other group touches.
    ///
    /// The segment must be filled: otherwise the write would change the file system's journal.
    pub(in crate::wal) fn can_detach(&self) -> bool {
        (1..=DIRECT_BYTES_MAX).contains(&self.buffer.len())
            && self.offset.is_multiple_of(BLOCK_BYTES as u64)
            && self.padded_end() + SEAL_BYTES + HEADER_BYTES as u64 <= self.segment.bytes
            && self.segment.is_filled()
            && self.is_synced()
    }

    /// Pads and takes the buffer, which the caller writes and syncs. `ticket` is that of the last
    /// operation.
    pub(in crate::wal) fn detach(&mut self, ticket: u64) -> (Write, Receipt) {
        assert!(self.can_detach(), "{} bytes at {}", self.buffer.len(), self.offset);
        self.pad();
        self.take_blocks(ticket)
    }

    /// Takes the buffer, which consists of whole blocks.
    pub(super) fn take_blocks(&mut self, ticket: u64) -> (Write, Receipt) {
        let (segment, blocks) = (&self.segment, Blocks::new(self.offset, &self.buffer));
        let write = Write::new(Arc::clone(&segment.file), segment.path.clone(), blocks);
        let receipt = GroupReceipt {
            segment: segment.number,
            sequence: self.tail.sequence - 1,
            has_purge: std::mem::take(&mut self.has_purge),
            events: std::mem::take(&mut self.tail.events),
            written: self.written(ticket),
        };
        self.offset += self.buffer.len() as u64;
        self.buffer.clear();
        self.detached += 1;
        (write, Receipt::Group(receipt))
    }

    /// Notes that the oldest detached write is durable, and makes its records visible to readers.
    pub(in crate::wal) fn confirm(&mut self, receipt: Receipt) -> Result<(), StorageError> {
        self.detached -= 1;
        let Receipt::Group(group) = receipt else { return self.confirm_manifest() };
        let GroupReceipt { segment, sequence, has_purge, events, written } = group;
        assert!(sequence > self.synced_upto, "{sequence} after {}", self.synced_upto);
        (self.written_upto, self.synced_upto) = (sequence, sequence);
        self.manifest.active = segment;
        self.shared.index.lock().update(events, written);
        if has_purge {
            self.take_purged();
        }
        Ok(())
    }

    /// Makes a detached write durable through the page cache. No direct write may be in flight.
    pub(in crate::wal) fn rewrite(
        &mut self,
        write: &Write,
        receipt: &Receipt,
    ) -> Result<(), StorageError> {
        if matches!(receipt, Receipt::Manifest) {
            // The blocks may be outdated, because the log updates `hard` while it waits for free space.
            return self.write_manifest();
        }
        self.retry_while_full(|_| {
            let written = outcome(write.blocks.write_to(&*write.file));
            written.context_of_change(Part::Log, "write", &write.path)
        })?;
        outcome(write.file.sync_data()).context(Part::Log, "sync", &write.path)
    }
}
