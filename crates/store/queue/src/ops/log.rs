//! What the log contains: batches of numbered ops.

use std::sync::Arc;

use beanpole_protocol::{Command, TubeName, TubePattern, TubeRules};
use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::credentials::CredentialsChange;
pub use super::early::EarlyAction;
pub use super::ids::TokenHash;
use super::ids::{ConnectionNumber, Incarnation, JobId, LogicalTime, MemberId, OpNumber};
use super::level::Level;
pub use super::limits::{
    LIMIT_MAX, Limits, LimitsChange, RESERVED_JOBS_MAX_DEFAULT, SESSIONS_MAX_DEFAULT,
    TUBES_MAX_DEFAULT, WATCHES_MAX_DEFAULT,
};
pub use super::operator::OperatorAction;
use super::peer::Peer;
use super::precondition::Precondition;
pub use super::put_key::PutKey;
use super::unreceived::Unreceived;
use super::work_scope::WorkScope;

/// How often a session has been blocked, as the server of its connection knows it.
///
/// A `reserve` that waits blocks its session, and so does a `kick` that is too long for one entry. Ops
/// that were already on their way behind it must not overtake it. So the queue raises the session's
/// turn and answers ops of an older turn with `Outcome::Deferred`; the
/// server sends them again, in order, after the wait.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub struct Turn(pub u32);

/// What one log entry carries.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Batch {
    /// The leader's logical clock when it made the batch.
    pub now: LogicalTime,
    /// The parts, in order. None if only time has passed.
    pub parts: Vec<Part>,
}

/// Ops of one member, or a change of a member or of the cluster. Cheap to clone.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Part {
    /// The leader gives a newcomer its number. Nothing happens when the number was given before.
    Enrol {
        /// The newcomer.
        member: MemberId,
    },
    /// A member begins a new incarnation: applied only if `incarnation` is greater than the last one
    /// and the member was not removed. The sessions of earlier incarnations end `grace_millis` later.
    Open {
        /// The member.
        member: MemberId,
        /// Its new incarnation.
        incarnation: Incarnation,
        /// How long the sessions of earlier incarnations keep their jobs, milliseconds of logical time.
        /// With 0 they end with this entry.
        grace_millis: u32,
    },
    /// The leader knows that an incarnation is over. Its sessions end, and none of its ops is applied
    /// any more. Ignored if it is not the present incarnation.
    EndIncarnation {
        /// The member.
        member: MemberId,
        /// The incarnation that is over.
        incarnation: Incarnation,
    },
    /// A member fell silent or is heard again. While it is silent, its sessions that wait are passed
    /// over and keep their places. Ignored if it is not the present incarnation.
    Hearing {
        /// The member.
        member: MemberId,
        /// Its incarnation.
        incarnation: Incarnation,
        /// Whether it is heard again.
        is_heard: bool,
    },
    /// A member was removed from the cluster: its incarnation ends, and it never begins another.
    Remove {
        /// The member.
        member: MemberId,
    },
    /// A run of a member's ops. An op is applied only if its number is exactly the next one; repeats
    /// and gaps are ignored.
    Ops {
        /// The member.
        member: MemberId,
        /// Its incarnation.
        incarnation: Incarnation,
        /// The number of the first of `ops`.
        first: OpNumber,
        /// Consecutive ops, shared with the sender, who may have to send them again.
        ops: Arc<[Op]>,
    },
    /// An operator changes the limits.
    Limits {
        /// The limits that change.
        change: LimitsChange,
    },
    /// The cluster was away: there was no leader with a majority between the last entry and this one.
    /// So all running leases begin anew with this entry, and a time to run that has ended is no failure.
    Returned,
    /// A level is in force from here on, since all members know it.
    Level {
        /// The level.
        level: Level,
    },
    /// An operator gives the tubes that match a pattern other rules.
    Rules {
        /// The pattern.
        pattern: TubePattern,
        /// All rules for it. Without any, the pattern is forgotten.
        rules: TubeRules,
        /// The minute of the wall clock, since 1970: a schedule does not look farther back.
        minute: u64,
    },
    /// The time has come at which the schedule of a tube puts a job. Ignored if it is not later than the last
    /// one.
    Scheduled {
        /// The tube.
        tube: TubeName,
        /// That time, in minutes since 1970.
        minute: u64,
    },
    /// An operator changes jobs or tubes.
    Operator {
        /// Chosen by the leader, to find the outcome.
        number: u64,
        /// The change.
        action: OperatorAction,
    },
    /// As `Operator`, but jobs that do not meet the precondition are skipped.
    OperatorIf {
        /// Chosen by the leader, to find the outcome.
        number: u64,
        /// The change.
        action: OperatorAction,
        /// Checked for each job that the action names.
        precondition: Box<Precondition>,
    },
    /// Tokens or invitations change.
    Credentials(CredentialsChange),
    /// As `Scheduled`, for a schedule with a time zone.
    ScheduledInZone {
        /// The tube.
        tube: TubeName,
        /// The time of the run, in minutes since 1970.
        minute: u64,
        /// The same on the zone's clock. It identifies the run for a leader with other time zone data.
        local_minute: u64,
    },
    /// Clients have waited in vain to connect. As `Returned`, but connected workers keep getting jobs.
    LockedOut,
    /// As `OperatorIf`, with the name of the operator for the records of the jobs that it deletes.
    #[expect(missing_docs, reason = "see `OperatorIf`")]
    OperatorBy {
        number: u64,
        action: OperatorAction,
        precondition: Box<Precondition>,
        operator: Arc<Peer>,
    },
    /// Frees overdue jobs, because the member of their workers is silent.
    EndOverruns {
        /// Those that are no longer overdue, or whose workers are reachable again, are left alone.
        jobs: Vec<JobId>,
    },
    /// Detaches the leased sessions of a member that is still silent. Their client may have failed with it.
    DetachSessions {
        /// The member.
        member: MemberId,
    },
    /// A member has no room for the cold jobs that timers would bring into memory. In this entry, a long `kick` ends early,
    /// and most delays and expiries wait.
    HoldTimers {
        /// One fires only if it puts its job among fewer than so many ready or buried ones.
        waiting_jobs_max: u32,
    },
}

