//! The lines of a history that come from the operator and from scripted clients.

use serde::{Deserialize, Serialize};

use beanpole_testbed::clock::Moment;

/// A comparison with a result that was known in advance.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Audit {
    /// The promise that it tests.
    pub topic: Topic,
    /// What was checked.
    pub what: String,
    /// What was wrong, if anything.
    pub problem: Option<String>,
}

/// The subject of an [`Audit`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Topic {
    /// The results of bulk commands and tube rules.
    Tubes,
    /// Restored backups.
    Backups,
    /// Commands that a client must not be able to use.
    Permissions,
    /// Certificate renewals, and rolled-back or cloned members.
    Safeguards,
}

/// The workload's jobs in a backup, as read from a server that was restored from it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Backup {
    /// When the backup command was started.
    pub began: Moment,
    /// When it had exited.
    pub ended: Moment,
    /// The id of each job, and the key in its body: 0 if the body is damaged.
    pub jobs: Vec<(u64, u64)>,
}

/// The leader was stopped in order to measure the failover.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Failover {
    /// The situation and the signal.
    pub what: String,
    /// A moment before the signal was sent.
    pub began: Moment,
    /// A moment at which the leader had stopped.
    pub stopped: Moment,
    /// The longest acceptable time without an acknowledged write, milliseconds.
    pub limit_ms: u64,
}

impl Audit {
    /// An audit that has failed if there is a `problem`.
    pub fn new(topic: Topic, what: impl Into<String>, problem: Option<String>) -> Self {
        Self { topic, what: what.into(), problem }
    }
}
