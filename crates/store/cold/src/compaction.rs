//! The state of a compaction, which the set and the background writer share.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use parking_lot::Mutex;

use super::active::Found;
use super::reader::RunFile;
use super::record::RunUid;
use super::state::Live;
use super::tombstones::Tombstones;
use beanpole_wal::error::StorageError;

/// The most records that may be taken from the inputs during a compaction: 8 MiB of ids. If there
/// are more, it is aborted.
const TAKEN_MAX: usize = 1 << 20;

/// A running compaction.
pub(super) struct Compaction {
    pub(super) inputs: BTreeMap<u64, RunUid>,
    pub(super) rewrites: BTreeSet<RunUid>,
    pub(super) uid: RunUid,
    /// The estimated disk space, bytes.
    pub(super) needed_bytes: u64,
    pub(super) shared: Arc<Shared>,
}

/// The state that the set and the background writer share.
pub(super) type Shared = Mutex<State>;

#[derive(Default)]
pub(super) struct State {
    pub(super) taken: Taken,
    pub(super) is_aborted: bool,
    /// The memory of the job.
    pub(super) bytes: usize,
    /// The bytes that it has written.
    pub(super) written: u64,
    pub(super) outcome: Option<Outcome>,
}

/// The records that were taken from the inputs since the start.
#[derive(Default)]
pub(super) struct Taken {
    /// The ids of those that have no tombstones in the new run yet.
    pub(super) ids: Vec<u64>,
    /// Their bodies, by file, in files whose bodies are moved. These are still needed in the old
    /// files, because the caller has their locations.
    pub(super) staying: BTreeMap<RunUid, Live>,
}

pub(super) enum Outcome {
    Compacted(Box<Compacted>),
    Failed(StorageError),
    /// It was aborted, or the background writer has ended.
    Aborted,
}

/// The new run, which is durable.
pub(super) struct Compacted {
    pub(super) run: Arc<RunFile>,
    pub(super) tombstones: Tombstones,
    /// The bodies that were moved, by their old files.
    pub(super) moved: BTreeMap<RunUid, Live>,
}

impl State {
    /// The outcome, if the compaction has ended. `Aborted` if it was aborted after its end.
    pub(super) fn take_outcome(&mut self) -> Option<Outcome> {
        let outcome = self.outcome.take()?;
        Some(if self.is_aborted { Outcome::Aborted } else { outcome })
    }
}

impl Compaction {
    /// Notes that a record of the run `serial` was taken.
    pub(super) fn note_taken(&self, serial: u64, found: &Found) {
        if !self.inputs.contains_key(&serial) {
            return;
        }
        let mut state = self.shared.lock();
        if state.is_aborted {
            return;
        }
        if state.taken.ids.len() >= TAKEN_MAX {
            drop(state);
            return self.abort();
        }
        state.taken.ids.push(found.place.id);
        if self.rewrites.contains(&found.body.file) {
            state.taken.staying.entry(found.body.file).or_default().add(found.body.length);
        }
    }

    /// Aborts the compaction. Its file is removed.
    pub(super) fn abort(&self) {
        let mut state = self.shared.lock();
        state.is_aborted = true;
        state.taken = Taken::default();
    }

    /// The estimated disk space that it still needs, bytes.
    pub(super) fn bytes_left(&self) -> u64 {
        self.needed_bytes.saturating_sub(self.shared.lock().written)
    }

    /// The files that it reads.
    pub(super) fn sources(&self) -> impl Iterator<Item = RunUid> {
        self.inputs.values().chain(&self.rewrites).copied()
    }

    pub(super) fn resident_bytes(&self) -> usize {
        let state = self.shared.lock();
        state.bytes + state.taken.ids.capacity() * size_of::<u64>()
    }
}