impl Part {
    /// The action, if the part is an operator's change of jobs or tubes.
    pub(crate) fn operator_action(&self) -> Option<&OperatorAction> {
        match self {
            Self::Operator { action, .. }
            | Self::OperatorIf { action, .. }
            | Self::OperatorBy { action, .. } => Some(action),
            _ => None,
        }
    }

    /// The first level at which all members can read the part. It may not be in the log before.
    pub fn level(&self) -> Level {
        match self {
            Self::Rules { rules, .. } => rules
                .iter()
                .map(|rule| Level(rule.level()))
                .fold(Level::OPERATOR_CHANGES, Level::max),
            Self::Operator { action: OperatorAction::Release { .. }, .. }
            | Self::OperatorIf { action: OperatorAction::Release { .. }, .. }
            | Self::OperatorBy { action: OperatorAction::Release { .. }, .. }
            | Self::DetachSessions { .. } => Level::HOLDING_RULE,
            Self::Operator { action: OperatorAction::PauseNew { .. }, .. } => Level::PATTERN_PAUSES,
            Self::Operator { action: OperatorAction::RaiseIds { .. }, .. } => Level::RAISED_IDS,
            Self::Operator { action: OperatorAction::Transfer(_), .. } => Level::TRANSFERS,
            Self::Operator { action: OperatorAction::Retry { .. }, .. } => Level(3),
            Self::Scheduled { .. } | Self::Operator { .. } => Level(2),
            Self::OperatorIf { .. } => Level(3),
            Self::Credentials(change) => change.level(),
            Self::ScheduledInZone { .. } => Level::LOCAL_SCHEDULE_TIMES,
            Self::OperatorBy { .. } => Level::NAMED_OPERATORS,
            Self::HoldTimers { .. } => Level::HELD_TIMERS,
            Self::LockedOut => Level::LOCKOUTS,
            Self::EndOverruns { .. } => Level::OVERRUNS,
            _ => Level::FIRST,
        }
    }
}

/// A change that a connection asks for. The first op of a connection opens its session, or attaches it
/// to a leased one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Op {
    /// The connection.
    pub connection: ConnectionNumber,
    /// See [`Turn`].
    pub turn: Turn,
    /// Its place among the commands of a leased session; `None` for a session of the connection's own.
    pub numbered: Option<Numbered>,
    /// The change.
    pub action: Action,
}

/// The place of a command in its leased session. The client counts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Numbered {
    /// The number of the command, from 1, rising, maybe with gaps.
    pub number: u64,
    /// The client knows the outcomes of all commands up to this number.
    pub answered: u64,
}

impl Action {
    /// True if its client does not wait for the commit.
    pub fn is_early(&self) -> bool {
        matches!(self, Self::Early(_))
    }

    /// True if it changes jobs that stay in the queue. A cold one comes into memory for that.
    pub fn keeps_jobs(&self) -> bool {
        matches!(
            self,
            Self::Release { .. } | Self::Bury { .. } | Self::Kick { .. } | Self::KickJob { .. }
        )
    }

    /// The size of a put's body or of a scope, bytes; 0 for other actions.
    #[inline]
    pub fn body_bytes(&self) -> usize {
        match self {
            Self::Put { body, .. } => body.len(),
            Self::ReserveWithin { scope, .. } | Self::Rescope { scope, .. } => scope.bytes(),
            _ => 0,
        }
    }

