//! What the observer is told about a deleted job. The queue keeps nothing of it.

use std::sync::Arc;
use std::time::Duration;

use beanpole_protocol::TubeName;
use beanpole_protocol::admin::{FailureReason, JobState};

use super::job::{Body, Job};
use super::lapses::Lapse;
use crate::ids::{JobId, LogicalTime, SessionId};
use crate::ops::peer::Peer;

/// Who has deleted a job.
#[derive(Clone, Debug)]
pub(crate) enum Deleter {
    Client(SessionId),
    /// A worker whose reservation had timed out.
    LateWorker(SessionId, Lapse),
    Operator(Option<Arc<Peer>>),
    /// An operator has moved it to the trash.
    Trash(Option<Arc<Peer>>),
    /// An operator has put this job in its place.
    Edit(JobId),
}

/// A job at the moment of its deletion.
#[derive(Clone, Debug)]
pub struct Deletion<'a> {
    /// Its id.
    pub id: JobId,
    /// Its tube.
    pub tube: &'a TubeName,
    /// Its body, if that was in memory.
    pub body: Option<&'a [u8]>,
    /// The time of the deletion.
    pub at: LogicalTime,
    /// The time since it arrived in its tube.
    pub age: Duration,
    /// The delay of its put or last release, seconds. It is 0 after a kick, which may have ended it.
    pub delay: u32,
    /// The time since it was reserved, if its worker has deleted it, even after a timeout.
    pub held: Option<Duration>,
    /// How often it was reserved.
    pub reserves: u32,
    /// How often it has failed.
    pub timeouts: u32,
    /// Its last state.
    pub state: JobState,
    /// Why a rule had given up on it.
    pub failure: Option<FailureReason>,
    /// False if a client has deleted it.
    pub by_operator: bool,
    /// That client or operator, if the log names them.
    pub by: Option<&'a Peer>,
    /// It was only moved to the trash.
    pub to_trash: bool,
    /// The job that an edit has put in its place.
    pub replaced_by: Option<JobId>,
}

impl<'a> Deletion<'a> {
    pub(super) fn new(
        (id, job, deleter): &'a (JobId, Job, Deleter),
        tube: &'a TubeName,
        at: LogicalTime,
        peer_of: impl FnOnce(&SessionId) -> Option<&'a Peer>,
    ) -> Self {
        let (by, replaced_by) = match deleter {
            Deleter::Client(session) | Deleter::LateWorker(session, _) => (peer_of(session), None),
            Deleter::Operator(operator) | Deleter::Trash(operator) => (operator.as_deref(), None),
            Deleter::Edit(job) => (None, Some(*job)),
        };
        let (delay, held) = match deleter {
            Deleter::LateWorker(_, lapse) => (lapse.delay, Some(at.since(lapse.reserved_at))),
            _ => (job.delay, job.held(at)),
        };
        Self {
            id: *id,
            tube,
            body: if let Body::Here(bytes) = &job.body { Some(bytes) } else { None },
            at,
            age: at.since(job.created),
            delay: if job.tallies.kicks == 0 { delay } else { 0 },
            held,
            reserves: job.tallies.reserves,
            timeouts: job.tallies.timeouts,
            state: job.state_name(),
            failure: job.failure.as_ref().filter(|it| it.is_of_rule()).map(|it| it.cause.reason()),
            by_operator: !matches!(deleter, Deleter::Client(_) | Deleter::LateWorker(..)),
            by,
            to_trash: matches!(deleter, Deleter::Trash(_)),
            replaced_by,
        }
    }
}
