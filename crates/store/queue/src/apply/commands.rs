//! The commands of producers and workers on single jobs. Each returns the outcome for its own
//! session, and adds outcomes for other sessions to [`Work`].

use std::time::Duration;

use beanpole_planted::{self as planted, Bug};
use beanpole_protocol::Reply;
use bytes::Bytes;

use super::deadline::SAFETY_MARGIN;
use super::early::SessionTubes;
use crate::ids::{JobId, LogicalTime, SessionId, TubeId};
use crate::log::Wait;
use crate::ops::work_scope::WorkScope;
use crate::state::outcome::Outcome;
use crate::state::work::Work;
use crate::state::{Body, Deleter, Job, JobState, JobTime, Queue, ReadySince, Tallies, tally};

/// The arguments of a put.
pub(crate) struct NewJob<'a> {
    pub(crate) priority: u32,
    pub(crate) delay: u32,
    pub(crate) ttr: u32,
    pub(crate) body: &'a Bytes,
}

impl Queue {
    pub(super) fn put(&mut self, id: SessionId, new: &NewJob<'_>, work: &mut Work) -> Reply {
        self.put_job(id, new, work).map_or(Reply::OutOfMemory, |job| Reply::Inserted(job.0))
    }

    /// Creates a job in the session's used tube, unless `coalesce` finds one. Returns `None` if the
    /// tube has reached its `max_jobs`.
    pub(super) fn put_job(
        &mut self,
        id: SessionId,
        new: &NewJob<'_>,
        work: &mut Work,
    ) -> Option<JobId> {
        self.mark_producer(id);
        let tube = self.session(id).persisted.used;
        if let Some(job) = self.coalesce(tube, new.delay, Some(id)) {
            return Some(job);
        }
        (!self.tube(tube).has_max_jobs()).then(|| self.put_into(tube, new, work))
    }

    /// Creates a job, and delivers it directly if the tube has a waiter.
    pub(super) fn put_into(&mut self, tube: TubeId, new: &NewJob<'_>, work: &mut Work) -> JobId {
        let job = self.new_job(tube);
        // With a TTR of 0, a reservation would expire immediately.
        let ttr = new.ttr.max(1);
        let is_handed_out = new.delay == 0 && self.has_room();
        let waiter = if is_handed_out { self.next_waiter(tube) } else { None };
        let mut tallies = Tallies::default();
        let state = match waiter {
            Some(by) => {
                self.end_wait(by);
                tallies.reserves = 1;
                work.outcomes
                    .push((by, Outcome::Reserved { job, body: Body::Here(new.body.clone()) }));
                if planted::is(Bug::TwoHolders)
                    && let Some(second) = self.next_waiter(tube)
                {
                    self.end_wait(second);
                    let body = Body::Here(new.body.clone());
                    work.outcomes.push((second, Outcome::Reserved { job, body }));
                }
                self.note_time(tube, JobTime::Waited(Duration::ZERO));
                self.new_reservation(by, ttr)
            }
            None if new.delay == 0 => {
                JobState::Ready { since: Some(ReadySince::Observed(self.clock)) }
            }
            None => JobState::Delayed { until: self.end_of_delay(new.delay) },
        };
        let body = Body::Here(new.body.clone());
        let (priority, delay, created) = (new.priority, new.delay, self.clock);
        let failure = None;
        self.insert_job(
            job,
            Job { tube, priority, delay, ttr, created, state, tallies, body, failure },
        );
        job
    }

    /// Allocates a job id, and counts the job in the totals of the queue and the tube.
    pub(super) fn new_job(&mut self, tube: TubeId) -> JobId {
        while planted::is(Bug::IdsReused) && self.find_job(JobId(self.next.job)).is_some() {
            self.next.job += 1;
        }
        let job = JobId(self.next.job);
        self.next.job += 1;
        self.totals.jobs += 1;
        self.tube_mut(tube).persisted.total_jobs += 1;
        job
    }

