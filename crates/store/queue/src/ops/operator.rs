//! The changes that operators make to jobs and tubes, as the log stores them.

use beanpole_protocol::{TubeName, TubePattern};
use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::ids::JobId;
use super::transfer::TransferStep;

/// What an operator does with jobs or tubes. Jobs that are gone by then are left alone. Only `Release` changes a reserved one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[expect(missing_docs, reason = "the fields are what the variant names")]
pub enum OperatorAction {
    /// Deletes jobs.
    Delete { jobs: Vec<JobId> },
    /// Makes buried and delayed jobs ready.
    Kick { jobs: Vec<JobId> },
    /// Buries ready and delayed jobs.
    Bury { jobs: Vec<JobId> },
    /// Moves jobs to a tube, with priority, delay and TTR.
    Move { jobs: Vec<JobId>, to: TubeName },
    /// Puts copies of jobs into a tube.
    Copy { jobs: Vec<JobId>, to: TubeName },
    /// Puts a job. If it replaces one that is reserved or gone, nothing is put.
    Put {
        tube: TubeName,
        priority: u32,
        delay: u32,
        ttr: u32,
        body: Bytes,
        replaces: Option<JobId>,
    },
    /// Pauses tubes for some seconds, or ends their pauses with 0.
    Pause { tubes: Vec<TubeName>, seconds: u32 },
    /// Returns failed jobs to their original tubes, or to `unknown_to` if that is not known.
    Retry { jobs: Vec<JobId>, unknown_to: Option<TubeName> },
    /// Stages or publishes jobs from another server.
    Transfer(Box<TransferStep>),
    /// Takes reserved jobs from their workers, and makes them ready.
    Release { jobs: Vec<JobId> },
    /// Pauses the matching tubes that are created in the next seconds, or ends that with 0.
    PauseNew { pattern: TubePattern, seconds: u32 },
    /// Gives later jobs no id below this one.
    RaiseIds { next: JobId },
}

impl OperatorAction {
    /// Estimates the size of its bodies and job ids, bytes.
    pub fn bytes(&self) -> usize {
        match self {
            Self::Put { body, .. } => body.len(),
            Self::Transfer(step) => step.bytes(),
            _ => size_of_val(self.jobs()),
        }
    }

    /// The jobs that the action names.
    pub fn jobs(&self) -> &[JobId] {
        match self {
            Self::Delete { jobs }
            | Self::Kick { jobs }
            | Self::Bury { jobs }
            | Self::Release { jobs }
            | Self::Move { jobs, .. }
            | Self::Retry { jobs, .. }
            | Self::Copy { jobs, .. } => jobs,
            Self::Put { replaces, .. } => replaces.as_slice(),
            Self::Pause { .. }
            | Self::PauseNew { .. }
            | Self::RaiseIds { .. }
            | Self::Transfer(_) => &[],
        }
    }

    /// As [`Self::jobs`], for modification.
    pub fn jobs_mut(&mut self) -> &mut [JobId] {
        match self {
            Self::Delete { jobs }
            | Self::Kick { jobs }
            | Self::Bury { jobs }
            | Self::Release { jobs }
            | Self::Move { jobs, .. }
            | Self::Retry { jobs, .. }
            | Self::Copy { jobs, .. } => jobs,
            Self::Put { replaces, .. } => replaces.as_mut_slice(),
            Self::Pause { .. }
            | Self::PauseNew { .. }
            | Self::RaiseIds { .. }
            | Self::Transfer(_) => &mut [],
        }
    }
}
