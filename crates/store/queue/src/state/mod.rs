//! The data of the queue: the persisted state, which checkpoints store, and the indexes and counts
//! that a restore derives from it.
//!
//! The types here have little behavior; `apply` changes them. This directory also has the digests by
//! which members compare their states, the validation of restored records, and an entry's work quota.

mod cold;
mod continuation;
mod counters;
mod deadline;
mod deletion;
pub(crate) mod digest;
mod expired_sessions;
mod failure;
mod holding;
mod job;
mod key;
mod lapses;
mod line;
mod losses;
mod member;
pub(crate) mod outcome;
mod pause;
mod pool;
mod record;
mod rules;
mod running_digest;
mod session;
mod shaping;
mod table;
mod time_share;
mod times;
pub(crate) mod transfers;
mod tube;
pub(crate) mod validation;
pub(crate) mod work;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use crate::ops::credentials::CredentialBook;
use beanpole_protocol::TubeName;

use crate::ids::{JobId, LogicalTime, MemberId, SessionId, TubeId};
use crate::level::Level;
use crate::log::Limits;
use crate::ops::peer::Peer;
use crate::ops::work_scope::WorkScope;

pub(crate) use self::cold::ColdShelves;
pub use self::cold::{ColdInMemory, ColdJobs, Order, Place, Shelf};
pub(crate) use self::continuation::{Continuation, ContinuationId, Kick, KickFrom};
pub(crate) use self::counters::{JobCounts, NextNumbers, PIECE_BYTES, TableCounts, Totals};
pub(crate) use self::deadline::{Deadlines, LeftTimers, Timer, Timers};
pub(crate) use self::deletion::Deleter;
pub use self::deletion::Deletion;
pub(crate) use self::expired_sessions::ExpiredSessions;
pub(crate) use self::failure::FailureCounts;
pub use self::failure::{Failure, FailureCause, FailureEvent, Fate};
#[cfg(test)]
pub(crate) use self::failure::{FailureGroup, ORIGIN_GROUPS_MAX};
pub(crate) use self::holding::{Period, Presence};
pub use self::job::{Body, ColdBody, Job, JobTime};
pub(crate) use self::job::{JOB_BYTES, JobState, ReadySince, Tallies, URGENT_BELOW, tally};
pub(crate) use self::key::{KeyHash, KeyOrder, PersistedKey};
pub(crate) use self::lapses::{Lapse, Lapses};
use self::losses::Losses;
pub(crate) use self::member::{Member, MemberState, PersistedMember, Responsiveness};
pub(crate) use self::pause::Pause;
pub use self::pause::{PAUSED_PATTERNS_MAX, PatternPauses};
pub(crate) use self::pool::{PersistedPool, Pool, Shaped, Sharing};
pub use self::record::Record;
pub(crate) use self::record::{Header, Kept, Lengths};
#[cfg(test)]
pub(crate) use self::rules::PersistedPattern;
pub use self::rules::RULE_PATTERNS_MAX;
pub(crate) use self::rules::{Rollout, RuleBook};
pub(crate) use self::running_digest::RunningDigest;
pub use self::session::KEPT_OUTCOMES_MAX;
pub(crate) use self::session::{BlockedBy, Lease, Leases, PersistedSession, Session, SessionState};
pub(crate) use self::shaping::{Pace, PersistedShaping};
pub(crate) use self::table::{Recorded, Table};
pub(crate) use self::time_share::{Account, RunTimes, VirtualClock};
use self::times::PendingTimes;
pub(crate) use self::tube::{Contended, PersistedTube, Tube, Waiter, firsts_of_incarnations};

