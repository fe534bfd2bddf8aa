//! Reservations that reach no worker.
//!
//! A job is reserved in the log before its reply is sent, and by then the worker may be gone. Only the process that
//! holds the worker's socket can tell, so it names such reservations in the op that ends the session. They are
//! *withdrawn*: the job is ready again, as if it had not been reserved. That matters even without tube rules,
//! because frameworks take `reserves` for the number of attempts.

use std::time::Duration;

use beanpole_planted::{self as planted, Bug};
use beanpole_protocol::{MOVER_TUBE, Reply};

use super::tube_rules::counts_disconnects;
use crate::ids::{JobId, SessionId, TubeId};
use crate::level::Level;
use crate::ops::unreceived::{UNRECEIVED_MAX, Unreceived};
use crate::state::outcome::KeptOutcome;
use crate::state::work::Work;
use crate::state::{JobState, Queue, Session};

/// How long a job with an unreadable body keeps out of the way of others, while its member asks for the body.
const UNREADABLE_DELAY_SECONDS: u32 = 5;

impl Queue {
    /// Reservations are numbered. All that later entries make have at least this number.
    pub fn next_reservation(&self) -> u64 {
        self.next.wait
    }

    /// Withdraws reservations of a session that is about to be closed.
    pub(super) fn withdraw(&mut self, id: SessionId, unreceived: &Unreceived, work: &mut Work) {
        let Some(session) = self.sessions.get(&id).filter(|it| !it.persisted.closing) else {
            return;
        };
        if planted::is(Bug::UnreceivedCounts) {
            return;
        }
        let jobs = self.select_unreceived(session, unreceived);
        // Otherwise the jobs would return to this session.
        self.end_wait(id);
        for (_, job) in jobs {
            work.spend(1);
            // A mover's reservation was never counted.
            if !self.is_mover(id) {
                self.forget_attempt(job);
            }
            self.make_ready(job, work);
        }
    }

    /// Applies [`Action::GiveBack`](crate::Action::GiveBack).
    pub(super) fn give_back(
        &mut self,
        id: SessionId,
        job: JobId,
        is_repeated: bool,
        work: &mut Work,
    ) {
        if self.sessions.get(&id).is_none_or(|it| it.persisted.closing) {
            return;
        }
        if is_repeated && id.is_leased() {
            self.forget_last_outcome(id);
        }
        if self.holds(id, job) {
            self.interrupt_wait(id, work);
            if !self.is_mover(id) {
                self.forget_attempt(job);
            }
            self.delay(job, UNREADABLE_DELAY_SECONDS, Duration::ZERO, work);
        }
    }

    /// The reservations of a waiting session must not change, so its wait ends first, as it does before a TTR.
    pub(super) fn interrupt_wait(&mut self, id: SessionId, work: &mut Work) {
        if self.end_wait(id) && self.is_answered(id) {
            work.outcomes.push((id, Reply::DeadlineSoon.into()));
        }
    }

    /// The selected jobs of a session, in order of reservation.
    fn select_unreceived(&self, session: &Session, unreceived: &Unreceived) -> Vec<(u64, JobId)> {
        let kept = session.persisted.lease.iter().flat_map(|lease| &lease.kept);
        let unanswered = kept.filter_map(|(number, outcome)| match outcome {
            KeptOutcome::Reserved { job } if *number > unreceived.after_command? => Some(*job),
            _ => None,
        });
        let named: Vec<JobId> =
            unreceived.jobs.iter().copied().take(UNRECEIVED_MAX).chain(unanswered).collect();
        let select = |id: JobId| {
            let job = self.job(id);
            let JobState::Reserved { sequence, .. } = job.state else { return None };
            let is_late = unreceived.from_reservation.is_some_and(|from| sequence >= from);
            let has_rules = self.tube(job.tube).rules.as_deref().is_some_and(counts_disconnects);
            ((is_late || named.contains(&id)) && (has_rules || !unreceived.may_be_read))
                .then_some((sequence, id))
        };
        let held = session.reserved.iter().filter_map(|(_, id)| select(*id));
        let mut jobs: Vec<_> = held.take(UNRECEIVED_MAX).collect();
        jobs.sort_unstable();
        jobs
    }

    /// Stops counting the reservations of a resuming session whose replies were lost, and which have ended since.
    pub(super) fn forget_lost_attempts(&mut self, id: SessionId) {
        if self.level < Level::UNRECEIVED_JOBS {
            return;
        }
        let kept = self.session(id).persisted.lease.iter().flat_map(|lease| &lease.kept);
        let lost = kept.enumerate().filter_map(|(at, (_, outcome))| match outcome {
            KeptOutcome::Reserved { job } if !self.holds(id, *job) => Some((at, *job)),
            _ => None,
        });
        for (at, job) in lost.collect::<Vec<_>>() {
            // The client may resume again before it acknowledges this outcome.
            self.session_mut(id).persisted.lease_mut().kept[at].1 = KeptOutcome::Gone;
            if self.find_job(job).is_some() {
                self.forget_attempt(job);
            }
        }
    }

    /// Takes one reservation off a job's `reserves`.
    pub(super) fn forget_attempt(&mut self, id: JobId) {
        self.load(id);
        let reserves = &mut self.job_mut(id).tallies.reserves;
        *reserves = reserves.saturating_sub(1);
    }

    /// Skips all waiters after an outage, until the leader has heard from their members again. Members close their
    /// clients when they restart or lose the quorum, and the log learns of that only after overdue timers have fired.
    pub(super) fn doubt_waiters(&mut self, work: &mut Work) {
        if self.level < Level::UNRECEIVED_JOBS {
            return;
        }
        let members = self.members.iter().filter(|(_, member)| !member.waiters.is_empty());
        let members: Vec<_> = members.map(|(id, it)| (*id, it.persisted.incarnation)).collect();
        for (member, incarnation) in members {
            self.hear(member, incarnation, false, work);
        }
    }

    /// True if the session reserves jobs only to move them to another server, so that it is not a worker.
    /// A worker that watches every listed tube also watches the marker, but not only that.
    pub(super) fn is_mover(&self, id: SessionId) -> bool {
        let is_marker = |tube: &TubeId| self.tube(*tube).persisted.name.as_str() == MOVER_TUBE;
        self.level >= Level::UNRECEIVED_JOBS
            && matches!(&self.session(id).persisted.watched[..], [only] if is_marker(only))
    }
}
