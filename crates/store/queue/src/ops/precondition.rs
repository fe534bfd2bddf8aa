//! The condition under which a bulk command may change a job.

use beanpole_protocol::TubePattern;
use beanpole_protocol::admin::JobState;
use serde::{Deserialize, Serialize};

use super::ids::LogicalTime;

/// What must still be true of a selected job when the entry is applied.
///
/// It omits the id and the body of a selection, because these never change.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Precondition {
    /// The job is in a matching tube.
    pub tubes: TubePattern,
    /// The job is in one of these states.
    pub states: Vec<JobState>,
    /// The job is at least this old, seconds.
    pub age_min: u64,
    /// The job has not come back since the command started.
    pub start: CommandStart,
}

/// The point in the queue's history at which a bulk command started. All its steps carry the same one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CommandStart {
    /// The time of the last applied entry.
    pub time: LogicalTime,
    /// The sequence number of the next job to be buried.
    pub next_burial: u64,
}