/// The state of all tubes, jobs and sessions.
#[derive(Debug)]
pub struct Queue {
    pub(crate) clock: LogicalTime,
    /// When the cluster came back after it was away as a whole; 0 if it never was.
    pub(crate) returned: LogicalTime,
    /// When a change of rules has last put overdue jobs beyond their limit. No limit up to then counts as a failure.
    pub(crate) overrun_cut: Option<LogicalTime>,
    pub(crate) pattern_pauses: PatternPauses,
    pub(crate) next: NextNumbers,
    pub(crate) totals: Totals,
    pub(crate) running_digest: RunningDigest,
    pub(crate) level: Level,
    pub(crate) limits: Limits,
    pub(crate) members: Table<MemberId, Member>,
    pub(crate) tubes: Table<TubeId, Tube>,
    pub(crate) sessions: Table<SessionId, Session>,
    /// The workers that have identified themselves, by session.
    pub(crate) peers: Table<SessionId, Arc<Peer>>,
    /// The scopes of waiting reserves that have one.
    pub(crate) wait_scopes: Table<SessionId, WorkScope>,
    pub(crate) expired_sessions: Arc<ExpiredSessions>,
    /// See [`Queue::session_epoch`].
    pub(crate) session_epoch: u64,
    /// Hot jobs only.
    pub(crate) jobs: Table<JobId, Job>,
    pub(crate) cold: Box<dyn ColdJobs>,
    pub(crate) continuations: Table<ContinuationId, Continuation>,
    pub(crate) keys: Table<KeyHash, PersistedKey>,
    pub(crate) rule_book: RuleBook,
    pub(crate) credentials: Arc<CredentialBook>,
    pub(crate) transfers: transfers::Transfers,
    pub(crate) rollout: Option<Rollout>,
    /// Only the counters of its pools are persisted.
    pub(crate) shaped: Shaped,
    // All fields below are derived from those above.
    pub(crate) tube_ids: BTreeMap<TubeName, TubeId>,
    pub(crate) tube_order: Vec<TubeId>,
    pub(crate) leases: Leases,
    pub(crate) key_order: KeyOrder,
    pub(crate) deadlines: Deadlines,
    pub(crate) left_timers: LeftTimers,
    pub(crate) job_counts: JobCounts,
    /// False while the bytes of the tubes lack those of some cold jobs. See `index::bytes`.
    pub(crate) are_bytes_known: bool,
    /// Checkpoints keep them too, because cold jobs are not read at a start.
    pub(crate) failure_counts: FailureCounts,
    /// Pairs of a session and a tube that it watches. `default` does not count.
    pub(crate) watches: u64,
    pub(crate) tables: TableCounts,
    pub(crate) contended: Contended,
    /// A continuation serves sessions that waited for room among the reserved jobs.
    pub(crate) serving: bool,
    pub(crate) release_order: ReleaseOrder,
    /// Tubes with rules about age whose next ready job may have changed, until the end of the op.
    pub(crate) heads_changed: BTreeSet<TubeId>,
    pub(crate) times: PendingTimes,
    pub(crate) lapses: Lapses,
    pub(crate) losses: Losses,
    /// The failures of the entry that is being applied, until the observer is told.
    pub(crate) failure_events: Vec<FailureEvent>,
    pub(crate) checkpoint: Option<Checkpoint>,
    /// The tubes that have hot jobs which are not reserved.
    pub(crate) hot_tubes: BTreeSet<TubeId>,
    /// About since when the first cold ready job of a tube has been ready, by tube. The store knows it
    /// exactly, but would have to read the job.
    pub(crate) cold_heads: BTreeMap<TubeId, LogicalTime>,
    /// The tube from which jobs are evicted next.
    pub(crate) evict_from: TubeId,
    /// The reserved job behind which the next bodies are evicted.
    pub(crate) evict_bodies_from: (SessionId, (LogicalTime, JobId)),
}

impl Default for Queue {
    fn default() -> Self {
        Self::new()
    }
}

impl Queue {
    /// An empty queue: the tube `default`, no job, and 1 as the next job's id.
    pub fn new() -> Self {
        let mut queue = Self::without_tubes();
        let default = PersistedTube::new(TubeName::default_tube(), 0);
        queue.tube_ids.insert(default.name.clone(), TubeId::DEFAULT);
        queue.tube_order.push(TubeId::DEFAULT);
        let default = Tube::new(default);
        queue.tables.add_name(&default);
        queue.tubes.insert(TubeId::DEFAULT, default);
        queue
    }