    pub(super) fn reserve(
        &mut self,
        id: SessionId,
        wait: Wait,
        half_closed: bool,
        scope: Option<&WorkScope>,
    ) -> Outcome {
        self.mark_worker(id);
        let has_room = self.has_room();
        let watched = self.session(id).persisted.watched.iter();
        let permitted = || scope.cloned().or_else(|| self.scope_of(id));
        if has_room && let Some(job) = self.best_ready_in(watched, permitted) {
            return self.deliver(job, id);
        }
        let soon = self.deadline_is_soon(id, self.clock);
        // A continuation is still taking its overdue jobs, and the jobs of a waiter must not change.
        let is_abandoning = self.first_overdue(id, self.clock).is_some();
        if is_abandoning || soon && !(has_room && self.has_ready(id)) {
            return Reply::DeadlineSoon.into();
        }
        if half_closed {
            return Reply::TimedOut.into();
        }
        // If a paused tube has a ready job, beanstalkd starts to wait and sends `DEADLINE_SOON` at
        // its next tick. The warning therefore beats a timeout of 0, and longer waits get it from a
        // timer.
        match wait {
            Wait::Seconds(0) if soon => Reply::DeadlineSoon.into(),
            Wait::Seconds(0) => Reply::TimedOut.into(),
            Wait::Seconds(seconds) => self.wait(id, Some(self.after_seconds(seconds)), scope),
            Wait::Forever => self.wait(id, None, scope),
        }
    }

    pub(super) fn reserve_job(&mut self, id: SessionId, job: JobId) -> Outcome {
        let found = self.find_job(job).map(|job| (job.tube, job.state));
        let Some((tube, state)) = found else { return Reply::NotFound.into() };
        if matches!(state, JobState::Reserved { .. }) {
            return Reply::NotFound.into();
        }
        let is_mover = self.is_mover(id);
        if self.refuses_reservation(tube, is_mover) || !self.has_room_for_reserved() {
            return Reply::OutOfMemory.into();
        }
        self.mark_worker(id);
        if !is_mover {
            return self.deliver(job, id);
        }
        let outcome = self.reserve_for(job, id);
        self.forget_attempt(job);
        outcome
    }

    /// `delete`: any session may delete an unreserved job, but only the holder a reserved one.
    pub(super) fn delete(&mut self, id: SessionId, job: JobId, work: &mut Work) -> Reply {
        let Some(found) = self.find_job(job) else {
            return Reply::NotFound;
        };
        let (tube, state, held) = (found.tube, found.state, found.held(self.clock));
        if matches!(state, JobState::Reserved { by, .. } if by != id) {
            return Reply::NotFound;
        }
        let lapse = if held.is_none() { self.lapses.take(job, id) } else { None };
        if let Some(held) = held.or(lapse.map(|it| self.clock.since(it.reserved_at))) {
            self.note_time(tube, JobTime::Held(held));
        }
        self.load(job);
        self.tube_mut(tube).persisted.deletes += 1;
        self.remove_job(job, lapse.map_or(Deleter::Client(id), |it| Deleter::LateWorker(id, it)));
        self.serve_after(tube, state, work);
        Reply::Deleted
    }

    pub(super) fn release(
        &mut self,
        session: SessionId,
        id: JobId,
        (priority, delay): (u32, u32),
        work: &mut Work,
    ) -> Reply {
        if !self.holds(session, id) {
            return Reply::NotFound;
        }
        let job = self.job_mut(id);
        job.priority = priority;
        job.delay = delay;
        tally(&mut job.tallies.releases);
        match delay {
            _ if self.give_up_at_last_delivery(id, work) => {}
            0 => self.make_ready(id, work),
            _ => self.delay(id, delay, Duration::ZERO, work),
        }
        Reply::Released
    }

    /// Releases a reserved job with a delay in seconds.
    pub(super) fn delay(&mut self, id: JobId, delay: u32, jitter: Duration, work: &mut Work) {
        let until = self.end_of_delay(delay).after(jitter);
        let job = self.move_job(id, JobState::Delayed { until });
        job.delay = delay;
        let tube = job.tube;
        self.serve_next(tube, work);
    }

