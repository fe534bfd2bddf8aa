//! Applies what is left of a log to a state that is known for certain.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use beanpole_cold::RunSet;
use beanpole_queue::{Nobody, Queue};
use beanpole_system::memory::Memory;
use beanpole_system::worker;
use beanpole_wal::error::{Context, Part, StorageError};
use beanpole_wal::wal::EntryId;
use beanpole_wal::wal::remains::{Content, Remnant};

use super::inspection::{Base, Salvage};
use crate::checkpoint::restore::{
    HotShare, WRITER_INTERVAL, read_runs, restore_queue, wait_for_writer,
};
use crate::codec::{self, SnapshotMeta};
use crate::cold::{ColdRuns, Evictor};
use crate::error::OpenError;
use crate::state::{SharedState, State};

/// Run files are compacted each time lookups have read this many pages. A log that only adds jobs
/// therefore causes no compaction.
const COMPACTION_PAGE_READS: u64 = 4096;

/// A state that was replayed.
pub(super) struct Replayed {
    pub(super) state: SharedState,
    pub(super) cold: ColdRuns,
    /// The number of remnants of the log that are in the state.
    pub(super) remnants: usize,
}

impl Salvage {
    /// Builds the last state that is certain. Jobs for which there is no memory are written to `changes`. `None` if no
    /// state is certain.
    pub(super) fn replay(
        &self,
        changes: &Path,
        memory: &Arc<Memory>,
    ) -> Result<Option<Replayed>, OpenError> {
        let hot_bytes_max = memory.hot.limit / 8 * 7;
        let Some((mut state, cold)) = self.base(changes, hot_bytes_max)? else { return Ok(None) };
        let mut applied = state.applied;
        let mut compacted_at = 0;
        let mut remnants = 0;
        for remnant in self.log.remnants() {
            let Remnant { is_behind_gap, content } = remnant?;
            if let Content::Entry(id, bytes) = content
                && applied.is_none_or(|applied| id.index > applied.index)
            {
                if self.is_excluded(id.index) || !follows(applied, id, is_behind_gap) {
                    break;
                }
                let batch = (self.decode)(id, &bytes).context(Part::Log, "read", &self.dir)?;
                if let Some(batch) = batch {
                    // After a panic, the state is only dropped.
                    let apply = AssertUnwindSafe(|| state.queue.apply(&batch, &mut Nobody));
                    catch_unwind(apply).map_err(|_| OpenError::Apply { index: id.index })?;
                }
                evict(&mut state.queue, &cold, hot_bytes_max)?;
                cold.with(|set| compact(set, &mut compacted_at))?;
                applied = Some(id);
            }
            remnants += 1;
        }
        let state = SharedState::new(state, Arc::clone(memory));
        Ok(Some(Replayed { state, cold, remnants }))
    }

    /// The state before the log.
    fn base(
        &self,
        changes: &Path,
        hot_bytes_max: u64,
    ) -> Result<Option<(State, ColdRuns)>, OpenError> {
        let runs = self.run_options(Some(changes));
        runs.disk.create_dir(&runs.dir).context(Part::Run, "create", &changes.join("runs"))?;
        let mut state = State::default();
        let cold = match self.base {
            Base::Remains => return Ok(None),
            Base::Nothing => {
                let cold = ColdRuns::new(RunSet::open(runs, Vec::new())?);
                state.queue = Queue::with_cold(Box::new(cold.clone()));
                cold
            }
            Base::Checkpoint(index) => {
                let checkpoints = self.checkpoints(Some(changes));
                let reader = checkpoints.read(self.owner.cluster, index)?;
                let meta: SnapshotMeta = codec::decode("checkpoint", &reader.info().head.meta)?;
                let (states, records) = read_runs(reader)?;
                let cold = ColdRuns::new(RunSet::open(runs, states)?);
                let hot = HotShare { bytes_max: Some(hot_bytes_max), is_strict: true };
                state.queue = restore_queue(records, &cold, hot, &AtomicU64::new(0))?;
                state.applied = Some(meta.applied);
                cold
            }
        };
        Ok(Some((state, cold)))
    }
}

/// Moves jobs to run files until the rest fits in memory. Unlike a server, it can wait for the disk.
fn evict(queue: &mut Queue, cold: &ColdRuns, hot_bytes_max: u64) -> Result<(), StorageError> {
    let bytes = Evictor::share(hot_bytes_max);
    while queue.hot_bytes() > hot_bytes_max && queue.evictable_bytes() >= bytes {
        wait_for_writer(cold)?;
        if queue.evict(bytes, bytes / 2) == 0 {
            break;
        }
    }
    Ok(())
}

/// Compacts run files if lookups have read many pages since `compacted_at`. Bodies may be damaged,
/// so they stay where they are.
fn compact(set: &mut RunSet, compacted_at: &mut u64) -> Result<(), StorageError> {
    if set.page_reads() < *compacted_at + COMPACTION_PAGE_READS {
        return Ok(());
    }
    while let Some(plan) = set.plan_compaction().filter(|plan| !plan.moves_bodies()) {
        assert!(set.compact(plan), "the background writer has no other compaction");
        while !set.finish_compaction()? && set.is_compacting() {
            worker::pause(WRITER_INTERVAL);
        }
    }
    // This removes only temporary files: the damaged directory is read-only.
    set.release([]);
    *compacted_at = set.page_reads();
    Ok(())
}

/// Whether no entry is missing between the last one that was applied and this one. Behind a gap, only entries of the
/// same leader are known to continue the same log.
fn follows(applied: Option<EntryId>, id: EntryId, is_behind_gap: bool) -> bool {
    match applied {
        None => id.index == 0,
        Some(applied) => {
            let is_same_leader = (applied.term, applied.member) == (id.term, id.member);
            id.index == applied.index + 1 && (is_same_leader || !is_behind_gap)
        }
    }
}
