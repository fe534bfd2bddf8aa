//! What an operator may ask of a running member, and what it answers: one line of JSON each way over the
//! Unix socket [`SOCKET_NAME`] in the member's data directory.

mod access;
mod changes;
mod clients;
mod failed;
mod files;
mod finished;
mod kinds;
mod metrics;
mod problems;
mod properties;
mod refusal;
mod request_table;
mod rotation;
mod series;
mod setup;
mod staging;
mod status;
#[cfg(test)]
mod tests;
mod tubes;

use std::collections::BTreeMap;
use std::future::Future;
use std::pin::Pin;
use std::time::Duration;

use crate::tube_pattern::TubePattern;
use serde::{Deserialize, Serialize};

pub use self::access::{
    AccessReply, AccessRequest, Invitation, MemberAddresses, PermissionsReport, Revocation,
    SecretText, TokenStatus,
};
pub use self::changes::{
    CHANGE_START, JobChange, JobChangeRequest, JobsChanged, MovedJobs, PauseRequest, PutRequest,
};
pub use self::clients::{ClientKey, ClientStatus, ClientsPage};
pub use self::failed::{
    FailedGroup, FailedSelection, FailedSummary, FailureReason, FailureStatus, TRASH_PREFIX,
};
pub use self::files::{FILE_PIECE_BYTES_MAX, FilePiece, FilesReply, FilesRequest, SealedKeys};
pub use self::finished::{
    FinishedJob, FinishedPage, FinishedRequest, FinishedSort, Moment, Period,
};
pub use self::kinds::{AdviceKind, ProblemKind};
pub use self::metrics::{METRICS_BYTES_MAX, MetricsReply, MetricsRequest, MetricsSummary};
pub use self::problems::{Agents, Findings, Problem};
pub use self::properties::{Barrier, Permission, Properties};
pub use self::refusal::RefusalKind;
pub use self::rotation::{
    KeysReport, NewKeys, RotationReply, RotationRequest, RotationStatus, RotationStep,
};
pub use self::series::{Mark, Point, Series, Span};
pub use self::setup::{Setup, SetupNotes, SetupReply, SetupRequest, Standing};
pub use self::staging::{
    RAISED_ID_MAX, STAGING_ITEMS_MAX, STAGING_PIECE_BYTES_MAX, STAGING_RANGES_MAX, StagingChange,
    StagingJob, StagingRefusal, StagingReply, StagingRequest, TransferStatus,
};
pub use self::status::{
    AppliedStatus, CheckpointStatus, ClusterStatus, Contact, HistoryStatus, HoldsBack, LimitStatus,
    LimitsMemory, LimitsStatus, MemberStatus, MemberUsage, MemoryStatus, PHASE_ENDING,
    PHASE_NO_MAJORITY, PHASE_REPLAYING, PHASE_SERVING, PHASE_STUCK, PHASE_WAITING, Role,
    ShareStatus, StartStatus,
};
pub use self::tubes::{
    BodyMatch, HeldJob, JOB_BODY_PIECE_BYTES_MAX, JOB_START_BYTES_MAX, JobBody, JobDetails,
    JobRequest, JobSelection, JobSort, JobState, JobStatus, JobsPage, JobsRequest, PAGE_MAX,
    PAUSED_NAMES_MAX, PatternRules, PoolView, RecentTimes, RulesChange, ScheduleStatus,
    TubeActivity, TubeHold, TubeSort, TubeStatus, TubesPage, TubesRequest, WorkerStatus,
    WorkersPage,
};

/// The name of the socket in the data directory.
pub const SOCKET_NAME: &str = "admin.sock";

/// The longest message, bytes, with the end of its line. A [`PutRequest`] fits with a body of 64 KiB.
pub const MESSAGE_BYTES_MAX: u64 = 128 << 10;

/// The most tubes in a reply to [`Request::Waits`], so that it fits into a message with the longest names.
pub const WAITS_MAX: usize = 250;

/// How long a member may take for one request. Taking in a member that has much to fetch takes
/// longer: it goes on, and whoever asks again waits on.
pub const REQUEST_LIMIT: Duration = Duration::from_secs(60);

/// How often to ask again for what is under way: for half a day.
pub const REPEATED_MAX: u32 = 1000;