    pub(super) fn bury(
        &mut self,
        session: SessionId,
        id: JobId,
        priority: u32,
        work: &mut Work,
    ) -> Reply {
        if !self.holds(session, id) {
            return Reply::NotFound;
        }
        if planted::is(Bug::BuryReleases) {
            self.make_ready(id, work);
            return Reply::Buried;
        }
        if planted::is(Bug::Diverges) {
            self.next.bury += (std::ptr::from_ref(self).addr() >> 4) as u64 % 65_521;
        }
        let job = self.bury_by_request(id);
        job.priority = priority;
        let tube = job.tube;
        self.serve_next(tube, work);
        Reply::Buried
    }

    pub(super) fn touch(&mut self, session: SessionId, id: JobId) -> Reply {
        if !self.holds(session, id) {
            return Reply::NotFound;
        }
        let job = self.job(id);
        let held = job.held(self.clock).unwrap_or_default();
        let held_millis = u32::try_from(held.as_millis()).unwrap_or(u32::MAX);
        let deadline = self.end_of_reservation(job.ttr);
        if let JobState::Reserved { by, sequence, .. } = job.state
            && !planted::is(Bug::TouchIgnored)
        {
            let renewed =
                JobState::Reserved { by, deadline, held_millis, sequence, is_overdue: false };
            self.move_job(id, renewed);
        }
        Reply::Touched
    }

    /// The deadline of a reservation that starts now.
    pub(super) fn end_of_reservation(&self, ttr: u32) -> LogicalTime {
        let time = Duration::from_secs(u64::from(ttr));
        self.clock.after(if planted::is(Bug::TtrHalved) { time / 2 } else { time })
    }

    /// The end of a delay that starts now.
    fn end_of_delay(&self, delay: u32) -> LogicalTime {
        let time = Duration::from_secs(u64::from(delay));
        self.clock.after(if planted::is(Bug::DelayHalved) { time / 2 } else { time })
    }

    pub(super) fn holds(&self, session: SessionId, id: JobId) -> bool {
        let job = self.jobs.get(&id);
        job.is_some_and(|job| matches!(job.state, JobState::Reserved { by, .. } if by == session))
    }

    /// Answers `reserve-with-timeout 0` at the time `now` as a read, if it would change nothing:
    /// the session would get no job, has no overdue one, and is a worker already.
    /// Returns `None` if it needs an op.
    ///
    /// `tubes` overrides the session's tubes, to include early ops that are not applied yet.
    pub fn poll(
        &self,
        session: SessionId,
        tubes: Option<&SessionTubes>,
        now: LogicalTime,
    ) -> Option<Reply> {
        let id = self.session_of(session);
        let is_worker = self.sessions.get(&id)?.persisted.worker;
        let is_due = self.next_deadline().is_some_and(|at| at <= now);
        // Only the op has the client's scope, so any job of a pool counts.
        let has_job = match tubes {
            None => {
                self.best_ready_in(self.session(id).persisted.watched.iter(), || None).is_some()
            }
            Some(tubes) => {
                let watched = tubes.watched.iter().filter_map(|name| self.tube_ids.get(name));
                self.best_ready_in(watched, || None).is_some()
            }
        };
        if !is_worker || is_due || self.holds_overdue(session) || self.has_room() && has_job {
            return None;
        }
        Some(if self.deadline_is_soon(id, now) { Reply::DeadlineSoon } else { Reply::TimedOut })
    }

    /// True if one of the session's reservations expires within [`SAFETY_MARGIN`] of `now`.
    fn deadline_is_soon(&self, id: SessionId, now: LogicalTime) -> bool {
        let first = self.session(id).reserved.first();
        first.is_some_and(|(deadline, _)| now.after(SAFETY_MARGIN) >= *deadline)
    }

    /// True if a watched tube has a ready job, even if the tube is paused.
    fn has_ready(&self, id: SessionId) -> bool {
        self.session(id).persisted.watched.iter().any(|tube| self.first_ready(*tube).is_some())
    }
}
