//! A received snapshot that is ready to be installed.

use std::sync::Arc;

use beanpole_queue::Queue;

use crate::cold::ReplacementRuns;
use crate::snapshot_source::SnapshotSource;

/// A received snapshot, ready to replace the state.
pub struct LoadedSnapshot {
    /// The queue. It refers to this member's set of run files, which `cold` is about to replace.
    pub queue: Queue,
    /// The run files of the snapshot.
    pub(crate) cold: ReplacementRuns,
    /// The checkpoint, which is now this member's newest.
    pub source: Arc<SnapshotSource>,
}
