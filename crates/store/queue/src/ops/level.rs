//! The level: one number that says which rules of the queue are in force.
//!
//! All members must come to the same state, whichever version they run, and an old log must replay as it did.
//! So the level in the state chooses between an old rule and a new one: `if self.level >= Level::FAILURE_RECORDS`.
//! New entries are written only from [`Level::FLOOR`], and the leader raises the level when all members know the next one.
//!
//! A new rule goes into the last row, and gets a named constant for the code that tests for it. A release
//! begins a new row: [`Level::NEWEST`], the format of a data directory, the version in `Cargo.toml` and the table of
//! versions rise together, which the compiler and a test see to.
//!
//! | Level | From then on |
//! |---|---|
//! | 1 | |
//! | 2 | jobs of an ended session go back in order of reservation, before that in order of deadlines; tubes have rules, and operators change jobs |
//! | 3 | bulk commands carry a precondition (`OperatorIf`); an operator's pause keeps its tube, and clients cannot shorten it; a job on a `failed_to` cycle is buried; jobs record when they became ready, so `expire` ignores a delay that ended early; new rules reach many tubes in slices; `touch` does not change the order of reservation; ops of restricted clients carry their permitted tubes; early ops; tokens and invitations; workers identify themselves; jobs that a rule buries or moves have a failure record, and can be retried; the rules `backoff` and `schedule_zone`; schedules record their last run |
//! | 4 | tokens and invitations record their issuers; fleets; read-only operators; reservations that reach no worker are withdrawn, and those of a mover do not count; waiters are skipped after an outage; expired sessions are recorded; schedules record the local time of their last run; the rules `pool`, `weight`, `rate`, `burst`, `coalesce` and `jitter`; reserves of restricted clients carry their permitted tubes; a failed resume begins a new session epoch |
//! | 5 | the end of a wait counts against the work quota by its number of watches; `LockedOut`; transfers; the permission `backup`; coalescing skips jobs that a worker has received; `OperatorBy` |
//! | 6 | the rules `overrun` and `share`; `EndOverruns` |
//! | 7 | a silent client keeps its jobs until their TTR; `Disconnect`, `GiveBack`, `DetachSessions` and `OperatorAction::Release`; rules are inherited one by one, can be `off`, and imply `overrun`; the rule `max_deliveries`; pools share their workers' time; a keyed put can say since when it has waited; checkpoints record the bytes of cold jobs; `PauseNew` and `RaiseIds`; no rule applies to the trash; a burial records its time and its worker |
//! | 8 | members forward no twin requests; `HoldTimers` |

use serde::{Deserialize, Serialize};

/// A number that rises by one with each set of rules and records that is added.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Level(pub u32);

impl Level {
    /// The level of a state that has no record of one.
    pub const FIRST: Self = Self(1);

    /// The level of the last release, and the lowest at which this version serves.
    pub const FLOOR: Self = Self(7);

    /// The greatest that this version knows.
    pub const NEWEST: Self = Self(8);

    /// Members forward operators' requests with all their fields, instead of as the twin requests that 0.7.0 needs.
    pub const REQUEST_FIELDS: Self = Self(8);

    /// The leader can hold the timers that bring cold jobs into memory.
    pub const HELD_TIMERS: Self = Self(8);

    /// Silence takes no job before its TTR, and an operator can.
    pub(crate) const HOLDING_RULE: Self = Self(7);

    /// Each rule comes from the most specific pattern that sets it, and some rules imply `overrun`. None applies
    /// to the trash.
    pub const INHERITED_RULES: Self = Self(7);

    /// A keyed put that has waited at an absent member is refused if its key may be forgotten.
    pub(crate) const LATE_PUTS: Self = Self(7);

    /// A pool shares its workers' time, unless it has `share=deliveries`.
    pub(crate) const TIME_SHARES: Self = Self(7);

    /// A pause of a pattern also covers the tubes that are created during it.
    pub(crate) const PATTERN_PAUSES: Self = Self(7);

    /// The answer to a heartbeat carries the follower's ping.
    pub const CARRIED_PINGS: Self = Self(7);

    /// A transfer raises the next job id above those of its source.
    pub(crate) const RAISED_IDS: Self = Self(7);

