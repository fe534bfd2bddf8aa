//! The rule `overrun`: a job whose TTR has ended stays with its worker, and is then *overdue*.
//!
//! An overdue job keeps the deadline of its TTR, so it comes before the other jobs of its session. That session is never
//! blocked in `reserve`: `DEADLINE_SOON` ends a wait before a TTR does, and a later reserve *abandons* the overdue jobs.

use std::time::Duration;

use beanpole_planted::{self as planted, Bug};

use crate::Part;
use crate::ids::{JobId, LogicalTime, MemberId, SessionId, TubeId};
use crate::state::work::Work;
use crate::state::{Continuation, FailureCause, JobState, Period, Presence, Queue};

/// The most jobs in one [`Part::EndOverruns`].
const ENDED_OVERRUNS_MAX: usize = 256;

impl Queue {
    /// The number of jobs that the rule `overrun` keeps reserved beyond their TTR.
    pub fn overdue_jobs(&self) -> u64 {
        self.job_counts.overdue
    }

    /// Whether the session of a connection has such a job.
    pub fn holds_overdue(&self, connection: SessionId) -> bool {
        self.overdue_jobs() > 0
            && self.first_overdue(self.session_of(connection), self.clock).is_some()
    }

    /// The record that frees the overdue jobs of a silent member's workers, if there are any. It visits all sessions.
    pub fn end_of_overruns_at(&self, member: MemberId) -> Option<Part> {
        if self.overdue_jobs() == 0 {
            return None;
        }
        let sessions = self.sessions.iter().filter(|(id, session)| {
            !session.reserved.is_empty() && self.silent_member_of(**id) == Some(member)
        });
        let overdue = sessions.flat_map(|(_, session)| {
            session
                .reserved
                .iter()
                .map(|(_, job)| *job)
                .take_while(|job| self.job(*job).is_overdue())
        });
        let jobs: Vec<JobId> = overdue.take(ENDED_OVERRUNS_MAX).collect();
        (!jobs.is_empty()).then_some(Part::EndOverruns { jobs })
    }

    /// Applies [`Part::EndOverruns`]. The leader proposes again what exceeds the quota.
    pub(super) fn end_overruns(&mut self, jobs: &[JobId], work: &mut Work) {
        for &id in jobs {
            if let Some(JobState::Reserved { by, is_overdue: true, .. }) =
                self.jobs.get(&id).map(|job| job.state)
                && self.silent_member_of(by).is_some()
                && !work.is_used_up()
            {
                work.spend(1);
                self.time_out(id, self.clock, work);
            }
        }
    }

    fn silent_member_of(&self, session: SessionId) -> Option<MemberId> {
        let member = self.address(session)?.member;
        self.member(member).is_some_and(|status| !status.is_heard).then_some(member)
    }

    /// Makes a job overdue at the end of its TTR. Returns false if it must time out instead.
    pub(super) fn begin_overrun(&mut self, id: JobId) -> bool {
        let job = self.job(id);
        let JobState::Reserved { by, deadline, held_millis, sequence, .. } = job.state else {
            unreachable!("only a reserved job has a TTR that ends")
        };
        let has_overrun = self.tube(job.tube).overrun().is_some();
        let period = if has_overrun { Period::Overrun } else { Period::Over };
        let is_overdue = self.presence(by).keeps_job(period);
        if is_overdue {
            self.move_job(
                id,
                JobState::Reserved { by, deadline, held_millis, sequence, is_overdue },
            );
        }
        is_overdue
    }

    /// What is known of a worker when a TTR ends. Silence shows later: at the end of a lease, or in [`Part::EndOverruns`].
    /// Until then, a leased session without a connection may be failing over.
    fn presence(&self, id: SessionId) -> Presence {
        let can_resume = id.is_leased() && !planted::is(Bug::OverrunLostInFailover);
        let is_connected = can_resume || self.address(id).is_some();
        let is_working = is_connected && !self.session(id).persisted.closing && !self.is_mover(id);
        if is_working { Presence::Alive } else { Presence::Gone }
    }

    /// Takes the tube's first overdue job from its worker, because it has reached its limit.
    pub(super) fn fire_overrun(&mut self, tube: TubeId, limit: LogicalTime, work: &mut Work) {
        work.spend(1);
        let first = self.tube(tube).overdue.as_ref().and_then(|overdue| overdue.jobs.first());
        let (_, job) = *first.expect("the timer is that of an overdue job");
        if self.overrun_cut.is_some_and(|cut| limit <= cut) {
            self.note_lapse(job);
            self.take_back(job, work);
        } else {
            self.time_out(job, limit, work);
        }
    }

    /// Excuses the jobs that a tube's new rules have put beyond their limit. `before` is its previous `overrun`.
    pub(super) fn note_overrun_cut(&mut self, id: TubeId, before: Option<Duration>) {
        let tube = self.tube(id);
        let limit = tube.overdue.as_ref().and_then(|overdue| overdue.timer);
        if limit.is_some_and(|limit| limit <= self.clock) && tube.overrun() < before {
            self.overrun_cut = Some(self.clock);
        }
    }

    /// Times out the overdue jobs of a session that asks for another job. Some frameworks retry a job by ignoring it.
    pub(super) fn abandon_overdue(&mut self, session: SessionId, work: &mut Work) {
        let asked_at = self.clock;
        let Some(first) = self.first_overdue(session, asked_at) else { return };
        // Like any op on a single job, this one needs no quota.
        self.abandon(first, work);
        if !self.continue_abandoning(session, asked_at, work) {
            self.add_continuation(Continuation::Abandon { session, asked_at });
        }
        // The session must not overtake those who are waiting already.
        self.serve_shaped_after_op(work);
    }

    /// Times out jobs until the quota is used up. Returns true when none is left that was overdue at `asked_at`.
    pub(super) fn continue_abandoning(
        &mut self,
        session: SessionId,
        asked_at: LogicalTime,
        work: &mut Work,
    ) -> bool {
        while let Some(job) = self.first_overdue(session, asked_at) {
            if work.is_used_up() {
                return false;
            }
            work.spend(1);
            self.abandon(job, work);
        }
        true
    }

    fn abandon(&mut self, job: JobId, work: &mut Work) {
        self.totals.job_timeouts += 1;
        self.note_lapse(job);
        self.fail(job, FailureCause::TtrExpired, work);
    }

    /// The session's first overdue job, if its TTR had ended at that time.
    pub(crate) fn first_overdue(&self, session: SessionId, at: LogicalTime) -> Option<JobId> {
        if self.overdue_jobs() == 0 {
            return None;
        }
        let (deadline, job) = *self.sessions.get(&session)?.reserved.first()?;
        (deadline <= at && self.job(job).is_overdue()).then_some(job)
    }
}
