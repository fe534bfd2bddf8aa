//! A receiver's work on complete files: finds the run files that a checkpoint needs, verifies them,
//! and builds the state. All functions here block.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};
use std::sync::{Arc, Weak};

use parking_lot::Mutex;

use super::messages::Offer;
use super::refusal::{Refusal, make_room};
use crate::checkpoint::listed::ListedRuns;
use crate::checkpoint::restore::{HotShare, Records, read_runs, restore_queue};
use crate::cold::{ColdRuns, ReplacementRuns};
use crate::error::OpenError;
use crate::log_format::follow_format;
use crate::snapshot_source::{RunsToSend, SnapshotSource, Transfers};
use crate::state::LoadedSnapshot;
use beanpole_cold::{Arriving, Exchange, Held, RunId, RunOptions, RunSet, RunState, RunUid};
use beanpole_wal::checkpoint::{CheckpointInfo, Checkpoints, Incoming};
use beanpole_wal::error::{Fault, Part};
use beanpole_wal::identity::DataDirectory;
use beanpole_wal::wal::Wal;

/// What receiving needs of the store.
#[derive(Clone)]
pub(crate) struct ReceiverContext {
    pub directory: Arc<Mutex<DataDirectory>>,
    /// The level for which it is marked, which the store reads without the lock.
    pub level: Arc<AtomicU32>,
    /// Weak, so that a transfer does not keep the log open.
    pub wal: Weak<Wal>,
    pub checkpoints: Checkpoints,
    pub cluster: u128,
    pub transfers: Arc<Transfers>,
    /// This member's run files, which those of a snapshot replace.
    pub cold: ColdRuns,
    pub runs: RunOptions,
    /// The memory for hot jobs, bytes.
    pub hot_bytes_max: Option<u64>,
    /// The run files that this member's checkpoints list.
    pub listed: ListedRuns,
}

/// A complete checkpoint and its run files.
pub(super) struct ReceivedCheckpoint {
    pub(super) incoming: Incoming,
    pub(super) exchange: Exchange,
    /// Keeps the listed run files that this member has from being removed.
    pub(super) held: Held,
    /// The run files that have to be received, the next one last.
    pub(super) missing: Vec<RunId>,
    /// The run files that were received and verified.
    pub(super) arrived: BTreeSet<RunId>,
}

/// Finds the run files that the checkpoint lists. Those that this member has, or are among
/// `verified`, need not be received. Removes received run files that it does not list.
pub(super) fn list(
    incoming: Incoming,
    offer: &Offer,
    context: &ReceiverContext,
    verified: &BTreeSet<RunId>,
) -> Result<Box<ReceivedCheckpoint>, Refusal> {
    let (incoming, List { states, .. }) = read_list(incoming, offer)?;
    let ids = Vec::from_iter(states.iter().map(RunState::id));
    let uids: BTreeSet<RunUid> = ids.iter().map(|id| id.uid).collect();
    // Hold first, so that no run file is removed after it was found.
    let (held, exchange) = context.cold.with(|set| (set.hold(uids.clone()), set.exchange()));
    exchange.keep_only(&uids)?;
    let (mut missing, mut arrived, mut needed) = (Vec::new(), BTreeSet::new(), 0_u64);
    for id in ids {
        // A transfer of another checkpoint may have removed the file since.
        if verified.contains(&id) && exchange.is_arriving(id) {
            arrived.insert(id);
        } else if !exchange.has(id)? {
            let rest = id.file_bytes.saturating_sub(exchange.arrived_bytes(id)?);
            needed = needed.saturating_add(rest);
            missing.push(id);
        }
    }
    if needed > 0
        && let Err(refusal) = make_room(&context.checkpoints, needed)
    {
        // The checkpoint is kept: else it would be sent again with each attempt.
        exchange.keep_only(&BTreeSet::new())?;
        return Err(refusal);
    }
    missing.reverse();
    Ok(Box::new(ReceivedCheckpoint { incoming, exchange, held, missing, arrived }))
}

/// Verifies a received run file, the last one of `missing`, and removes it if it is damaged.
pub(super) fn verify(
    arriving: Arriving,
    mut checkpoint: Box<ReceivedCheckpoint>,
    progress: &AtomicU64,
) -> Result<Box<ReceivedCheckpoint>, Refusal> {
    let id = arriving.target;
    if let Err(error) = checkpoint.exchange.verify(id, progress) {
        if matches!(error.fault, Fault::Damaged { .. }) {
            arriving.remove();
        }
        return Err(error.into());
    }
    checkpoint.missing.pop();
    checkpoint.arrived.insert(id);
    Ok(checkpoint)
}

/// Builds the state from the received files, and makes the checkpoint this member's own.
pub(super) fn load(
    checkpoint: ReceivedCheckpoint,
    offer: &Offer,
    context: &ReceiverContext,
    progress: &AtomicU64,
) -> Result<Box<LoadedSnapshot>, Refusal> {
    // `held` is needed until a checkpoint of this member lists the run files.
    let ReceivedCheckpoint { incoming, held, arrived, .. } = checkpoint;
    let (incoming, List { info, states, records }) = read_list(incoming, offer)?;
    // With its own random number, so that no file of this set has the name of one of the present
    // set.
    let options = RunOptions { life: beanpole_system::random::number(), ..context.runs.clone() };
    let arrived = arrived.iter().map(|id| id.uid).collect();
    let set = RunSet::open_arrived(options, states, &arrived)?;
    let cold = ReplacementRuns::new(context.cold.clone(), set);
    // Strict, because a refused snapshot can be sent again when there is space.
    let hot = HotShare { bytes_max: context.hot_bytes_max, is_strict: true };
    let queue = restore_queue(records, cold.cold(), hot, progress);
    let mut queue = match queue {
        Ok(queue) => queue,
        Err(error) => {
            if !matches!(&error, OpenError::Storage(error) if error.part == Part::Run) {
                incoming.discard();
            }
            return Err(error.into());
        }
    };
    // First, because an older version could not read the files that become this member's now.
    context.directory.lock().raise_format(queue.level().0).map_err(OpenError::from)?;
    context.wal.upgrade().inspect(|wal| follow_format(wal, queue.level().0));
    context.level.fetch_max(queue.level().0, Ordering::Relaxed);
    queue.set_cold(Box::new(context.cold.clone()));
    cold.cold().with(|set| set.name_arrived())?;
    context.listed.add(offer.index, held.uids().clone());
    incoming.publish()?;
    let runs = RunsToSend::new(&context.cold, held.uids().clone());
    let source = SnapshotSource::open(&context.checkpoints, info, &context.transfers, runs)?;
    Ok(Box::new(LoadedSnapshot { queue, cold, source }))
}

/// The beginning of a received checkpoint.
struct List {
    info: CheckpointInfo,
    states: Vec<RunState>,
    records: Records,
}

/// Reads the beginning of a received checkpoint. Discards the file if that fails, or it is not the one that was offered.
fn read_list(incoming: Incoming, offer: &Offer) -> Result<(Incoming, List), Refusal> {
    let read = || {
        let reader = incoming.read()?;
        let info = reader.info().clone();
        if info.file_crc != offer.file_crc || info.head.meta != offer.meta {
            return Err(Refusal::NotAsOffered);
        }
        let (states, records) = read_runs(reader)?;
        Ok(List { info, states, records })
    };
    match read() {
        Ok(list) => Ok((incoming, list)),
        Err(refusal) => {
            incoming.discard();
            Err(refusal)
        }
    }
}