/// What an operator asks.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize, Serialize)]
#[serde(tag = "do", rename_all = "kebab-case")]
pub enum Request {
    /// Begin a new cluster of one, at a process that waits.
    Init {
        /// The member addresses that will be added, HOST:PORT. A process without a cluster must wait at each.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        addresses: Vec<String>,
    },
    /// Tell how the cluster is.
    Status,
    /// Take in the process that waits behind a member address: as learner first, then as voter.
    Add {
        /// Its member address, HOST:PORT.
        address: String,
    },
    /// Take a member out for good.
    Remove {
        /// Its id.
        member: u64,
    },
    /// Put the process that waits behind a member address in the place of a member, in one step.
    Replace {
        /// The id of the one that goes.
        member: u64,
        /// The member address of the one that comes, HOST:PORT.
        address: String,
    },
    /// Let another member lead.
    Transfer {
        /// Its id; `None`: the one that has come farthest.
        to: Option<u64>,
    },
    /// Can this member be stopped without losing the majority?
    Check,
    /// Tell what this member has in memory.
    Memory,
    /// Tell when this member was started, how it ended, and which checkpoints it has made.
    History,
    /// Tell in which tubes a ready job has waited longest.
    Waits,
    /// Report what `stats` and `stats-tube` would, to a caller without a token for the client port.
    Stats {
        /// At most [`PAGE_MAX`] tubes.
        tubes: Vec<String>,
    },
    /// Tell why puts are refused.
    Refusals,
    /// Make a checkpoint for a backup.
    Checkpoint(CheckpointRequest),
    /// Note that a backup is complete.
    BackedUp {
        /// When it was, milliseconds since 1970.
        at_ms: u64,
    },
    /// Change the limits of what is not a job, as far as they are named, and tell them.
    Limits(LimitsRequest),
    /// Tell how tubes are, page by page.
    Tubes(TubesRequest),
    /// Tell which jobs there are, page by page.
    Jobs(JobsRequest),
    /// Tell everything of one job.
    Job(JobRequest),
    /// Tell which connections reserve jobs, and which jobs they hold.
    Workers,
    /// Change jobs, as many as fit into one step.
    ChangeJobs(JobChangeRequest),
    /// Put a job, also in the place of another.
    Put(PutRequest),
    /// Pause tubes, or end their pauses.
    Pause(PauseRequest),
    /// Tell the rules of tubes.
    Rules,
    /// Change the rules of the tubes that match a pattern.
    ChangeRules(RulesChange),
    /// Manage tokens, invitations and certificates.
    Access(AccessRequest),
    /// Count the failed jobs.
    Failed(FailedSelection),
    /// List the schedules with their last and next runs.
    Schedules,
    /// Report the memory and disk usage of all reachable members.
    Usage,
    /// Have all members examine themselves, and list the problems. This takes up to a few seconds.
    Problems,
    /// Examine this member only.
    Findings,
    /// Report where this member accepts clients without TLS.
    ClientAddress,
    /// Read the files of a checkpoint.
    Files(FilesRequest),
    /// Read the metrics of this member.
    Metrics(MetricsRequest),
    /// Replace the CA and the shared secret.
    Rotation(RotationRequest),
    /// Bring in jobs from another server.
    Staging(StagingRequest),
    /// Check or complete the setup of the cluster.
    Setup(SetupRequest),
    /// List the records of deleted jobs, page by page.
    Finished(FinishedRequest),
    /// Report the series of the console's graphs.
    Series {
        /// How far back they go.
        span: Span,
    },
    /// List the agents, operators and monitors of all members, page by page.
    Clients {
        /// The last client of the previous page.
        after: Option<ClientKey>,
    },
    /// One member asks another for what only that one may know.
    Share(ShareRequest),
    /// Ask a quorum whether this member has all acknowledged changes. If so, later answers include them.
    Confirm,
    /// Name the agents that reach no other member than this one.
    DependentAgents,
    /// Make a link to the console that this server serves. The answer is [`Reply::Done`] with its URL.
    ConsoleLink {
        /// The ids of the users on the server's host who may open it.
        users: Vec<u32>,
    },
}

