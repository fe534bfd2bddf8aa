//! Who waits for a job, and who gets one.
//!
//! A tube that is not paused never has both a ready job and somebody waiting for it who is not passed
//! over: whatever makes a job ready hands it over in the same apply. Waiters are served in
//! the order in which they began to wait. Passed over is who belongs to an incarnation that is over, for
//! ever, and to a member that is not heard, for as long as it is not.
//!
//! But for one thing: as long as there is no room among the reserved jobs (see `limits`), nothing is
//! handed out, and waiters and ready jobs meet in *contended* tubes. When a reserved job ends, the one
//! who has waited longest over all of them gets the next.

use std::collections::BTreeSet;
use std::time::Duration;

use super::deadline::warning_time;
use crate::ids::{ConnectionNumber, JobId, LogicalTime, SessionId, TubeId};
use crate::level::Level;
use crate::state::outcome::Outcome;
use crate::state::work::Work;
use crate::state::{
    BlockedBy, Continuation, Job, JobState, JobTime, Order, Queue, ReadySince, Timer, Waiter,
    firsts_of_incarnations, tally,
};

impl Queue {
    pub(crate) fn look_at_tube(&mut self, id: TubeId) {
        let tube = self.tubes.change(&id).expect("a tube that is referred to exists");
        self.contended.look(id, tube);
        if tube.has_expiry() {
            self.heads_changed.insert(id);
        }
    }

    /// Makes a job ready, or hands it to who waits for it.
    pub(crate) fn make_ready(&mut self, id: JobId, work: &mut Work) {
        self.load(id);
        let Job { tube, state, .. } = *self.job(id);
        match self.next_waiter(tube).filter(|_| self.has_room()) {
            Some(waiter) => self.hand_over(id, waiter, work),
            None => {
                let since = match self.level >= Level::READY_TIMES {
                    true => ReadySince::Recorded(self.clock),
                    false => ReadySince::Observed(self.clock),
                };
                self.move_job(id, JobState::Ready { since: Some(since) });
                self.serve_after(tube, state, work);
            }
        }
    }

    /// Whether a ready job is handed out to who asks for one, or waits in its tube: there is room
    /// among the reserved ones, and nobody who waited for that is still to be served first.
    pub(crate) fn has_room(&self) -> bool {
        self.has_room_for_reserved() && !self.serving
    }

    /// A job of the tube has left `state`: if it was reserved, there may be room for the next.
    pub(super) fn serve_after(&mut self, tube: TubeId, state: JobState, work: &mut Work) {
        if matches!(state, JobState::Reserved { .. }) {
            self.serve_next(tube, work);
        }
    }

    /// A reserved job of the tube has ended: serves who has waited longest for room, if there was none until now.
    pub(super) fn serve_next(&mut self, tube: TubeId, work: &mut Work) {
        let had_none = self.job_counts.reserved + 1 == self.limits.reserved_jobs;
        // The tube may have ended with its last job.
        let was_full = self
            .tubes
            .get(&tube)
            .is_some_and(|tube| tube.max_reserved().is_some_and(|max| tube.reserved + 1 == max));
        // Twice at most: a failed job makes room in its tube, and is ready in another.
        while (had_none || was_full)
            && self.has_room()
            && let Some(waiter) = self.longest_contender()
        {
            self.serve(waiter, work);
        }
    }

    /// Serves those who waited for room, the longest first; true when nobody is left, or no room.
    pub(super) fn continue_serving(&mut self, work: &mut Work) -> bool {
        while self.has_room_for_reserved()
            && let Some(waiter) = self.longest_contender()
        {
            if work.is_used_up() {
                return false;
            }
            let tubes = self.session(waiter).persisted.watched.len();
            work.spend(u32::try_from(tubes).unwrap_or(u32::MAX).saturating_add(1));
            self.serve(waiter, work);
        }
        true
    }

    pub(super) fn begin_serving(&mut self) {
        self.serving = true;
        self.add_continuation(Continuation::Serve);
    }

    fn serve(&mut self, waiter: SessionId, work: &mut Work) {
        let job = self.best_ready(waiter).expect("a contended tube has a ready job");
        self.hand_over(job, waiter, work);
    }

    /// Who has waited longest in the contended tubes, and is not passed over.
    fn longest_contender(&self) -> Option<SessionId> {
        let mut longest: Option<Waiter> = None;
        for (since, tube) in &self.contended.0 {
            if longest.is_some_and(|waiter| waiter.sequence <= *since) {
                break;
            }
            let first = self.first_heard_in(&self.tube(*tube).waiters);
            longest = [longest, first].into_iter().flatten().min_by_key(|waiter| waiter.sequence);
        }
        longest.map(|waiter| self.session_of(waiter.connection()))
    }

    /// Who gets the next job of the tube at once: nobody while it hands out none.
    pub(super) fn next_waiter(&self, tube: TubeId) -> Option<SessionId> {
        if self.tube(tube).hands_out() { self.first_waiter(tube) } else { None }
    }

    /// Who has waited longest for a job of the tube, paused or not, and is not passed over.
    pub(crate) fn first_waiter(&self, tube: TubeId) -> Option<SessionId> {
        let first = self.first_heard_in(&self.tube(tube).waiters)?;
        Some(self.session_of(first.connection()))
    }

    fn first_heard_in(&self, waiters: &BTreeSet<Waiter>) -> Option<Waiter> {
        let firsts = firsts_of_incarnations(waiters);
        firsts.filter_map(|first| self.first_heard(waiters, *first)).min_by_key(|it| it.sequence)
    }

