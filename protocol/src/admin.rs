//! What an operator may ask of a running member, and what it answers: one line of JSON each way over the
//! Unix socket [`SOCKET_NAME`] in the member's data directory.

mod access;
mod failed;
mod files;
mod metrics;
mod problems;
mod rotation;
#[cfg(test)]
mod tests;
mod tubes;

use std::collections::{BTreeMap, BTreeSet};
use std::future::Future;
use std::pin::Pin;
use std::time::Duration;

use serde::{Deserialize, Serialize};

pub use self::access::{
    AccessReply, AccessRequest, Invitation, MemberAddresses, Revocation, SecretText, TokenStatus,
};
pub use self::failed::{
    FailedGroup, FailedSelection, FailedSummary, FailureReason, FailureStatus, TRASH_PREFIX,
};
pub use self::files::{FILE_PIECE_BYTES_MAX, FilePiece, FilesReply, FilesRequest, SealedKeys};
pub use self::metrics::{METRICS_BYTES_MAX, MetricsReply, MetricsRequest, MetricsSummary};
pub use self::problems::{Findings, Problem};
pub use self::rotation::{
    KeysReport, NewKeys, RotationReply, RotationRequest, RotationStatus, RotationStep,
};
pub use self::tubes::{
    BodyMatch, HeldJob, JOB_BODY_PIECE_BYTES_MAX, JOB_START_BYTES_MAX, JobBody, JobChange,
    JobChangeRequest, JobDetails, JobRequest, JobSelection, JobSort, JobState, JobStatus,
    JobsChanged, JobsPage, JobsRequest, PAGE_MAX, PatternRules, PauseRequest, PoolView, PutRequest,
    RecentTimes, RulesChange, ScheduleStatus, TubeActivity, TubeHold, TubeSort, TubeStatus,
    TubesPage, TubesRequest, WorkerStatus, WorkersPage,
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
    Init,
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
    /// Like [`Self::Init`], but only if a process without a cluster waits at each address.
    InitWith {
        /// The member addresses that will be added, HOST:PORT.
        addresses: Vec<String>,
    },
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
    /// Like [`Self::Tubes`], with a view of the pools.
    PooledTubes {
        /// The tubes.
        request: TubesRequest,
        /// How pools are listed.
        view: PoolView,
    },
    /// Like [`Self::Jobs`], but regardless of `sort`, the latest failure comes first. A job without a failure record
    /// counts from its put. The request is refused if sorting takes more than 1.5 s.
    NewestJobs(JobsRequest),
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
    /// It is not done.
    Refused {
        /// Why, for people.
        reason: String,
        /// It is under way and needs more time: ask the same again to wait on.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        is_under_way: bool,
    },
}