    /// The first level at which all members can read the action. It may not be in the log before.
    pub fn level(&self) -> Level {
        match self {
            Self::Put { key: Some(key), .. } if key.since.is_some() => Level::LATE_PUTS,
            Self::Put { .. }
            | Self::Use { .. }
            | Self::Watch { .. }
            | Self::Ignore { .. }
            | Self::Reserve { .. }
            | Self::ReserveJob { .. }
            | Self::Delete { .. }
            | Self::Release { .. }
            | Self::Bury { .. }
            | Self::Touch { .. }
            | Self::Kick { .. }
            | Self::KickJob { .. }
            | Self::PauseTube { .. }
            | Self::StopWaiting
            | Self::Close
            | Self::Attach { .. }
            | Self::Detach => Level::FIRST,
            Self::Leave => Level(2),
            Self::Disconnect => Level::HOLDING_RULE,
            Self::GiveBack { .. } => Level::UNREADABLE_JOBS,
            Self::Early(EarlyAction::OpenInEpoch { .. }) => Level::SESSION_EPOCHS,
            Self::Early(_) | Self::CancelledOpen | Self::Identify(_) => Level(3),
            Self::Scoped { .. } | Self::ReserveIgnoringDefault { .. } => Level(3),
            Self::End { .. } => Level::UNRECEIVED_JOBS,
            Self::ReserveWithin { .. } | Self::Rescope { .. } => Level::DELIVERY_RULES,
        }
    }

    /// The job that the action names, if the job may be cold. Where only a reserved job is accepted, it
    /// is hot.
    pub fn job_maybe_cold(&self) -> Option<JobId> {
        match self {
            Self::ReserveJob { job }
            | Self::Delete { job }
            | Self::KickJob { job }
            | Self::Scoped { job, .. } => Some(*job),
            Self::Release { .. } | Self::Bury { .. } | Self::Touch { .. } => None,
            Self::Put { .. }
            | Self::Use { .. }
            | Self::Watch { .. }
            | Self::Ignore { .. }
            | Self::Reserve { .. }
            | Self::Kick { .. }
            | Self::PauseTube { .. }
            | Self::StopWaiting
            | Self::Close
            | Self::Attach { .. }
            | Self::Early(_)
            | Self::CancelledOpen
            | Self::Detach
            | Self::Disconnect
            | Self::GiveBack { .. }
            | Self::Identify(_)
            | Self::Leave
            | Self::End { .. }
            | Self::ReserveWithin { .. }
            | Self::Rescope { .. }
            | Self::ReserveIgnoringDefault { .. } => None,
        }
    }
}

impl TryFrom<Command> for Action {
    /// A command that changes nothing in the queue.
    type Error = Command;

    /// The action of a command; a put has no key yet.
    fn try_from(command: Command) -> Result<Self, Command> {
        Ok(match command {
            Command::Put { priority, delay, ttr, body } => {
                Self::Put { priority, delay, ttr, body, key: None }
            }
            Command::Use(tube) => Self::Use { tube },
            Command::Watch(tube) => Self::Watch { tube },
            Command::Ignore(tube) => Self::Ignore { tube },
            Command::Reserve => Self::Reserve { wait: Wait::Forever, half_closed: false },
            Command::ReserveWithTimeout(seconds) => {
                Self::Reserve { wait: Wait::Seconds(seconds), half_closed: false }
            }
            Command::ReserveJob(id) => Self::ReserveJob { job: JobId(id) },
            Command::Delete(id) => Self::Delete { job: JobId(id) },
            Command::Release { id, priority, delay } => {
                Self::Release { job: JobId(id), priority, delay }
            }
            Command::Bury { id, priority } => Self::Bury { job: JobId(id), priority },
            Command::Touch(id) => Self::Touch { job: JobId(id) },
            Command::Kick(bound) => Self::Kick { bound },
            Command::KickJob(id) => Self::KickJob { job: JobId(id) },
            Command::PauseTube { tube, delay } => Self::PauseTube { tube, delay },
            Command::Peek(_)
            | Command::PeekReady
            | Command::PeekDelayed
            | Command::PeekBuried
            | Command::Stats
            | Command::StatsJob(_)
            | Command::StatsTube(_)
            | Command::ListTubes
            | Command::ListTubeUsed
            | Command::ListTubesWatched
            | Command::Key(_)
            | Command::Trunk { .. }
            | Command::Quit => return Err(command),
        })
    }
}