    /// The first in the incarnation of `first`, which is the first of them all, who is not passed over.
    fn first_heard(&self, waiters: &BTreeSet<Waiter>, first: Waiter) -> Option<Waiter> {
        let persisted =
            self.members.get(&first.member).expect("a waiter's member is known").persisted;
        if !persisted.is_alive(first.incarnation) {
            return None;
        }
        let passed_over = persisted.responsiveness.passed_over();
        if !passed_over.contains(&first.sequence) {
            return Some(first);
        }
        let connection = ConnectionNumber(0);
        let behind = Waiter { sequence: passed_over.end, connection, ..first };
        waiters.range(behind..).next().copied().filter(|waiter| waiter.is_of_incarnation_of(first))
    }

    /// Ends a wait with a job.
    pub(super) fn hand_over(&mut self, job: JobId, waiter: SessionId, work: &mut Work) {
        self.end_wait(waiter);
        let outcome = self.reserve_for(job, waiter);
        work.spend_body(self.job(job).body.length());
        work.outcomes.push((waiter, outcome));
    }

    /// Gives a job that nobody holds to a session.
    pub(super) fn reserve_for(&mut self, id: JobId, session: SessionId) -> Outcome {
        self.load(id);
        let job = self.job(id);
        // A job that was not ready before becomes so and is handed out in one step.
        let waited = job.ready_since().map_or(Duration::ZERO, |since| self.clock.since(since));
        let reserved = self.new_reservation(session, job.ttr);
        self.times.push(JobTime::Waited(waited));
        let job = self.move_job(id, reserved);
        tally(&mut job.tallies.reserves);
        Outcome::Reserved { job: id, body: job.body.clone() }
    }

    /// The job that a reserve of the session gets now: the least by priority and id in all tubes
    /// that it watches and that hand out jobs.
    pub(super) fn best_ready(&self, session: SessionId) -> Option<JobId> {
        self.best_ready_in(self.session(session).persisted.watched.iter())
    }

    pub(super) fn best_ready_in<'a>(
        &self,
        watched: impl Iterator<Item = &'a TubeId>,
    ) -> Option<JobId> {
        let tubes = watched.map(|id| self.tube(*id)).filter(|tube| tube.hands_out());
        tubes.filter_map(|tube| tube.first(Order::Ready)).min().map(|(_, job)| job)
    }

    /// Begins a wait, until a time or for ever.
    pub(super) fn wait(&mut self, id: SessionId, until: Option<LogicalTime>) -> Outcome {
        let sequence = self.next.wait;
        self.next.wait += 1;
        let session = self.sessions.change(&id).expect("an op's session is open");
        session.block(BlockedBy::Reserve { sequence, until });
        self.tables.add_wait();
        self.enqueue_waiter(id);
        let session = self.sessions.get(&id).expect("an op's session is open");
        if let Some(until) = until {
            self.deadlines.add(until, Timer::WaitOver(id));
        }
        if let Some((deadline, _)) = session.reserved.first() {
            self.deadlines.add(warning_time(*deadline), Timer::DeadlineSoon(id));
        }
        Outcome::Waiting
    }

    /// Ends the session's wait for a job; false if it does not wait for one.
    pub(crate) fn end_wait(&mut self, id: SessionId) -> bool {
        let BlockedBy::Reserve { until, .. } = self.session(id).persisted.blocked_by else {
            return false;
        };
        self.dequeue_waiter(id);
        let session = self.sessions.change(&id).expect("who waits is a session");
        session.persisted.blocked_by = BlockedBy::Nothing;
        self.tables.remove_wait();
        if let Some(until) = until {
            self.deadlines.remove(until, Timer::WaitOver(id));
        }
        // What a session holds does not change while it waits: the warning comes, and ends the
        // wait, before the first of its jobs runs out of time.
        if let Some((deadline, _)) = session.reserved.first() {
            self.deadlines.remove(warning_time(*deadline), Timer::DeadlineSoon(id));
        }
        true
    }

    /// The place in line of who waits for a job and has a connection.
    fn place_in_line(&self, id: SessionId) -> Option<(u64, SessionId)> {
        let persisted = &self.session(id).persisted;
        match persisted.blocked_by {
            BlockedBy::Reserve { sequence, .. } => Some((sequence, persisted.connection_of(id)?)),
            _ => None,
        }
    }

    /// Who waits, and has a connection, takes its place among those who may get a job.
    pub(super) fn enqueue_waiter(&mut self, id: SessionId) {
        let Some((sequence, connection)) = self.place_in_line(id) else { return };
        let session = self.sessions.get(&id).expect("who waits is a session");
        for id_of_tube in &session.persisted.watched {
            let tube = self.tubes.change(id_of_tube).expect("a watched tube exists");
            self.tables.add_waiter(tube, Waiter::new(connection, sequence));
            self.contended.look(*id_of_tube, tube);
        }
        let member = self.members.change(&connection.member).expect("an op's member is known");
        member.waiters.insert(sequence, connection.connection);
    }

    /// Who waits leaves that place, which is kept for it as long as the wait lasts.
    pub(super) fn dequeue_waiter(&mut self, id: SessionId) {
        let Some((sequence, connection)) = self.place_in_line(id) else { return };
        let session = self.sessions.get(&id).expect("who waits is a session");
        for id_of_tube in &session.persisted.watched {
            let tube = self.tubes.change(id_of_tube).expect("a watched tube exists");
            self.tables.remove_waiter(tube, Waiter::new(connection, sequence));
            self.contended.look(*id_of_tube, tube);
        }
        if self.is_of_present_incarnation(connection) {
            let member = self.members.change(&connection.member).expect("its member is known");
            member.waiters.remove(&sequence);
        }
    }
}