impl Reply {
    /// Something was not done, for good.
    pub fn refused(reason: impl Into<String>) -> Self {
        Self::Refused { reason: reason.into(), is_under_way: false }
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
}

/// How a cluster is, as one member sees it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
pub struct ClusterStatus {
    /// 32 hexadecimal digits; empty while the process waits.
    pub cluster: String,
    /// Who answers; 0 while the process waits.
    pub this_member: u64,
    /// Who leads, if this member knows of one.
    pub leader: Option<u64>,
    /// Raft's term.
    pub term: u64,
    /// One of the `PHASE_*` words.
    pub phase: String,
    /// What an operator should do while the process waits.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub advice: Option<String>,
    /// Jobs in all states, where they can be told.
    pub jobs: Option<u64>,
    /// How far this member has come itself; `None` while the process waits.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub applied: Option<AppliedStatus>,
    /// What all members know, as one number: which rules are in force. `None` while the process waits.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub level: Option<u32>,
    /// Who does not know the next level. As long as there is somebody, each member can go back to the
    /// version that it ran before. Only a leader knows.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub level_held_back_by: Vec<HoldsBack>,
    /// When the level of a server without others rises. Until then it can go back, too.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub level_rises_in_seconds: Option<u64>,
    /// All members, in order of their ids; empty while the process waits.
    pub members: Vec<MemberStatus>,
    /// Of each of these sets a majority is needed. There are several only while voters change.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub voters: Vec<BTreeSet<u64>>,
    /// Whether the newest configuration in the log is a joint one: a change of voters lacks its second entry.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_joint: bool,
}

/// A member that does not know the next level, as far as the leader was told.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize, Serialize)]
pub struct HoldsBack {
    /// Its id.
    pub member: u64,
    /// Which beanpole it runs; `None` when it is not heard.
    pub version: Option<String>,
}

/// How far a member has come. Two members of one cluster with the same index have the same digest.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize, Serialize)]
pub struct AppliedStatus {
    /// The last entry it has applied.
    pub index: u64,
    /// The running digest of all outcomes up to that entry, 16 hexadecimal digits. It is what
    /// members compare with each other.
    pub digest: String,
}

/// The phase of a process with a `[cluster]` table and an empty data directory.
pub const PHASE_WAITING: &str = "waiting";
/// The phase of a member that reads its log after a start.
pub const PHASE_REPLAYING: &str = "replaying";
/// The phase of a member that serves clients.
pub const PHASE_SERVING: &str = "serving";
/// The phase of a member that cannot reach a majority.
pub const PHASE_NO_MAJORITY: &str = "no-majority";

/// What one member has in memory.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize, Serialize)]
pub struct MemoryStatus {
    /// What it may have, bytes.
    pub budget: u64,
    /// What its process has, as the kernel counts it, bytes.
    pub resident: u64,
    /// What it counts itself, each with a limit.
    pub shares: Vec<ShareStatus>,
}

/// The memory and disk usage of one member, bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, Serialize)]
pub struct MemberUsage {
    /// Its id.
    pub member: u64,
    /// The resident memory of its process.
    pub memory_resident: u64,
    /// Its memory budget.
    pub memory_budget: u64,
    /// Its free disk space; `None` without a data directory.
    pub disk_free: Option<u64>,
    /// Whether it refuses puts for lack of disk space.
    pub is_disk_full: bool,
}

/// A share of the budget.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize, Serialize)]
pub struct ShareStatus {
    /// What it is for.
    pub name: String,
    /// How much may be in it, bytes.
    pub limit: u64,
    /// How much is, bytes.
    pub used: u64,
}

/// The limits of what is not a job, as one member has applied them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
#[serde(default)]
#[expect(missing_docs, reason = "each field is what `LimitsRequest` says of it")]
pub struct LimitsStatus {
    pub tubes: LimitStatus,
    pub watches: LimitStatus,
    pub held: LimitStatus,
    pub sessions: LimitStatus,
    pub memory: LimitsMemory,
}

/// How the limits fit the memory of the member that answers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
#[serde(default)]
pub struct LimitsMemory {
    /// What all that they allow takes up, bytes.
    pub bytes_max: u64,
    /// What it may take up and leave jobs enough, bytes.
    pub room: u64,
    /// The memory budget in which it would fit, bytes.
    pub enough: u64,
}

/// One limit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
pub struct LimitStatus {
    /// How many there may be.
    pub limit: u64,
    /// How many there are; more than the limit if it was lowered.
    pub used: u64,
}

/// What has happened in the data directory of one member, as far back as it remembers; oldest first.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
pub struct HistoryStatus {
    /// Starts of the server.
    pub starts: Vec<StartStatus>,
    /// Checkpoints that it has made or received.
    pub checkpoints: Vec<CheckpointStatus>,
}

/// A start of the server. Times are milliseconds since 1970 by the member's clock.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, Serialize)]
pub struct StartStatus {
    /// The incarnation that began.
    pub incarnation: u64,
    /// When.
    pub at_ms: u64,
    /// The last entry of the checkpoint that it began from, if there was one.
    pub checkpoint: Option<u64>,
    /// Bytes of a torn write at the end of the log.
    pub torn_bytes: u64,
    /// When it was shut down; `None` while it runs, and when it was killed or has crashed.
    pub stopped_at_ms: Option<u64>,
}

/// A checkpoint.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, Serialize)]
pub struct CheckpointStatus {
    /// The last entry in it.
    pub index: u64,
    /// When it was durable, as [`StartStatus::at_ms`].
    pub at_ms: u64,
    /// Jobs in all states.
    pub jobs: u64,
    /// The length of its file, without the run files that it lists.
    pub bytes: u64,
    /// How long it took; `None` when another member has made it.
    pub millis: Option<u64>,
}

/// One member, as another sees it.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize, Serialize)]
pub struct MemberStatus {
    /// Its id.
    pub id: u64,
    /// Where other members dial it, HOST:PORT.
    pub address: String,
    /// Where clients connect to it, if it said so.
    pub client_address: Option<String>,
    /// What it is in the cluster.
    pub role: Role,
    /// Whether it is heard.
    pub contact: Contact,
    /// Up to which index its log is known to be the leader's; only a leader knows.
    pub matched: Option<u64>,
    /// How many entries it is behind the leader; only a leader knows.
    pub lag_entries: Option<u64>,
    /// Whether it has everything but the work of a moment; only a leader knows.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub is_in_step: Option<bool>,
    /// Which beanpole it runs, if it said so.
    pub version: Option<String>,
    /// Why it cannot take part in the cluster and what to do, if that is known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub problem: Option<String>,
}

/// What a member is in its cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Role {
    /// It leads.
    Leader,
    /// It follows and votes.
    Follower,
    /// It follows and does not vote yet.
    Learner,
}

/// Whether a member is heard.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Contact {
    /// It is the one that answers.
    Here,
    /// It is heard.
    Heard,
    /// It has not been heard lately: frozen, cut off, or slow.
    Silent,
    /// Its process is known to be gone.
    Dead,
    /// Whoever answers does not know.
    Unknown,
}

/// Does what an operator asks.
pub trait Administrator: Send + Sync {
    /// Answers one request. May be dropped at any point: the work then goes on or is given up, as
    /// whoever implements this decides, and the cluster is whole in both cases.
    fn execute(&self, request: Request) -> Pin<Box<dyn Future<Output = Reply> + Send + '_>>;
}
