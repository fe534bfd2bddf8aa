//! The run files that this member's checkpoints list: they must not be removed.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use parking_lot::Mutex;

use crate::cold::ColdRuns;
use crate::error::OpenError;
use beanpole_cold::RunUid;
use beanpole_wal::checkpoint::Checkpoints;

/// The run files of each checkpoint, by its last entry. Clones share them.
///
/// A checkpoint is added before its file gets its final name, and forgotten after the file is
/// removed. So no checkpoint ever lists a run file that may be removed.
#[derive(Clone, Default)]
pub(crate) struct ListedRuns(Arc<Mutex<BTreeMap<u64, BTreeSet<RunUid>>>>);

impl ListedRuns {
    pub(crate) fn add(&self, index: u64, uids: BTreeSet<RunUid>) {
        self.0.lock().insert(index, uids);
    }

    /// Forgets removed checkpoints. Unless a checkpoint is being received, removes received run
    /// files that no checkpoint lists. Blocks.
    ///
    /// # Errors
    ///
    /// An error of the disk.
    pub(crate) fn forget_removed(
        &self,
        checkpoints: &Checkpoints,
        cold: &ColdRuns,
    ) -> Result<(), OpenError> {
        // A checkpoint without its final name is newer than all others.
        if let Some(oldest) = checkpoints.list()?.last() {
            self.0.lock().retain(|index, _| index >= oldest);
        }
        if !checkpoints.has_incoming()? {
            cold.with(|set| set.exchange()).keep_only(&BTreeSet::new())?;
        }
        Ok(())
    }

    /// The run files of the checkpoint at `index`.
    pub(crate) fn of(&self, index: u64) -> BTreeSet<RunUid> {
        self.0.lock().get(&index).cloned().unwrap_or_default()
    }

    pub(crate) fn uids(&self) -> BTreeSet<RunUid> {
        self.0.lock().values().flatten().copied().collect()
    }

    /// Has `cold` remove the run files that neither the state nor a checkpoint needs. Returns the
    /// number of files left.
    pub(crate) fn release(&self, cold: &ColdRuns) -> usize {
        let listed = self.0.lock();
        cold.with(|set| set.release(listed.values().flatten()))
    }
}
