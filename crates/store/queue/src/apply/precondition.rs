//! Decides whether a bulk command may still change a job that it has selected.
//!
//! Clients keep working between the selection and its entry, so the selection is checked again. A job that the
//! command has changed can also match again, as when a worker buries a kicked job. To act at most once without
//! storing ids, a command skips every job that was moved, released or buried after the command started.

use std::time::Duration;

use crate::ops::precondition::{CommandStart, Precondition};

use crate::ids::{JobId, LogicalTime};
use crate::log::OperatorAction;
use crate::state::{Job, JobState, Queue, ReadySince};
use beanpole_planted::{self as planted, Bug};

/// No job has this id. It replaces a skipped one, so that an outcome still counts positions in the original list.
const NO_JOB: JobId = JobId(0);

impl Queue {
    /// The start of a bulk command that begins now.
    pub fn command_start(&self) -> CommandStart {
        CommandStart { time: self.clock, next_burial: self.next.bury }
    }

    /// The action, restricted to the jobs that meet the precondition at the time `now`.
    pub(crate) fn restrict(
        &self,
        action: &OperatorAction,
        precondition: &Precondition,
        now: LogicalTime,
    ) -> OperatorAction {
        let Precondition { tubes, states, age_min, start } = precondition;
        let is_met = |job: &Job| {
            states.contains(&job.state_name())
                && tubes.matches(self.tube_of(job).as_str())
                && now.since(job.created) >= Duration::from_secs(*age_min)
                && !self.may_have_come_back(job, action, *start)
        };
        let mut restricted = action.clone();
        for id in restricted.jobs_mut() {
            if !self.find_job(*id).is_some_and(|job| is_met(&job))
                && !planted::is(Bug::PreconditionIgnored)
            {
                *id = NO_JOB;
            }
        }
        restricted
    }

    /// True if the command may have acted on the job already.
    fn may_have_come_back(&self, job: &Job, action: &OperatorAction, start: CommandStart) -> bool {
        // An imported job can have times in the future.
        let is_later = |time: LogicalTime| start.time < time && time <= self.clock;
        let was_requeued = match job.state {
            // Only a release or a burial can change the priority, which is the place of a ready job.
            JobState::Ready { since: Some(ReadySince::Recorded(since)) } => {
                is_later(since) && (job.tallies.releases > 0 || job.tallies.buries > 0)
            }
            JobState::Ready { .. } | JobState::Reserved { .. } => false,
            JobState::Delayed { until } => {
                is_later(until.before(Duration::from_secs(u64::from(job.delay))))
            }
            JobState::Buried { sequence } => sequence >= start.next_burial,
        };
        match action {
            OperatorAction::Kick { .. }
            | OperatorAction::Bury { .. }
            | OperatorAction::Retry { .. }
            | OperatorAction::Copy { .. } => is_later(job.created) || was_requeued,
            // Another worker may have the job by now. A worker that has touched it is not stuck.
            OperatorAction::Release { .. } => job.touched().is_some_and(is_later),
            OperatorAction::Move { .. } => is_later(job.created),
            OperatorAction::Delete { .. }
            | OperatorAction::Put { .. }
            | OperatorAction::Transfer(_)
            | OperatorAction::PauseNew { .. }
            | OperatorAction::RaiseIds { .. }
            | OperatorAction::Pause { .. } => false,
        }
    }
}
