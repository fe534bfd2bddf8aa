//! Removes run files on the background thread, a few in each step: removing a large file takes as
//! long as writing several entries of the log.

use std::collections::BTreeSet;
use std::sync::Arc;

use parking_lot::MutexGuard;

use super::files::Files;
use super::record::RunUid;
use beanpole_system::chain::Chain;
use beanpole_wal::background::{BackgroundHandle, Job, Lane, Step};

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
        let mut state = files.removals.state.lock();
        state.pending = uids;
        // A second removal would be reported late, when the file may have been received again.
        if let Some(current) = state.current {
            state.pending.remove(&current);
        }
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
            let removals = &self.files.removals;
            let mut state = removals.state.lock();
            state.current = state.pending.pop_first();
            let Some(uid) = state.current else { return Step::Finished { bytes: 0 } };
            let removed = MutexGuard::unlocked(&mut state, || self.files.remove(uid));
            state.current = None;
            removals.ended.notify_all();
            match removed {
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
        self.files.removals.state.lock().is_under_way = false;
    }
}
