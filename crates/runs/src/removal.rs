//! Removes run files on the background thread, a few in each step: removing a large file takes as
//! long as writing several entries of the log.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::files::Files;
use super::record::RunUid;
use beanpole_storage::background::{BackgroundHandle, Job, Lane, Step};
use beanpole_system::chain::Chain;

/// The most files that are removed in one step.
const STEP_FILES_MAX: usize = 8;

/// Has the background writer remove these files, instead of those of the last call that are still
/// there. After an error, the next call tries again.
pub(super) fn remove_later(
    files: &Arc<Files>,
    uids: BTreeSet<RunUid>,
    background: &BackgroundHandle,
) {
    if uids.is_empty() {
        return;
    }
    {
        let mut state = files.removals.0.lock();
        state.pending = uids;
        if std::mem::replace(&mut state.is_under_way, true) {
            return;
        }
    }
    // A job that is refused is dropped, and its `Drop` reports that.
    let _ = background.try_submit(Lane::Bulk, Box::new(Remove { files: files.clone() }));
}

struct Remove {
    files: Arc<Files>,
}

impl Job for Remove {
    fn step(&mut self) -> Step {
        for _ in 0..STEP_FILES_MAX {
            // The lock is held while a file is removed, so that `Removals::keep` knows which files
            // still exist.
            let mut state = self.files.removals.0.lock();
            let Some(uid) = state.pending.pop_first() else {
                return Step::Finished { bytes: 0 };
            };
            match self.files.remove(uid) {
                Ok(()) => state.removed.push(uid),
                Err(error) => {
                    tracing::warn!("cannot remove an unused run file: {}", Chain(&error));
                }
            }
        }
        Step::More { bytes: 0 }
    }
}

impl Drop for Remove {
    fn drop(&mut self) {
        self.files.removals.0.lock().is_under_way = false;
    }
}
