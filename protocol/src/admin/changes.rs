//! Requests that change jobs and tubes. `beanpole tube` and the console send them.
//!
//! A change of many jobs goes step by step: `after` is `next` of the step before. Every cursor has the moment at which the
//! change was described, and jobs that have joined the selection since then are left alone.

use std::num::NonZeroU32;

use serde::{Deserialize, Serialize};

use super::tubes::{JobBody, JobSelection, JobState};

/// As `after`: the step changes nothing, and returns the cursor of the first step, with the present moment.
pub const CHANGE_START: &str = "start";

/// What is done with jobs. None of it reserves a job or counts as work.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum JobChange {
    /// They are deleted.
    Delete,
    /// Buried and delayed ones become ready.
    Kick,
    /// Ready and delayed ones are buried.
    Bury,
    /// They go to this tube, with priority, delay and TTR.
    MoveTo(String),
    /// So do copies of them.
    CopyTo(String),
    /// Failed ones become ready in their original tubes, with all counters reset.
    Retry {
        /// The tube for jobs whose origin is unknown. Without it they are skipped.
        unknown_to: Option<String>,
    },
    /// Reserved ones are taken from their workers, and become ready.
    Release,
}

impl JobChange {
    /// The states of the jobs that it changes.
    pub fn states(&self) -> &'static [JobState] {
        use JobState::{Buried, Delayed, Ready, Reserved};
        match self {
            Self::Release => &[Reserved],
            Self::Kick => &[Delayed, Buried],
            Self::Bury => &[Ready, Delayed],
            Self::Delete | Self::MoveTo(_) | Self::CopyTo(_) | Self::Retry { .. } => {
                &[Ready, Delayed, Buried]
            }
        }
    }

    /// The states that are meant if a selection of tubes names none. A kick must not start next month's jobs.
    pub fn default_states(&self) -> &'static [JobState] {
        if *self == Self::Kick { &[JobState::Buried] } else { self.states() }
    }
}

/// A step of a change of jobs.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize, Serialize)]
pub struct JobChangeRequest {
    /// The jobs.
    pub selection: JobSelection,
    /// What is done with them.
    pub change: JobChange,
    /// `next` of the step before. Without it, the change starts now.
    #[serde(default)]
    pub after: Option<String>,
    /// No step before has changed anything, although there is a cursor. The member logs only the first step.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_first: bool,
    /// The most jobs in this step, for callers that limit the rate.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub limit: Option<NonZeroU32>,
    /// The name for the records of deleted jobs. A member replaces it with that of a remote caller's token.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub operator: Option<String>,
}

impl JobChangeRequest {
    /// The first step of a change that starts now.
    pub fn new(selection: JobSelection, change: JobChange) -> Self {
        Self { selection, change, after: None, is_first: false, limit: None, operator: None }
    }

    /// The same step, for the jobs that were selected when [`CHANGE_START`] returned this cursor.
    #[must_use]
    pub fn as_of(self, cursor: String) -> Self {
        Self { after: Some(cursor), is_first: true, ..self }
    }

    /// Makes it the step that follows a reply with this `next`.
    pub fn advance(&mut self, next: String) {
        (self.after, self.is_first) = (Some(next), false);
    }
}

/// What a step of a change has done.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
pub struct JobsChanged {
    /// How many jobs have changed.
    pub jobs: u64,
    /// The step was repeated because the leader has failed, so more jobs may have changed.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_lower_bound: bool,
    /// How many were looked at.
    pub looked_at: u64,
    /// For the next step, if there may be more.
    pub next: Option<String>,
    /// What a step of a move has taken.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub moved: Option<MovedJobs>,
}

/// What it takes to move jobs back.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize, Serialize)]
pub struct MovedJobs {
    /// Their ids.
    pub ids: Vec<u64>,
    /// The cursor for a move of these or earlier ids, which skips the jobs that have been moved again since.
    pub as_of: String,
}

/// A job that an operator puts.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize, Serialize)]
pub struct PutRequest {
    /// The tube.
    pub tube: String,
    /// The priority.
    pub priority: u32,
    /// The delay, seconds.
    pub delay: u32,
    /// The time to run, seconds.
    pub ttr: u32,
    /// The body.
    pub body: JobBody,
    /// This job is deleted in the same step. If it is reserved or gone, nothing is put.
    #[serde(default)]
    pub replaces: Option<u64>,
}

/// A pause of tubes.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize, Serialize)]
pub struct PauseRequest {
    /// The pattern of the tubes.
    pub tubes: String,
    /// For how long, seconds; 0 ends a pause.
    pub seconds: u32,
}
