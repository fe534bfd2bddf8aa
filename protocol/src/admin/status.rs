//! What a member reports about the cluster, its memory, its limits and its history.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::problems::Problem;
use super::setup::Setup;
use super::staging::TransferStatus;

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
    /// When the level rises. Until then, each member can be downgraded.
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
    /// The transfers of `move` and `import` that have staged jobs. `jobs` does not count those.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub transfers: Vec<TransferStatus>,
    /// How the answering member was set up.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub setup: Option<Setup>,
    /// The advice about that setup. Unlike a problem, it does not mean that anything has failed.
    #[serde(default)]
    pub advisories: Vec<Problem>,
    /// The problems that the member knows of, without testing its links. `None` while it waits.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub problems: Option<Vec<Problem>>,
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
/// The phase of a member whose disk has synced nothing for seconds.
pub const PHASE_STUCK: &str = "stuck";
/// The phase of a process that is shutting down.
pub const PHASE_ENDING: &str = "ending";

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