/// A request that a member answers without asking others.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize, Serialize)]
#[serde(tag = "what", rename_all = "kebab-case")]
pub enum ShareRequest {
    /// Like [`Request::Finished`].
    Finished {
        /// The records.
        request: FinishedRequest,
        /// The tubes that the operator may see; `None` for all.
        visible: Option<Vec<TubePattern>>,
        /// What the sender lacks.
        periods: Vec<Period>,
    },
    /// Like [`Request::Series`].
    Series {
        /// How far back they go.
        span: Span,
        /// The sender's marks, which the receiver adds to its own.
        marks: Vec<Mark>,
    },
    /// Like [`Request::Clients`].
    Clients {
        /// The last client of the previous page.
        after: Option<ClientKey>,
    },
    /// Like [`Request::Findings`], with the result of the last test of its links instead of a new one.
    Findings,
    /// Name the tokens of all agents that are connected to it.
    Agents,
}

/// Which checkpoint is wanted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
pub struct CheckpointRequest {
    /// The last entry that it must have, from an earlier [`Reply::Checkpoint`]. Without it, the
    /// checkpoint must have everything that clients were told before the request.
    #[serde(default)]
    pub needed: Option<u64>,
    /// Without a majority, what this member has is enough.
    #[serde(default)]
    pub is_stale_enough: bool,
}

/// Which limits become what; those that are not named stay as they are.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
pub struct LimitsRequest {
    /// Tubes, without `default`.
    #[serde(default)]
    pub tubes: Option<u64>,
    /// Pairs of a session and a tube that it watches, without those with `default`.
    #[serde(default)]
    pub watches: Option<u64>,
    /// Reserved jobs.
    #[serde(default)]
    pub held: Option<u64>,
    /// Connections that have sent a command which changes something.
    #[serde(default)]
    pub sessions: Option<u64>,
}

impl LimitsRequest {
    /// Whether no limit is named.
    pub fn is_empty(self) -> bool {
        self == Self::default()
    }
}

/// What a member answers.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize, Serialize)]
#[serde(tag = "reply", rename_all = "kebab-case")]
pub enum Reply {
    /// It is done.
    Done {
        /// What was done, for people.
        text: String,
    },
    /// How the cluster is.
    Status(ClusterStatus),
    /// Whether this member can be stopped.
    Check {
        /// Without losing the majority.
        can_stop: bool,
        /// Why, for people.
        reason: String,
    },
    /// What the member has in memory.
    Memory(MemoryStatus),
    /// What has happened in the member's data directory.
    History(HistoryStatus),
    /// The answer to [`Request::Stats`].
    Stats {
        /// The YAML of `stats`.
        server: String,
        /// The YAML of `stats-tube`, for those tubes that exist.
        tubes: Vec<String>,
    },
    /// How long the next ready job of some tubes has waited.
    Waits {
        /// Seconds, by tube: at most [`WAITS_MAX`] of them, those with the longest waits.
        tubes: BTreeMap<String, u64>,
    },
    /// Why this member refuses puts.
    Refusals {
        /// Empty if it accepts them.
        puts: Vec<RefusedPuts>,
        /// The other causes of refusals in the last hour, also of other commands and of connections.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        recent: Vec<RecentRefusals>,
    },
    /// The newest checkpoint.
    Checkpoint(NewestCheckpoint),
    /// The limits, and how much of them is used.
    Limits(LimitsStatus),
    /// Some tubes.
    Tubes(TubesPage),
    /// Some jobs.
    Jobs(JobsPage),
    /// One job.
    Job(Box<JobDetails>),
    /// Connections that reserve jobs.
    Workers(WorkersPage),
    /// Jobs have changed.
    JobsChanged(JobsChanged),
    /// A job was put.
    Inserted {
        /// Its id.
        id: u64,
    },
    /// The rules of tubes.
    Rules {
        /// In the order in which patterns win.
        rules: Vec<PatternRules>,
    },
    /// The numbers of failed jobs.
    Failed(FailedSummary),
    /// The schedules.
    Schedules {
        /// In order of their tubes.
        schedules: Vec<ScheduleStatus>,
    },
    /// Memory and disk usage.
    Usage {
        /// The members that have answered.
        members: Vec<MemberUsage>,
    },
    /// The answer to [`Request::Access`].
    Access(AccessReply),
    /// The problems of the cluster.
    Problems {
        /// Empty if none was found.
        problems: Vec<Problem>,
    },
    /// The answer to [`Request::Findings`].
    Findings(Findings),
    /// The answer to [`Request::ClientAddress`].
    ClientAddress {
        /// HOST:PORT or unix:PATH, for processes on the member's host.
        address: String,
    },
    /// The answer to [`Request::Files`].
    Files(FilesReply),
    /// The answer to [`Request::Metrics`]. It may have up to [`METRICS_BYTES_MAX`].
    Metrics(MetricsReply),
    /// The answer to [`Request::Rotation`].
    Rotation(RotationReply),
    /// The answer to [`Request::Staging`].
    Staging(StagingReply),
    /// The answer to [`Request::Setup`].
    Setup(SetupReply),
    /// The answer to [`Request::Finished`].
    Finished(FinishedPage),
    /// The answer to [`Request::Series`].
    Series(Series),
    /// The answer to [`Request::Clients`].
    Clients(ClientsPage),
    /// The answer to [`Request::Confirm`].
    Confirmation {
        /// False if no quorum has answered in time, or the member lags.
        is_current: bool,
    },
    /// The answer to [`Request::DependentAgents`] and [`ShareRequest::Agents`].
    Agents(Agents),
    /// It is not done.
    Refused {
        /// Why, for people.
        reason: String,
        /// It is under way and needs more time: ask the same again to wait on.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        is_under_way: bool,
        /// Why, for programs. Only `beanpole-json` sends it, so it is no part of what `--json` prints.
        #[serde(skip)]
        kind: RefusalKind,
    },
}

