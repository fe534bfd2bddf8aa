//! Makes a checkpoint without run files, for another member whose disk is full.
//!
//! That member cannot replay a burst which is larger than its files, and has no space for run files. But once workers have
//! finished the burst, it can receive such a checkpoint into one of its spares, and skip the burst.

use std::collections::BTreeSet;
use std::time::Duration;

use beanpole_queue::JobId;
use beanpole_system::offload;
use beanpole_system::simulated::reached;

use super::writing::Checkpointer;
use crate::cold::FAILED_JOB_MEMORY_BYTES;
use crate::host::Host;
use crate::state::{LeanRequest, SharedState};

/// Jobs may arrive before the checkpoint begins, so it may fill only this many eighths of the other member's file.
const FILLED_EIGHTHS: u64 = 7;

/// The jobs that come back may take this part of the memory for hot jobs, so that they are not evicted again.
const MEMORY_PART: u64 = 2;

/// The jobs that are recalled between two entries.
const SLICE_JOBS: usize = 256;

/// How long the upkeep waits for an empty entry. The other member may be needed to commit it.
const BLANK_LIMIT: Duration = Duration::from_millis(100);

impl Checkpointer {
    /// Takes the next step towards a checkpoint that the other member can receive. It repeats its request until it has one.
    pub(crate) async fn serve_lean<H: Host>(
        &self,
        request: LeanRequest,
        state: &SharedState,
        host: &H,
    ) {
        let Some(applied) = state.lock().applied.filter(|it| it.index > request.last) else {
            return;
        };
        let source = state.lock().source.clone();
        let newest = source.map(|it| (it.info().head.applied_index, it.info().file_bytes));
        let is_lean = |(index, bytes): &(u64, u64)| {
            *index > request.last
                && *bytes <= request.file_bytes
                && self.listed.of(*index).is_empty()
        };
        if let Some((index, _)) = newest.filter(is_lean) {
            // openraft sends a snapshot only in place of entries that are purged.
            if self.wal.state().purged.is_none_or(|purged| purged.index <= request.last) {
                reached("log purged for a full member");
                host.purge(index).await;
            }
        } else if self.fits_without_runs(request.file_bytes / 8 * FILLED_EIGHTHS, state) {
            self.recall_all(state).await;
            let has_new_entry = self.newest_index() < Some(applied.index);
            state.want_checkpoint(applied.index + u64::from(!has_new_entry));
            if !has_new_entry {
                drop(tokio::time::timeout(BLANK_LIMIT, host.write_blank()).await);
            }
        }
    }

    fn fits_without_runs(&self, file_bytes: u64, state: &SharedState) -> bool {
        let (runs, unwritten) = self.cold.with(|set| (set.disk_use(), set.needed_bytes().0));
        let state = state.lock();
        let mut bytes = state.queue.checkpoint_bytes() + runs.records * FAILED_JOB_MEMORY_BYTES;
        if runs.needed_bytes + unwritten == 0 || bytes > file_bytes {
            return bytes <= file_bytes;
        }
        // The bodies that are in memory count twice, because only the sum of all is known.
        bytes += state.queue.tube_bytes_behind(None).map(|(_, _, bytes)| bytes).sum::<u64>();
        let memory = state.evictor.as_ref().map_or(0, |it| it.allowance() / MEMORY_PART);
        state.queue.begin_byte_count().is_none() && bytes <= file_bytes.min(memory)
    }

    /// Brings all cold jobs and bodies into memory. What cannot be read stays where it is.
    async fn recall_all(&self, state: &SharedState) {
        let (records, _kept_files) = self.cold.with(|set| (set.scan(), set.freeze()));
        let read =
            move || Vec::from_iter(records.map_while(Result::ok).map(|it| JobId(it.place.id)));
        for ids in offload::blocking(read).await.chunks(SLICE_JOBS) {
            state.read_turn().await;
            state.between_entries(|state| state.queue.recall(ids.iter().copied())).await;
            tokio::task::yield_now().await;
        }
        for file in self.cold.with(|set| &set.durable_files() | &set.unwritten(0).files) {
            state.read_turn().await;
            state
                .between_entries(|state| state.queue.recall_bodies(&BTreeSet::from([file.0])))
                .await;
        }
    }
}
