//! The failure record of a job, and the counts of jobs that have one.

use std::collections::BTreeMap;
use std::sync::Arc;

use beanpole_protocol::TubeName;
use beanpole_protocol::admin::FailureReason;
use serde::{Deserialize, Serialize};

use crate::ids::{JobId, LogicalTime, TubeId};
use crate::ops::peer::Peer;

/// The memory of a failure record without its names, bytes. It includes the worker, which is not shared after a job
/// was read from disk.
const FAILURE_BYTES: u64 = 208;

/// The most groups that are counted by origin. Origins need not exist as tubes, so the tube limit does not bound them.
pub(crate) const ORIGIN_GROUPS_MAX: usize = 4096;

/// What has gone wrong with a job.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum FailureCause {
    /// Its TTR has expired.
    TtrExpired,
    /// Its worker has disconnected.
    WorkerDisconnected,
    /// It has waited for longer than `expire` allows.
    JobExpired,
    /// It has come back from the last delivery that `max_deliveries` allows.
    TooManyDeliveries,
    /// A worker or an operator has buried it. Such a record only adds the time and the worker: the job is counted and
    /// retried like one without a record.
    Buried,
}

impl FailureCause {
    /// All causes that rules count, in the order of their discriminants.
    pub const ALL: [Self; 4] =
        [Self::TtrExpired, Self::WorkerDisconnected, Self::JobExpired, Self::TooManyDeliveries];

    /// The reason that operators see.
    pub fn reason(self) -> FailureReason {
        match self {
            Self::TtrExpired => FailureReason::TtrExpired,
            Self::WorkerDisconnected => FailureReason::WorkerDisconnected,
            Self::JobExpired => FailureReason::JobExpired,
            Self::TooManyDeliveries => FailureReason::TooManyDeliveries,
            Self::Buried => FailureReason::Buried,
        }
    }
}

/// Why a job was buried or moved. The job keeps a rule's record until it is in `origin` without being buried, and that of a
/// burial until it is kicked or moved.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Failure {
    /// The original tube. It is a name, because the tube may end while the job is elsewhere.
    pub origin: TubeName,
    /// What has gone wrong.
    pub cause: FailureCause,
    /// When.
    pub at: LogicalTime,
    /// How often the job had been reserved.
    pub attempts: u32,
    /// The worker that held the job, if it had identified itself.
    pub worker: Option<Arc<Peer>>,
}

impl Failure {
    /// Whether a rule has written it.
    pub(crate) fn is_of_rule(&self) -> bool {
        self.cause != FailureCause::Buried
    }

    /// Its memory, bytes.
    pub(crate) fn bytes(&self) -> u64 {
        let name = self.worker.as_deref().and_then(Peer::name).map_or(0, str::len);
        FAILURE_BYTES + (self.origin.as_str().len() + name) as u64
    }
}

/// A failure that the rules of a tube have counted, for metrics and the log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FailureEvent {
    /// The job.
    pub job: JobId,
    /// The failure. Its `origin` is the tube in which it has happened.
    pub failure: Failure,
    /// What the rules have done.
    pub fate: Fate,
}

/// What the rules do with a job after a failure.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Fate {
    /// It gets another attempt.
    Requeued,
    /// It is buried.
    Buried,
    /// It is moved to this dead-letter tube.
    MovedTo(TubeName),
}

/// Jobs that have a failure record, are not reserved, and are counted together.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct FailureGroup {
    /// The tube that they are in.
    pub(crate) tube: TubeId,
    pub(crate) is_buried: bool,
    pub(crate) cause: FailureCause,
    /// `None` for the jobs that came when there were [`ORIGIN_GROUPS_MAX`] groups.
    pub(crate) origin: Option<TubeName>,
}

/// The sizes of all groups, including cold jobs. No outcome may depend on them: beyond [`ORIGIN_GROUPS_MAX`], only
/// their sums over all origins are exact.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct FailureCounts(pub(crate) BTreeMap<FailureGroup, u64>);

impl FailureCounts {
    pub(crate) fn add(&mut self, group: FailureGroup) {
        let has_room = self.0.len() < ORIGIN_GROUPS_MAX || self.0.contains_key(&group);
        let group = if has_room { group } else { FailureGroup { origin: None, ..group } };
        *self.0.entry(group).or_default() += 1;
    }

    pub(crate) fn remove(&mut self, group: FailureGroup) {
        let is_counted = self.0.contains_key(&group);
        let group = if is_counted { group } else { FailureGroup { origin: None, ..group } };
        match self.0.get_mut(&group) {
            Some(count) if *count > 1 => *count -= 1,
            _ => _ = self.0.remove(&group),
        }
    }

    /// The groups of a tube with their sizes, the buried ones last.
    pub(crate) fn of_tube(&self, tube: TubeId) -> impl Iterator<Item = (&FailureGroup, u64)> {
        let first =
            FailureGroup { tube, is_buried: false, cause: FailureCause::ALL[0], origin: None };
        let groups = self.0.range(first..).take_while(move |(group, _)| group.tube == tube);
        groups.map(|(group, count)| (group, *count))
    }

    /// Whether every job is counted under its own origin.
    pub(crate) fn is_exact(&self) -> bool {
        self.0.keys().all(|group| group.origin.is_some())
    }
}