    /// An empty queue with an empty store for cold jobs.
    pub fn with_cold(cold: Box<dyn ColdJobs>) -> Self {
        Self { cold, ..Self::new() }
    }

    pub(crate) fn without_tubes() -> Self {
        Self {
            clock: LogicalTime(0),
            returned: LogicalTime(0),
            overrun_cut: None,
            pattern_pauses: PatternPauses::default(),
            next: NextNumbers {
                job: 1,
                tube: 1,
                wait: 1,
                bury: 1,
                continuation: 1,
                session: 1,
                key: 1,
            },
            totals: Totals::default(),
            running_digest: RunningDigest::default(),
            level: Level::FIRST,
            limits: Limits::default(),
            members: Table::new(),
            tubes: Table::new(),
            sessions: Table::new(),
            peers: Table::new(),
            wait_scopes: Table::new(),
            shaped: Shaped::default(),
            expired_sessions: Arc::default(),
            session_epoch: 0,
            jobs: Table::new(),
            cold: Box::new(ColdInMemory::default()),
            continuations: Table::new(),
            keys: Table::new(),
            rule_book: RuleBook::default(),
            credentials: Arc::default(),
            transfers: transfers::Transfers::default(),
            rollout: None,
            tube_ids: BTreeMap::new(),
            tube_order: Vec::new(),
            leases: Leases::default(),
            key_order: KeyOrder::new(),
            deadlines: Deadlines::default(),
            left_timers: LeftTimers::default(),
            job_counts: JobCounts::default(),
            are_bytes_known: true,
            failure_counts: FailureCounts::default(),
            watches: 0,
            tables: TableCounts::default(),
            contended: Contended::default(),
            serving: false,
            release_order: ReleaseOrder::default(),
            heads_changed: BTreeSet::new(),
            times: PendingTimes::default(),
            lapses: Lapses::default(),
            losses: Losses::default(),
            failure_events: Vec::new(),
            checkpoint: None,
            hot_tubes: BTreeSet::new(),
            cold_heads: BTreeMap::new(),
            evict_from: TubeId::DEFAULT,
            evict_bodies_from: Default::default(),
        }
    }

    /// The state's clock: the greatest time of the batches applied.
    pub fn now(&self) -> LogicalTime {
        self.clock
    }

    /// The tokens and invitations.
    pub fn credentials(&self) -> &Arc<CredentialBook> {
        &self.credentials
    }

    /// The level that is in force.
    pub fn level(&self) -> Level {
        self.level
    }

    /// The earliest time at which a timer fires; `None` if there is no timer. It may have passed, if an
    /// entry had too much to do. [Held](Self::holds_timers) timers do not count.
    pub fn next_deadline(&self) -> Option<LogicalTime> {
        self.left_timers.beside_held.unwrap_or_else(|| self.deadlines.first().map(|(at, _)| at))
    }

    /// Whether another batch should be applied at once, even an empty one: work is left over, or a
    /// timer is due.
    pub fn work_pending(&self) -> bool {
        !self.continuations.is_empty()
            || self.rollout.is_some()
            || self.owes_shaped_delivery()
            || self.next_deadline().is_some_and(|at| at <= self.clock)
    }

    pub(crate) fn after_seconds(&self, seconds: u32) -> LogicalTime {
        self.clock.after(Duration::from_secs(u64::from(seconds)))
    }
}

/// A checkpoint under way.
#[derive(Debug)]
pub(crate) struct Checkpoint {
    /// The records that are not in a table and were not handed out yet.
    pub(crate) head: VecDeque<Record>,
    /// At its beginning, the bytes of the cold jobs were known, and the level had a record for them.
    pub(crate) has_cold_bytes: bool,
}

/// The jobs of a session that is ending, in the order in which they become ready again. It is derived
/// from the state when it is missing.
#[derive(Debug, Default)]
pub(crate) struct ReleaseOrder {
    pub(crate) session: Option<SessionId>,
    pub(crate) jobs: VecDeque<JobId>,
}