impl From<&EarlyAction> for Action {
    /// The ordinary action with the same effect.
    fn from(early: &EarlyAction) -> Self {
        match early.clone() {
            EarlyAction::Use { tube } => Self::Use { tube },
            EarlyAction::Watch { tube } => Self::Watch { tube },
            EarlyAction::Ignore { tube } => Self::Ignore { tube },
            EarlyAction::Open { token, lease_millis }
            | EarlyAction::OpenInEpoch { token, lease_millis, .. } => {
                Self::Attach { token, lease_millis, answered: 0, opens: true }
            }
            EarlyAction::Close => Self::Close,
        }
    }
}

impl Op {
    /// An op of a connection that has no leased session.
    pub fn plain(connection: ConnectionNumber, turn: Turn, action: Action) -> Self {
        Self { connection, turn, numbered: None, action }
    }
}

/// How long a reserve waits when nothing is ready.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Wait {
    /// `reserve`.
    Forever,
    /// `reserve-with-timeout`, seconds.
    Seconds(u32),
}

/// What an op does. Durations are whole seconds, as in the protocol.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[expect(missing_docs, reason = "the fields are the arguments of the command of that name")]
pub enum Action {
    Put {
        priority: u32,
        delay: u32,
        ttr: u32,
        body: Bytes,
        /// A second put with it makes no second job.
        #[serde(with = "super::put_key")]
        key: Option<Box<PutKey>>,
    },
    Use {
        tube: TubeName,
    },
    Watch {
        tube: TubeName,
    },
    Ignore {
        tube: TubeName,
    },
    /// `half_closed`: the client has shut down its sending side, so a reserve that finds nothing
    /// answers at once.
    Reserve {
        wait: Wait,
        half_closed: bool,
    },
    ReserveJob {
        job: JobId,
    },
    Delete {
        job: JobId,
    },
    Release {
        job: JobId,
        priority: u32,
        delay: u32,
    },
    Bury {
        job: JobId,
        priority: u32,
    },
    Touch {
        job: JobId,
    },
    Kick {
        bound: u32,
    },
    KickJob {
        job: JobId,
    },
    PauseTube {
        tube: TubeName,
        delay: u32,
    },
    /// The client has shut down its sending side while a `reserve` waits: the wait ends with
    /// `TIMED_OUT`. Does nothing if none waits. Has no outcome of its own, and applies in any turn.
    StopWaiting,
    /// The session ends: its jobs are ready again, and it stops using and watching tubes. Has no
    /// outcome, and applies in any turn.
    Close,
    /// Attaches the connection to the leased session with this token.
    Attach {
        token: TokenHash,
        /// How long the session lasts without a connection, milliseconds.
        lease_millis: u32,
        /// The client knows the outcomes of all commands up to this number.
        answered: u64,
        /// Whether a session begins if there is none with this token.
        opens: bool,
    },
    /// The connection has ended: its leased session is detached, and its lease runs. Has no outcome,
    /// and applies in any turn.
    Detach,
    /// As `Close`, because the client has ended the connection, and no server: the jobs that it held have
    /// failed.
    Leave,
    /// Runs `command` if the job is in one of `tubes`. Otherwise the outcome is `NOT_FOUND`.
    Scoped {
        command: JobCommand,
        job: JobId,
        tubes: Box<[TubePattern]>,
    },
    /// `ignore default`, then `Reserve`, for a client without permission for that tube.
    ReserveIgnoringDefault {
        wait: Wait,
        half_closed: bool,
    },
    /// An action that may have been answered before this entry was committed.
    Early(EarlyAction),
    /// Replaces an early opening that its member had to send again. Its outcome tells the client to move on.
    CancelledOpen,
    /// Says who the worker of an existing session is. Has no outcome, and applies in any turn.
    Identify(Peer),
    /// Withdraws the reservations that no worker received. Then as `Leave` if `is_by_client`, and else as `Close`.
    End {
        is_by_client: bool,
        unreceived: Box<Unreceived>,
    },
    /// `Reserve` or `ReserveIgnoringDefault` of a client with permissions. Pools deliver only from tubes in `scope`.
    ReserveWithin {
        wait: Wait,
        half_closed: bool,
        ignores_default: bool,
        scope: WorkScope,
    },
    /// Replaces the scope of a leased session's waiting reserve before an `Attach`, because permissions may have
    /// changed. Has no outcome, and applies in any turn.
    Rescope {
        token: Box<TokenHash>,
        scope: WorkScope,
    },
    /// As `Detach`, because the client's process has ended. Its session ends with its lease, whatever it holds.
    Disconnect,
    /// Withdraws the reservation of a job whose body the member cannot read, and delays the job. If `is_repeated`, its
    /// reserve follows again, under the same number. Has no outcome, and applies in any turn.
    GiveBack {
        job: JobId,
        is_repeated: bool,
    },
}

/// A command that can change a job which the session has not reserved.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum JobCommand {
    /// `delete`.
    Delete,
    /// `reserve-job`.
    Reserve,
    /// `kick-job`.
    Kick,
}
