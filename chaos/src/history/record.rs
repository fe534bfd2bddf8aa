//! The lines of a history.
//!
//! Each body contains a key that no other put of the run has. So the checks notice a job that was put twice or
//! never, and recognise the job of a put that got no reply.

use std::collections::BTreeMap;
use std::ops::Range;

use serde::{Deserialize, Serialize};

use super::operations::{Audit, Backup, Failover};
use beanpole_testbed::MemberSample;
use beanpole_testbed::clock::Moment;

/// Everything that was recorded in a run, sorted by time.
#[derive(Clone, Debug, Default)]
pub struct History {
    /// Facts about the run.
    pub head: Head,
    /// Commands of all clients, by the moment they were sent.
    pub records: Vec<Record>,
    /// Faults, by the moment at which their installation began.
    pub faults: Vec<Fault>,
    /// The parts of the run, by time.
    pub phases: Vec<Phase>,
    /// The state of members, by time.
    pub samples: Vec<MemberSample>,
    /// Comparisons that were made during the run.
    pub audits: Vec<Audit>,
    /// The contents of backups.
    pub backups: Vec<Backup>,
    /// The failovers to measure.
    pub failovers: Vec<Failover>,
}

/// Facts about a run, for those who repeat or judge it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Head {
    /// The version of the format: 2.
    pub format: u32,
    /// The seed of all random choices.
    pub seed: u64,
    /// The command that repeats the run.
    pub command: String,
    /// The `version` of the members.
    pub server: String,
    /// How many members there were at the beginning.
    pub members: u32,
    /// Whether clients are connected to agents. These share the index after those of the members.
    pub has_agent: bool,
    /// Whether agents may have the default `--fail-after`. Otherwise they wait for a member.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub fails_fast: bool,
    /// Whether clients send puts with keys.
    pub has_keys: bool,
    /// Whether an operator runs bulk commands and backups. The operator's jobs are not in the records.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_operator: bool,
    /// Whether clients have tokens with narrow permissions.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_tokens: bool,
    /// The memory budget of each member, bytes. `None` without a limit.
    pub memory_budget: Option<u64>,
    /// The limit of each member's control group, bytes. `None` if there is none.
    pub memory_limit: Option<u64>,
}

impl Head {
    /// The index of the agent, if there is one.
    pub fn agent(&self) -> Option<u32> {
        self.has_agent.then_some(self.members)
    }

    /// The indexes of those that clients connect to: all members, or the agent.
    pub fn places(&self) -> Range<u32> {
        self.agent().map_or(0..self.members, |agent| agent..agent + 1)
    }
}

/// A line of a history.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Line {
    /// Facts about the run. This is the first line.
    Head(Head),
    /// A command.
    Record(Record),
    /// A fault, written when it is over.
    Fault(Fault),
    /// A part of the run begins.
    Phase(Phase),
    /// The state of a member.
    Sample(MemberSample),
    /// A comparison with a known result.
    Audit(Audit),
    /// The contents of a backup.
    Backup(Backup),
    /// The leader was stopped.
    Failover(Failover),
}

/// A command on a connection, and its outcome.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Record {
    /// The number of the client, which no other client of the run has.
    pub client: u32,
    /// The number of the client's connection, from 1.
    pub connection: u32,
    /// The index of the member, from 0, or of the agent.
    pub member: u32,
    /// A moment before the first byte was sent.
    pub invoked: Moment,
    /// A moment after the last byte of the reply was read, or when the client gave up.
    pub returned: Moment,
    /// The command.
    pub command: Command,
    /// Its outcome, as far as it is known.
    pub outcome: Outcome,
}

/// A command, or the beginning or end of a connection.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum Command {
    /// A connection was opened.
    Connect,
    /// The client closed its connection, after it had read all replies. Its reserved jobs may go to others from
    /// `invoked` on.
    Close,
    /// The connection ended, but the client did not close it. `returned` is when the client noticed that.
    /// `invoked` is when it read the last reply: until then the connection surely existed.
    Broken,
    /// Puts go to this tube from now on.
    Use {
        /// The tube.
        tube: String,
    },
    /// Reserves take from this tube too.
    Watch {
        /// The tube.
        tube: String,
    },
    /// Reserves do not take from this tube any more.
    Ignore {
        /// The tube.
        tube: String,
    },
    /// The next put of this connection has a key.
    Key {
        /// The key.
        key: String,
    },
    /// A job is put.
    Put {
        /// The tube in use.
        tube: String,
        /// Its priority.
        priority: u32,
        /// Its delay, in seconds.
        delay: u32,
        /// Its time to run, in seconds; the server takes 1 for 0.
        ttr: u32,
        /// Its body.
        body: Body,
        /// The key of the put. Others with this key are the same put, sent again.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        under: Option<String>,
    },
    /// A job is reserved.
    Reserve {
        /// The tubes watched.
        tubes: Vec<String>,
        /// How long to wait, seconds. `None`: for ever.
        timeout: Option<u32>,
    },
    /// The job with this id is reserved.
    ReserveJob {
        /// Its id.
        id: u64,
    },
    /// A job is deleted.
    Delete {
        /// Its id.
        id: u64,
    },
    /// A reserved job is put back.
    Release {
        /// Its id.
        id: u64,
        /// Its new priority.
        priority: u32,
        /// Its delay, in seconds.
        delay: u32,
    },
    /// A reserved job is buried.
    Bury {
        /// Its id.
        id: u64,
        /// Its new priority.
        priority: u32,
    },
    /// The time to run of a reserved job begins again.
    Touch {
        /// Its id.
        id: u64,
    },
    /// Buried jobs become ready, or delayed ones if there are no buried ones.
    Kick {
        /// The tube in use.
        tube: String,
        /// The most jobs.
        bound: u64,
    },
    /// The buried or delayed job with this id becomes ready.
    KickJob {
        /// Its id.
        id: u64,
    },
    /// A job is looked at.
    Peek {
        /// Its id.
        id: u64,
    },
    /// The job that would be reserved next is looked at.
    PeekReady {
        /// The tube in use.
        tube: String,
    },
    /// The delayed job that is due next is looked at.
    PeekDelayed {
        /// The tube in use.
        tube: String,
    },
    /// The job that was buried first is looked at.
    PeekBuried {
        /// The tube in use.
        tube: String,
    },
    /// Reserves from a tube stop for a while.
    PauseTube {
        /// The tube.
        tube: String,
        /// How long, seconds.
        seconds: u32,
    },
    /// Figures of a job.
    StatsJob {
        /// Its id.
        id: u64,
    },
    /// Figures of a tube.
    StatsTube {
        /// The tube.
        tube: String,
    },
    /// Figures of the server.
    Stats,
    /// All tubes.
    ListTubes,
}

