//! Operator actions on jobs and tubes. They never reserve a job, or count as a worker's activity.

use std::sync::Arc;

use beanpole_protocol::admin::TRASH_PREFIX;
use beanpole_protocol::{Reply, TubeName};

use super::commands::NewJob;
use crate::ids::{JobId, TubeId};
use crate::level::Level;
use crate::log::OperatorAction;
use crate::ops::peer::Peer;
use crate::state::outcome::OperatorOutcome;
use crate::state::work::Work;
use crate::state::{Body, Deleter, Job, JobState, Queue, Tallies};

/// The tube limit is reached.
struct NoRoom;

impl Queue {
    pub(super) fn operate(
        &mut self,
        action: &OperatorAction,
        by: Option<&Arc<Peer>>,
        work: &mut Work,
    ) -> OperatorOutcome {
        let outcome = match action {
            OperatorAction::Delete { jobs } => self.for_each(jobs, work, |queue, id, _, _| {
                queue.load(id);
                queue.remove_job(id, Deleter::Operator(by.cloned()));
                true
            }),
            OperatorAction::Kick { jobs } => self.for_each(jobs, work, |queue, id, _, work| {
                queue.kick_job(id, work) == Reply::JobKicked
            }),
            OperatorAction::Bury { jobs } => {
                self.for_each(jobs, work, |queue, id, job, _| queue.bury_loose(id, &job))
            }
            OperatorAction::Move { jobs, to } => self.in_tube(to, |queue, to| {
                queue.for_each(jobs, work, |queue, id, job, work| {
                    queue.send((id, &job), to, by, work)
                })
            }),
            OperatorAction::Copy { jobs, to } => self.in_tube(to, |queue, to| {
                queue.for_each(jobs, work, |queue, _, job, work| {
                    queue.put_copy(job, to, work);
                    true
                })
            }),
            OperatorAction::Put { tube, priority, delay, ttr, body, replaces } => {
                let new = NewJob { priority: *priority, delay: *delay, ttr: *ttr, body };
                self.in_tube(tube, |queue, tube| queue.replace(*replaces, &new, tube, work))
            }
            OperatorAction::Retry { jobs, unknown_to } => {
                self.retry_each(jobs, unknown_to.as_ref(), work)
            }
            OperatorAction::Pause { tubes, seconds } => self.pause_tubes(tubes, *seconds, work),
            OperatorAction::Release { jobs } => {
                self.for_each_id(jobs, work, |queue, id, work| queue.take_from_worker(id, work))
            }
            OperatorAction::Transfer(step) => self.take_step(step, work),
            OperatorAction::PauseNew { pattern, seconds } => {
                let lacks_room = !self.pattern_pauses.set(pattern, *seconds, self.clock);
                OperatorOutcome { lacks_room, ..OperatorOutcome::default() }
            }
            OperatorAction::RaiseIds { next } => {
                self.next.job = self.next.job.max(next.0);
                OperatorOutcome::default()
            }
        };
        self.running_digest.add_operated(&outcome);
        outcome
    }

    /// Like [`Self::for_each_id`], for the jobs that exist and are not reserved.
    fn for_each(
        &mut self,
        jobs: &[JobId],
        work: &mut Work,
        mut change: impl FnMut(&mut Self, JobId, Job, &mut Work) -> bool,
    ) -> OperatorOutcome {
        self.for_each_id(jobs, work, |queue, id, work| {
            queue.loose(id).is_some_and(|job| change(queue, id, job, work))
        })
    }

    /// Calls `change` for each id, until the quota is used up. `change` returns false if it changes nothing.
    ///
    /// At least one job is examined, so that a caller who resubmits the remainder always makes
    /// progress.
    fn for_each_id(
        &mut self,
        jobs: &[JobId],
        work: &mut Work,
        mut change: impl FnMut(&mut Self, JobId, &mut Work) -> bool,
    ) -> OperatorOutcome {
        let mut outcome = OperatorOutcome::default();
        for id in jobs {
            if outcome.looked_at > 0 && work.is_used_up() {
                break;
            }
            work.spend(1);
            outcome.looked_at += 1;
            outcome.changed += u64::from(change(self, *id, work));
        }
        outcome
    }

    /// Makes a reserved job ready, without a failure. Returns false if it is not reserved.
    fn take_from_worker(&mut self, id: JobId, work: &mut Work) -> bool {
        let Some(JobState::Reserved { by, .. }) = self.jobs.get(&id).map(|job| job.state) else {
            return false;
        };
        self.interrupt_wait(by, work);
        self.note_lapse(id);
        self.make_ready(id, work);
        true
    }

    fn retry_each(
        &mut self,
        jobs: &[JobId],
        unknown_to: Option<&TubeName>,
        work: &mut Work,
    ) -> OperatorOutcome {
        let mut lacks_room = false;
        let outcome = self.for_each(jobs, work, |queue, id, job, work| {
            let retried = queue.retry((id, &job), unknown_to, work);
            lacks_room |= retried.is_err();
            retried.unwrap_or(false)
        });
        OperatorOutcome { lacks_room, ..outcome }
    }

