//! The records of a checkpoint.

use std::sync::Arc;

use crate::ops::credentials::CredentialBook;
use beanpole_protocol::{TubeName, TubePattern};
use serde::{Deserialize, Serialize};

use super::cold::ColdShelves;
use super::continuation::{Continuation, ContinuationId};
use super::counters::{NextNumbers, Totals};
use super::expired_sessions::ExpiredSessions;
use super::failure::FailureGroup;
use super::job::Job;
use super::key::{KeyHash, PersistedKey};
use super::member::PersistedMember;
use super::pause::PatternPauses;
use super::pool::PersistedPool;
use super::rules::{PersistedPattern, Rollout};
use super::running_digest::RunningDigest;
use super::session::PersistedSession;
use super::shaping::PersistedShaping;
use super::time_share::{Account, VirtualClock};
use super::transfers::Transfer;
use super::tube::PersistedTube;
use crate::ids::{JobId, LogicalTime, MemberId, SessionId, TubeId};
use crate::level::Level;
use crate::log::Limits;
use crate::ops::peer::Peer;
use crate::ops::work_scope::WorkScope;

/// A piece of the state. The header is the first record of a checkpoint; the others follow in no
/// particular order.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Record {
    /// What there is one of.
    Header(Box<Header>),
    /// A member.
    Member(MemberId, PersistedMember),
    /// A tube, and what is with the store of cold jobs.
    Tube(TubeId, PersistedTube, ColdShelves),
    /// A session.
    Session(SessionId, PersistedSession),
    /// A hot job.
    Job(JobId, Job),
    /// Work that goes on in the next entry.
    Continuation(ContinuationId, Kept),
    /// A put that may come again.
    Key(KeyHash, PersistedKey),
    /// The level, if it is not the first one: there is no such record then.
    Level(Level),
    /// The rules for the tubes that match a pattern.
    Rules(TubePattern, PersistedPattern),
    /// The change of rules that is in progress.
    Rollout(Rollout),
    /// The worker of a session.
    Peer(SessionId, Arc<Peer>),
    /// The size of a group of failed jobs. Without any such record, the groups are counted from the job records.
    Failed(FailureGroup, u64),
    /// The last run of a tube's schedule, in minutes since 1970.
    LastRun(TubeName, u64),
    /// Tokens and invitations, if there ever were any.
    Credentials(Arc<CredentialBook>),
    /// The leased sessions that have expired. A rebuilt queue lacks this record, because it has dropped sessions.
    ExpiredSessions(Arc<ExpiredSessions>),
    /// The last run of a tube's schedule on the clock of its time zone, in minutes since 1970.
    LastLocalTurn(TubeName, u64),
    /// A pool, by its own tube. Without this record, the rules still create the pool.
    Pool(TubeId, PersistedPool),
    /// A tube's place in its pool, and its use of its rate limit.
    Shaping(TubeId, PersistedShaping),
    /// The scope of a session's waiting reserve.
    WaitScope(SessionId, WorkScope),
    /// The [session epoch](crate::Queue::session_epoch), unless it is 0.
    SessionEpoch(u64),
    /// A transfer with its staged jobs, by name.
    Transfer(String, Arc<Transfer>),
    /// When a change of rules has last put overdue jobs beyond their limit, if one ever has.
    OverrunCut(LogicalTime),
    /// The clock of a pool that has shared its workers' time, by its own tube.
    PoolClock(TubeId, VirtualClock),
    /// What a tube has had of its pool's workers.
    Account(TubeId, Account),
    /// The total length of the bodies of a tube's cold jobs, if it has any. Without it, they are [counted](crate::ByteCount).
    ColdBytes(TubeId, u64),
    /// The pauses of patterns, if there are any.
    PatternPauses(PatternPauses),
}

/// The continuation in a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Kept(pub(crate) Continuation);

/// What there is one of in the state, and how many records follow.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Header {
    pub(crate) clock: LogicalTime,
    pub(crate) returned: LogicalTime,
    pub(crate) next: NextNumbers,
    pub(crate) totals: Totals,
    pub(crate) running_digest: RunningDigest,
    pub(crate) limits: Limits,
    pub(crate) lengths: Lengths,
}

impl Header {
    /// Lets new jobs have ids from `first`, unless theirs would be higher anyway.
    pub fn raise_ids(&mut self, first: JobId) {
        self.next.job = self.next.job.max(first.0);
    }
}

/// How many entries each table has.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Lengths {
    pub members: u64,
    pub tubes: u64,
    pub sessions: u64,
    pub jobs: u64,
    pub continuations: u64,
    pub keys: u64,
}
