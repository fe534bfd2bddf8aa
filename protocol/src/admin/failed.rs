//! Requests about failed jobs.
//!
//! A job counts as *failed* if a rule has buried or moved it, if it is buried for another reason, or if it waits in a
//! dead-letter tube. Reserved jobs and jobs in the trash do not count.

use serde::{Deserialize, Serialize};

/// The prefix of the tubes to which the console moves deleted jobs.
pub const TRASH_PREFIX: &str = "trash.";

/// Why a job counts as failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Deserialize, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum FailureReason {
    /// Its TTR expired at its last attempt.
    TtrExpired,
    /// Its worker disconnected during its last attempt.
    WorkerDisconnected,
    /// It waited for longer than `expire` allows.
    JobExpired,
    /// It is buried and has no failure record.
    Buried,
    /// It waits in a dead-letter tube and has no failure record.
    Unknown,
    /// It came back from the last delivery that `max_deliveries` allows.
    TooManyDeliveries,
}

impl FailureReason {
    /// All reasons.
    pub const ALL: [Self; 6] = [
        Self::TtrExpired,
        Self::WorkerDisconnected,
        Self::JobExpired,
        Self::Buried,
        Self::Unknown,
        Self::TooManyDeliveries,
    ];

    /// Its name in JSON, flags and addresses.
    pub const fn name(self) -> &'static str {
        match self {
            Self::TtrExpired => "ttr-expired",
            Self::WorkerDisconnected => "worker-disconnected",
            Self::JobExpired => "job-expired",
            Self::TooManyDeliveries => "too-many-deliveries",
            Self::Buried => "buried",
            Self::Unknown => "unknown",
        }
    }

    /// Its description for people.
    pub fn text(self) -> &'static str {
        match self {
            Self::TtrExpired => "TTR expired",
            Self::WorkerDisconnected => "worker disconnected",
            Self::JobExpired => "job expired",
            Self::TooManyDeliveries => "too many deliveries",
            Self::Buried => "buried",
            Self::Unknown => "unknown",
        }
    }
}

/// Selects failed jobs. All conditions must hold, and an empty pattern matches every job.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
#[serde(default)]
pub struct FailedSelection {
    /// A pattern for the original tube or the current one.
    pub tubes: String,
    /// A pattern for the original tube alone.
    pub origin: String,
    /// The reason.
    pub reason: Option<FailureReason>,
}

/// What is known about the failure of a job. Without a failure record, only the first two fields are set.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize, Serialize)]
pub struct FailureStatus {
    /// The tube to which a retry returns the job, if it is known.
    pub origin: Option<String>,
    /// Why the job counts as failed.
    pub reason: FailureReason,
    /// The time since the failure.
    pub seconds_ago: Option<u64>,
    /// How often the job had been reserved.
    pub attempts: Option<u32>,
    /// The token name of the last worker.
    pub worker_name: Option<String>,
    /// The address of the last worker, or of its agent.
    pub worker_address: Option<String>,
}

impl FailureStatus {
    /// The last worker for people, such as `app-1 at 10.0.0.7:41830`.
    pub fn worker(&self) -> Option<String> {
        match (&self.worker_name, &self.worker_address) {
            (Some(name), Some(address)) => Some(format!("{name} at {address}")),
            (name, address) => name.as_ref().or(address.as_ref()).cloned(),
        }
    }
}

/// The numbers of failed jobs. They are maintained as jobs change, so no job is read for them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
pub struct FailedSummary {
    /// The largest groups first, at most [`PAGE_MAX`](super::PAGE_MAX).
    pub groups: Vec<FailedGroup>,
    /// The number of further groups.
    pub left_out: u64,
    /// The jobs of all groups.
    pub jobs: u64,
    /// Those of them whose original tube is unknown.
    pub unknown: u64,
}

/// Failed jobs with the same origin, reason and current tube.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Deserialize, Serialize)]
pub struct FailedGroup {
    /// The original tube. `None` if the reason is unknown, or if there are too many origins to count separately.
    pub origin: Option<String>,
    /// Why the jobs count as failed.
    pub reason: FailureReason,
    /// The tube that they are in.
    pub tube: String,
    /// Their number.
    pub jobs: u64,
}

impl FailedGroup {
    /// The origin for people. The replacements cannot be names of tubes.
    pub fn origin_text(&self) -> &str {
        match (&self.origin, self.reason) {
            (Some(origin), _) => origin,
            (None, FailureReason::Unknown) => "unknown origin",
            (None, _) => "other tubes",
        }
    }
}