    /// Makes an unreserved, failed job ready in its original tube, as if it were new. `unknown_to`
    /// is the tube for a job of unknown origin. Returns false if the job has not failed, or has no
    /// tube to go to.
    fn retry(
        &mut self,
        (id, job): (JobId, &Job),
        unknown_to: Option<&TubeName>,
        work: &mut Work,
    ) -> Result<bool, NoRoom> {
        let Some(name) = self.verdict(job).and_then(|(origin, _)| origin.or(unknown_to)).cloned()
        else {
            return Ok(false);
        };
        let to = self.tube_named(&name).ok_or(NoRoom)?;
        self.load(id);
        self.set_failure(id, None);
        if to != job.tube {
            self.change_tube(id, to);
        }
        // Laravel counts attempts by `reserves`, and would drop the job without running it.
        let now = self.clock;
        let job = self.job_mut(id);
        (job.tallies, job.delay, job.created) = (Tallies::default(), 0, now);
        self.make_ready(id, work);
        Ok(true)
    }

    /// A copy of a job, if it exists and is not reserved.
    fn loose(&self, id: JobId) -> Option<Job> {
        let job = self.find_job(id)?;
        (!matches!(job.state, JobState::Reserved { .. })).then(|| job.into_owned())
    }

    fn bury_loose(&mut self, id: JobId, job: &Job) -> bool {
        if matches!(job.state, JobState::Buried { .. }) {
            return false;
        }
        self.load(id);
        self.bury_by_request(id);
        true
    }

    pub(super) fn next_burial(&mut self) -> u64 {
        self.next.bury += 1;
        self.next.bury - 1
    }

    /// Moves a job to another tube, and delivers it if it is ready and that tube has a waiter.
    fn send(
        &mut self,
        (id, job): (JobId, &Job),
        to: TubeId,
        by: Option<&Arc<Peer>>,
        work: &mut Work,
    ) -> bool {
        if job.tube == to {
            return false;
        }
        // That is how the console deletes a job.
        let is_trash = |tube| self.tube(tube).persisted.name.as_str().starts_with(TRASH_PREFIX);
        if is_trash(to) && !is_trash(job.tube) {
            self.times.push_deleted(id, job.clone(), Deleter::Trash(by.cloned()));
        }
        self.change_tube(id, to);
        self.renew_deliveries(id);
        if matches!(job.state, JobState::Ready { .. }) {
            self.make_ready(id, work);
        }
        true
    }

    /// Creates a job with the priority, delay, TTR, body and state of another.
    fn put_copy(&mut self, job: Job, tube: TubeId, work: &mut Work) {
        let state = match job.state {
            JobState::Buried { .. } => JobState::Buried { sequence: self.next_burial() },
            other => other,
        };
        let (id, created, tallies) = (self.new_job(tube), self.clock, Tallies::default());
        // Every member must make the copy. Where the original is unreadable, so is the copy, until that is mended.
        let body = self.body_of(id, &job.body).map_or(job.body.clone(), Body::Here);
        if let Body::Cold(at) = body {
            self.cold.share(at);
        }
        self.insert_job(id, Job { tube, created, state, tallies, body, failure: None, ..job });
        if matches!(state, JobState::Ready { .. }) {
            self.make_ready(id, work);
        }
    }

    /// Puts a job, and deletes the one that it replaces.
    fn replace(
        &mut self,
        replaced: Option<JobId>,
        new: &NewJob<'_>,
        tube: TubeId,
        work: &mut Work,
    ) -> OperatorOutcome {
        if replaced.is_some_and(|id| self.loose(id).is_none()) {
            return OperatorOutcome { looked_at: 1, ..OperatorOutcome::default() };
        }
        // An edit deletes the old job, so it must create the new one.
        let coalesced =
            if replaced.is_none() { self.coalesce(tube, new.delay, None) } else { None };
        let job = coalesced.unwrap_or_else(|| self.put_into(tube, new, work));
        let inserted = Some(job);
        if let Some(id) = replaced {
            // An edited dead letter keeps its failure record, so that a retry knows its origin.
            self.load(id);
            let failure = self.set_failure(id, None);
            self.set_failure(job, failure);
            self.remove_job(id, Deleter::Edit(job));
        }
        OperatorOutcome { looked_at: 1, changed: 1, inserted, lacks_room: false }
    }

    /// Runs `change` on the named tube. The tube is created if necessary, and dropped afterwards if
    /// it is unused.
    fn in_tube(
        &mut self,
        name: &TubeName,
        change: impl FnOnce(&mut Self, TubeId) -> OperatorOutcome,
    ) -> OperatorOutcome {
        let Some(tube) = self.tube_named(name) else {
            return OperatorOutcome { lacks_room: true, ..OperatorOutcome::default() };
        };
        let outcome = change(self, tube);
        self.drop_if_unused(tube);
        outcome
    }

    fn pause_tubes(
        &mut self,
        names: &[TubeName],
        seconds: u32,
        work: &mut Work,
    ) -> OperatorOutcome {
        let mut outcome = OperatorOutcome::default();
        for name in names {
            outcome.looked_at += 1;
            // An empty tube is dropped while its workers restart, but must still be paused.
            let creates = seconds > 0 && self.level >= Level::OPERATOR_PAUSES;
            let tube =
                if creates { self.tube_named(name) } else { self.tube_ids.get(name).copied() };
            outcome.lacks_room |= creates && tube.is_none();
            let changed = tube.filter(|id| seconds > 0 || self.tube(*id).is_paused());
            if let Some(id) = changed {
                outcome.changed += 1;
                self.pause_for_operator(id, seconds, work);
            }
        }
        outcome
    }
}
