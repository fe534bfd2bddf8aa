//! What has happened in a lifecycle run. Times are those of `clock::since_boot`, which PHP can read too.

use std::collections::BTreeSet;
use std::ops::Range;
use std::time::Duration;

/// All that the checks need.
#[derive(Clone, Debug, Default)]
pub(super) struct History {
    /// The jobs that the cluster has acknowledged.
    pub(super) jobs: Vec<Job>,
    /// The names of the jobs that a worker has run.
    pub(super) done: BTreeSet<String>,
    /// Whether the workers have emptied the queue in the end. Otherwise, a job that is not done may still exist.
    pub(super) is_drained: bool,
    /// For each disaster, the time from the last write that its backup or survivor must have, until the loss.
    pub(super) gaps: Vec<Range<Duration>>,
    /// The id of the one job that kills its workers.
    pub(super) poison: Option<u64>,
    /// In order, each with the name of its step.
    pub(super) events: Vec<(String, Event)>,
}

/// A put that was acknowledged.
#[derive(Clone, Debug)]
pub(super) struct Job {
    pub(super) name: String,
    pub(super) sent: Duration,
    pub(super) acknowledged: Duration,
}

/// Something that was done or seen.
#[derive(Clone, Debug)]
pub(super) enum Event {
    /// The ids of all failed jobs.
    Failed(Vec<u64>),
    /// `token revoke` has ended the credential with this name.
    Revoked(String),
    /// `restore` has said that it brings back the credential with this name.
    Reported(String),
    /// A credential was used.
    Tried { name: String, has_worked: bool },
    /// A look at an application host, or at the monitor's.
    Seen(Sighting),
}

/// The state of a host that nobody should have to touch.
#[derive(Clone, Debug)]
pub(super) struct Sighting {
    pub(super) host: String,
    /// How many `beanpole` commands it has run since its set-up.
    pub(super) commands: u32,
    /// Why its agent or monitor does not do its work with the current members.
    pub(super) problem: Option<String>,
}