impl Reply {
    /// Something was not done, for good.
    pub fn refused(reason: impl Into<String>) -> Self {
        Self::refused_as(RefusalKind::Other, reason)
    }

    /// A refusal on which the caller can act.
    pub fn refused_as(kind: RefusalKind, reason: impl Into<String>) -> Self {
        Self::Refused { reason: reason.into(), is_under_way: false, kind }
    }

    /// `None` unless this is a refusal.
    pub fn refusal_kind(&self) -> Option<RefusalKind> {
        if let Self::Refused { kind, .. } = self { Some(*kind) } else { None }
    }
}

/// Puts that are refused for one reason.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize, Serialize)]
pub struct RefusedPuts {
    /// What they lack: `memory`, `connection memory` or `disk`.
    pub reason: String,
    /// How many there were since this began.
    pub count: u64,
    /// The time since the first of them, seconds.
    pub seconds: u64,
}

/// Commands or connections that a member has refused for one cause.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize, Serialize)]
pub struct RecentRefusals {
    /// The label of the cause in metrics.
    pub reason: String,
    /// The cause, for people.
    pub text: String,
    /// The tube of the last refusal, if known.
    pub tube: Option<String>,
    /// The number of refusals since the process started.
    pub total: u64,
    /// Seconds since the last refusal.
    pub seconds_ago: u64,
}

impl std::fmt::Display for RecentRefusals {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Self { text, tube, total, seconds_ago, .. } = self;
        let tube = tube.as_ref().map(|tube| format!(" (tube {tube})")).unwrap_or_default();
        write!(f, "{text}{tube}: {total} in total, last {seconds_ago} s ago")
    }
}

/// The newest checkpoint of a member, for a backup. Ask again with `needed` until `newest` reaches it.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize, Serialize)]
pub struct NewestCheckpoint {
    /// The cluster, 32 hexadecimal digits.
    pub cluster: String,
    /// The last entry that the checkpoint must have.
    pub needed: u64,
    /// The last entry of the newest checkpoint, if there is one.
    pub newest: Option<u64>,
    /// Whether a majority has confirmed that `needed` covers everything that clients were told.
    pub is_confirmed: bool,
    /// The cluster's own time, by which delays run, nanoseconds.
    pub now_nanos: u64,
    /// The same when the last entry was made that the member has applied.
    pub applied_nanos: u64,
    /// The cluster's keys, if `beanpole cluster create` has made it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub keys: Option<SealedKeys>,
    /// Whether the tube rules have `off` values from an upgrade that no declaration has had yet.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_old_rules: bool,
}

/// Does what an operator asks.
pub trait Administrator: Send + Sync {
    /// Answers one request. May be dropped at any point: the work then goes on or is given up, as
    /// whoever implements this decides, and the cluster is whole in both cases.
    fn execute(&self, request: Request) -> Pin<Box<dyn Future<Output = Reply> + Send + '_>>;

    /// Receives the release that the caller has reported with a request.
    fn note_version(&self, _version: &str) {}
}