/// What is known about the effect of a command.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum Outcome {
    /// It was answered. The reply says whether it had an effect.
    Replied(Reply),
    /// It surely had no effect: none of its bytes left, or the connection was refused.
    NoEffect {
        /// Why.
        why: String,
    },
    /// It may have had its effect, or may still have it later.
    Unknown {
        /// Why.
        why: String,
    },
}

/// The reply of a member. Each has the name that it has in the protocol.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum Reply {
    /// For [`Command::Connect`], [`Command::Close`] and [`Command::Broken`].
    Done,
    /// `INSERTED`.
    Inserted {
        /// The job's id.
        id: u64,
    },
    /// `BURIED`, with an id when a put is answered so.
    Buried {
        /// The job's id.
        id: Option<u64>,
    },
    /// `RESERVED`.
    Reserved {
        /// The job's id.
        id: u64,
        /// Its body.
        body: Body,
    },
    /// `FOUND`.
    Found {
        /// The job's id.
        id: u64,
        /// Its body.
        body: Body,
    },
    /// `DELETED`.
    Deleted,
    /// `RELEASED`.
    Released,
    /// `TOUCHED`.
    Touched,
    /// `KICKED`, with a count for [`Command::Kick`].
    Kicked {
        /// How many.
        count: Option<u64>,
    },
    /// `PAUSED`.
    Paused,
    /// `USING`.
    Using,
    /// `WATCHING`.
    Watching,
    /// `OK` with statistics: those that are numbers, or the state of a job.
    Stats {
        /// Names and values as they were sent.
        values: BTreeMap<String, String>,
    },
    /// `OK` with a list.
    Names {
        /// The names, in the order of the reply.
        names: Vec<String>,
    },
    /// `TIMED_OUT`.
    TimedOut,
    /// `DEADLINE_SOON`.
    DeadlineSoon,
    /// `NOT_FOUND`.
    NotFound,
    /// `NOT_IGNORED`.
    NotIgnored,
    /// `OUT_OF_MEMORY`.
    OutOfMemory,
    /// `KEYED`.
    Keyed,
    /// `KEY_IN_USE`.
    KeyInUse,
    /// `DRAINING`.
    Draining,
    /// `JOB_TOO_BIG`.
    JobTooBig,
    /// `INTERNAL_ERROR`: the effect of the command is unknown.
    InternalError,
    /// Anything that the protocol does not have.
    Illegal {
        /// Its first bytes, as text.
        text: String,
    },
}

/// The body of a job.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Body {
    /// The key in the body, which no other put of the run has. 0 if this is no body of this run.
    pub key: u64,
    /// Its length.
    pub bytes: u32,
    /// All bytes are as the key and the length require.
    pub is_intact: bool,
}

/// The name of a part of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum PhaseName {
    /// Clients work, and there was no fault yet.
    Warm,
    /// Clients work, and faults begin and end.
    Faults,
    /// Clients work, and all faults are healed.
    Healed,
    /// Clients have closed their connections. Jobs change only because time passes.
    Quiet,
    /// One client takes out all jobs.
    Drain,
    /// All jobs are taken out.
    Over,
}

/// The beginning of a part of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Phase {
    /// Which.
    pub name: PhaseName,
    /// When.
    pub at: Moment,
}

/// A fault.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Fault {
    /// Its name in the list of faults.
    pub name: String,
    /// Its target, as text.
    pub target: String,
    /// The indexes of the members that are hurt.
    pub members: Vec<u32>,
    /// When its installation began.
    pub began: Moment,
    /// When it was undone, and members that had ended were started.
    pub healed: Option<Moment>,
    /// Whether it was installed.
    pub state: FaultState,
    /// What was done, as text, or why it was not.
    pub note: String,
}

/// Whether a fault was installed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum FaultState {
    /// It was in effect.
    Installed,
    /// This machine cannot have it.
    Skipped,
    /// It may have been in effect or not.
    Indeterminate,
}