    /// A job that a worker or an operator buries records when, and by which worker.
    pub(crate) const BURIAL_RECORDS: Self = Self(7);

    /// Checkpoints record the bytes of each tube's cold jobs.
    pub(crate) const COLD_BYTES: Self = Self(7);

    /// A member gives back a reserved job whose body it cannot read.
    pub(crate) const UNREADABLE_JOBS: Self = Self(7);

    /// The rule `overrun`.
    pub(crate) const OVERRUNS: Self = Self(6);

    /// Operators set tube rules, change jobs in bulk and pause tubes.
    pub const OPERATOR_CHANGES: Self = Self(2);

    /// An ended session's jobs are released in order of reservation, not of deadline.
    pub(crate) const RELEASE_IN_RESERVATION_ORDER: Self = Self(2);

    /// An operator's pause keeps its tube in existence, and clients cannot shorten it.
    pub const OPERATOR_PAUSES: Self = Self(3);

    /// A job that a rule buries or moves has a failure record, and operators can retry it.
    pub const FAILURE_RECORDS: Self = Self(3);

    /// The replicated state holds tokens and invitations.
    pub const CREDENTIALS: Self = Self(3);

    /// Tokens and invitations record their issuers, and there are fleets and read-only operators.
    pub const CREDENTIAL_ISSUERS: Self = Self(4);

    /// A job that fails in the trash or on a `failed_to` cycle is buried instead of moved.
    pub(crate) const FAILED_TO_GUARDS: Self = Self(3);

    /// A job records when it became ready, so `expire` ignores a delay that ended early.
    pub(crate) const READY_TIMES: Self = Self(3);

    /// A rule change reaches its tubes over several entries, and a repeated one is ignored.
    pub(crate) const SLICED_ROLLOUT: Self = Self(3);

    /// The end of a pause counts against the entry's work quota.
    pub(crate) const PAUSE_END_COSTS_WORK: Self = Self(3);

    /// Reservations are numbered, so `touch` does not change their order.
    pub(crate) const RESERVATION_SEQUENCE: Self = Self(3);

    /// A schedule records its last run.
    pub(crate) const LAST_SCHEDULED_RUN: Self = Self(3);

    /// A reservation that reached no worker is neither an attempt nor a failure.
    pub(crate) const UNRECEIVED_JOBS: Self = Self(4);

    /// Expired sessions are recorded, so that a session whose early opening was lost can be opened again.
    pub(crate) const EXPIRED_SESSIONS: Self = Self(4);

    /// A failed resume fences the delayed openings of sessions.
    pub(crate) const SESSION_EPOCHS: Self = Self(4);

    /// A schedule with a time zone records the local time of its last run.
    pub const LOCAL_SCHEDULE_TIMES: Self = Self(4);

    /// The end of a wait counts against the entry's work quota by the number of tubes that its session watches.
    pub(crate) const WATCHES_COST_WORK: Self = Self(5);

    /// Session leases can restart without any waiter being skipped.
    pub(crate) const LOCKOUTS: Self = Self(5);

    /// `move` and `import` stage and publish jobs.
    pub const TRANSFERS: Self = Self(5);

    /// The steps of a bulk command carry the operator's name.
    pub const NAMED_OPERATORS: Self = Self(5);

    /// A put is coalesced only with a job that no worker has received, and always restarts its age.
    pub(crate) const COALESCING_SKIPS_RECEIVED: Self = Self(5);

    /// Pools, rate limits, coalescing and jitter.
    pub(crate) const DELIVERY_RULES: Self = Self(4);

    /// While a rule has `expire`, a change reaches fewer tubes per entry if they have backlogs.
    pub(crate) const BACKLOGS_SLOW_ROLLOUT: Self = Self(4);

    /// Such a change reaches 8 tubes with backlogs per entry, instead of 32.
    pub(crate) const BACKLOGS_COST_MORE: Self = Self(6);

    /// Whether a queue that is rebuilt from a backup or a damaged directory starts at this level. Jobs can expire
    /// before it would raise its level, and would get no failure record.
    pub(crate) fn is_kept_by_recovery(self) -> bool {
        self >= Self::FAILURE_RECORDS
    }

    /// The one after this, if this version knows it.
    pub fn next(self) -> Option<Self> {
        (self < Self::NEWEST).then_some(Self(self.0 + 1))
    }
}
