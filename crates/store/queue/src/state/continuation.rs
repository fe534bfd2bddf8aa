//! Work that is too long for one entry.

use serde::{Deserialize, Serialize};

use crate::ids::{Incarnation, LogicalTime, MemberId, SessionId, TubeId};

/// A continuation, in order of beginning.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ContinuationId(pub(crate) u64);

/// What is left to do. Checkpoints have all of it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Continuation {
    /// A `kick`. It is answered when it is done, if its session still exists.
    Kick { session: SessionId, kick: Kick },
    /// The end of a session that holds many jobs.
    EndSession { session: SessionId },
    /// The end of all sessions of a member's incarnations up to `last`.
    EndIncarnations { member: MemberId, last: Incarnation },
    /// The same for leased sessions, which are detached instead.
    DetachIncarnations { member: MemberId, last: Incarnation },
    /// Jobs for the waiters of a member that is heard again.
    Return { member: MemberId },
    /// Jobs for sessions that waited for room among the reserved jobs, after the limit was raised.
    Serve,
    /// As `EndSession`, of a session that its client has ended.
    LeaveSession { session: SessionId },
    /// The timeouts of the many jobs that were overdue when their session asked for another one.
    Abandon { session: SessionId, asked_at: LogicalTime },
}

/// How far a kick has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Kick {
    /// If the tube ends first, the kick is done.
    pub(crate) tube: TubeId,
    pub(crate) from: KickFrom,
    /// How many more jobs it may kick.
    pub(crate) left: u64,
    pub(crate) kicked: u64,
}

/// Which jobs are kicked. A kick chooses when it begins, and never mixes them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum KickFrom {
    /// Jobs buried no later than this sequence, the first one buried first.
    Buried { last: u64 },
    /// Delayed jobs, the soonest first.
    Delayed,
}
