//! Blocking reserves: the wait queues of tubes, and the delivery of jobs to waiters.
//!
//! A *waiter* is a session that is blocked in `reserve`. Waiters are served first come, first
//! served. A waiter is *skipped* for good if its member's incarnation has ended, and temporarily
//! while its member is unresponsive (see `hearing`).
//!
//! An unpaused tube normally never has both a ready job and a waiter that is not skipped, because
//! whatever makes a job ready also delivers it, in the same entry.
//!
//! The exception is the limit on reserved jobs (see `limits`). While it is reached, nothing is
//! delivered, and tubes that have both ready jobs and waiters are *contended*. When a reservation
//! ends, the next job goes to the longest waiter across all contended tubes.
//!
//! Tubes in a pool or with a rate limit are served by `shaping`.

use std::collections::BTreeSet;
use std::ops::Range;
use std::time::Duration;

use super::deadline::warning_time;
use crate::ids::{ConnectionNumber, JobId, LogicalTime, SessionId, TubeId};
use crate::level::Level;
use crate::ops::work_scope::WorkScope;
use crate::state::outcome::Outcome;
use crate::state::work::Work;
use crate::state::{
    BlockedBy, Contended, Continuation, Job, JobState, JobTime, Queue, ReadySince, Timer, Waiter,
    firsts_of_incarnations, tally,
};

/// The sequences of all waiters.
const ALL_WAITS: Range<u64> = 0..u64::MAX;

impl Queue {
    /// Updates the set of contended tubes, and schedules an update of the `expire` timer. Must
    /// follow every change to the tube's ready jobs, pause or rules.
    pub(crate) fn look_at_tube(&mut self, id: TubeId) {
        let tube = self.tubes.change(&id).expect("a tube that is referred to exists");
        self.shaped.look(&mut self.contended, id, tube);
        if tube.has_expiry() {
            self.heads_changed.insert(id);
        }
    }

    /// Makes a job ready, or delivers it directly to the tube's next waiter.
    pub(super) fn make_ready(&mut self, id: JobId, work: &mut Work) {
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

    /// True if a job may be reserved now: the limit on reserved jobs is not reached, and no
    /// continuation is still serving the waiters that it held back.
    pub(crate) fn has_room(&self) -> bool {
        self.has_room_for_reserved() && !self.serving
    }

    /// Serves the next waiter if `state`, which a job of the tube has just left, was a reservation.
    pub(super) fn serve_after(&mut self, tube: TubeId, state: JobState, work: &mut Work) {
        if matches!(state, JobState::Reserved { .. }) {
            self.serve_next(tube, work);
        }
    }

    /// Serves the longest waiter after a reservation in the tube has ended, if the global limit or
    /// the tube's `max_reserved` was reached until now.
    pub(super) fn serve_next(&mut self, tube: TubeId, work: &mut Work) {
        let had_none = self.job_counts.reserved + 1 == self.limits.reserved_jobs;
        // The tube may have been dropped with its last job.
        let was_full = self
            .tubes
            .get(&tube)
            .is_some_and(|tube| tube.max_reserved().is_some_and(|max| tube.reserved + 1 == max));
        // This runs at most twice: a failed job frees a slot in its own tube, and also becomes
        // ready in the dead-letter tube.
        while (had_none || was_full)
            && self.has_room()
            && let Some(waiter) = self.longest_contender(had_none)
        {
            self.serve(waiter, work);
        }
    }

    /// Serves the waiters of contended tubes, longest first. Returns true when none is left or the
    /// limit is reached again, and false if the work quota ran out first.
    pub(super) fn continue_serving(&mut self, work: &mut Work) -> bool {
        while self.has_room_for_reserved()
            && let Some(waiter) = self.longest_contender(true)
        {
            if work.is_used_up() {
                return false;
            }
            self.serve_within_quota(waiter, work);
        }
        true
    }

    pub(super) fn serve_within_quota(&mut self, waiter: SessionId, work: &mut Work) {
        self.spend_visit(waiter, work);
        self.serve(waiter, work);
    }

    /// Charges one move for a session, and one for each tube that it watches.
    pub(super) fn spend_visit(&self, id: SessionId, work: &mut Work) {
        let tubes = self.session(id).persisted.watched.len();
        work.spend(u32::try_from(tubes).unwrap_or(u32::MAX).saturating_add(1));
    }

    /// Leaves the remaining waiters to a continuation. Until it finishes, new reserves must wait,
    /// so that they cannot overtake them.
    pub(super) fn begin_serving(&mut self) {
        self.serving = true;
        self.add_continuation(Continuation::Serve);
    }

    fn serve(&mut self, waiter: SessionId, work: &mut Work) {
        let job = self.best_ready(waiter).expect("a contended tube has a ready job");
        self.hand_over(job, waiter, work);
    }

    /// The longest waiter across all contended tubes, apart from skipped ones.
    fn longest_contender(&self, includes_shaped: bool) -> Option<SessionId> {
        let shaped = if includes_shaped { self.longest_shaped_contender() } else { None };
        let firsts = self.longest_in(&self.contended).into_iter().chain(shaped);
        Some(self.session_of(firsts.min_by_key(|waiter| waiter.sequence)?.connection()))
    }

    pub(super) fn longest_in(&self, contended: &Contended) -> Option<Waiter> {
        let mut longest: Option<Waiter> = None;
        for tubes in contended.by_incarnation(|first| self.skipped_with(first) != ALL_WAITS) {
            for (first, tube) in tubes {
                if longest.is_some_and(|waiter| waiter.sequence <= first.sequence) {
                    break;
                }
                let heard = self.first_heard(&self.tube(*tube).waiters, *first);
                longest = longest.into_iter().chain(heard).min_by_key(|waiter| waiter.sequence);
            }
        }
        longest
    }

    /// The waiter that gets the tube's next job. `None` also while the tube is paused or has
    /// reached its `max_reserved`, and if it is shaped.
    pub(super) fn next_waiter(&self, id: TubeId) -> Option<SessionId> {
        let tube = self.tube(id);
        if tube.shaping.is_none() && tube.hands_out() { self.first_waiter(id) } else { None }
    }

    /// The tube's longest waiter, apart from skipped ones, even if the tube is paused.
    pub(crate) fn first_waiter(&self, tube: TubeId) -> Option<SessionId> {
        let first = self.first_heard_in(&self.tube(tube).waiters)?;
        Some(self.session_of(first.connection()))
    }

    pub(super) fn first_heard_in(&self, waiters: &BTreeSet<Waiter>) -> Option<Waiter> {
        let firsts = firsts_of_incarnations(waiters);
        firsts.filter_map(|first| self.first_heard(waiters, *first)).min_by_key(|it| it.sequence)
    }

    /// The longest waiter of one incarnation that is not skipped. `first` is that incarnation's
    /// longest waiter, skipped or not.
    fn first_heard(&self, waiters: &BTreeSet<Waiter>, first: Waiter) -> Option<Waiter> {
        let passed_over = self.skipped_with(first);
        if !passed_over.contains(&first.sequence) {
            return Some(first);
        }
        let connection = ConnectionNumber(0);
        let behind = Waiter { sequence: passed_over.end, connection, ..first };
        waiters.range(behind..).next().copied().filter(|waiter| waiter.is_of_incarnation_of(first))
    }

    /// The sequences that are skipped in the incarnation of `waiter`.
    fn skipped_with(&self, waiter: Waiter) -> Range<u64> {
        let member = self.members.get(&waiter.member).expect("a waiter's member is known");
        match member.persisted.is_alive(waiter.incarnation) {
            true => member.persisted.responsiveness.passed_over(),
            false => ALL_WAITS,
        }
    }

    /// Charges the end of a session's wait, which visits each tube that it watches, and delivers `body_bytes`.
    pub(super) fn spend_wait_end(&self, id: SessionId, body_bytes: u64, work: &mut Work) {
        let is_charged = self.level >= Level::WATCHES_COST_WORK;
        let watches = if is_charged { self.session(id).persisted.watched.len() } else { 0 };
        work.spend_delivery(body_bytes, watches as u64);
    }

    /// Reserves a job for a waiter, and ends its wait.
    pub(super) fn hand_over(&mut self, job: JobId, waiter: SessionId, work: &mut Work) {
        self.end_wait(waiter);
        let outcome = self.deliver(job, waiter);
        self.spend_wait_end(waiter, self.job(job).body.length(), work);
        work.outcomes.push((waiter, outcome));
    }

    /// Reserves a job for a worker, at the expense of its tube's share and rate limits.
    pub(super) fn deliver(&mut self, id: JobId, session: SessionId) -> Outcome {
        if self.tables.shaped_tubes > 0 {
            self.load(id);
            self.charge_delivery(self.job(id).tube, session);
        }
        self.reserve_for(id, session)
    }

    pub(super) fn note_time(&mut self, tube: TubeId, time: JobTime) {
        let pool = if self.tables.shaped_tubes > 0 { self.tube(tube).pool() } else { None };
        self.times.push(time, tube, pool);
    }

    /// Reserves a job for a session. The job must not be reserved already.
    pub(super) fn reserve_for(&mut self, id: JobId, session: SessionId) -> Outcome {
        self.load(id);
        let job = self.job(id);
        // A job that is reserved without having been ready has waited for no time.
        let waited = job.ready_since().map_or(Duration::ZERO, |since| self.clock.since(since));
        let Job { tube, ttr, tallies, .. } = *job;
        if tallies.reserves > 0 {
            // The run time now counts from this attempt.
            self.lapses.take(id, session);
        }
        let reserved = self.new_reservation(session, ttr);
        self.note_time(tube, JobTime::Waited(waited));
        let job = self.move_job(id, reserved);
        tally(&mut job.tallies.reserves);
        Outcome::Reserved { job: id, body: job.body.clone() }
    }

    /// The job that the session's waiting `reserve` would get: the lowest priority value, then the
    /// lowest id, among those that its watched tubes offer.
    pub(super) fn best_ready(&self, session: SessionId) -> Option<JobId> {
        self.best_ready_in(self.session(session).persisted.watched.iter(), || {
            self.scope_of(session)
        })
    }

    pub(super) fn best_ready_in<'a>(
        &self,
        watched: impl Iterator<Item = &'a TubeId>,
        scope: impl Fn() -> Option<WorkScope>,
    ) -> Option<JobId> {
        watched.filter_map(|id| self.offer(*id, &scope)).min().map(|(_, job)| job)
    }

    /// Blocks a session in `reserve`, until a deadline or indefinitely.
    pub(super) fn wait(
        &mut self,
        id: SessionId,
        until: Option<LogicalTime>,
        scope: Option<&WorkScope>,
    ) -> Outcome {
        self.set_wait_scope(id, scope);
        let sequence = self.next.wait;
        self.next.wait += 1;
        let session = self.sessions.change(&id).expect("an op's session is open");
        session.block(BlockedBy::Reserve { sequence, until });
        self.tables.waits += 1;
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

    /// Unblocks a session and cancels its timers. Returns false if it is not blocked in `reserve`.
    pub(super) fn end_wait(&mut self, id: SessionId) -> bool {
        let BlockedBy::Reserve { until, .. } = self.session(id).persisted.blocked_by else {
            return false;
        };
        self.dequeue_waiter(id);
        self.set_wait_scope(id, None);
        let session = self.sessions.change(&id).expect("a waiter's session exists");
        session.persisted.blocked_by = BlockedBy::Nothing;
        self.tables.waits -= 1;
        if let Some(until) = until {
            self.deadlines.remove(until, Timer::WaitOver(id));
        }
        // This is still the deadline that `wait` saw. A blocked session's reservations cannot
        // change, because `DEADLINE_SOON` ends the wait before the first TTR expires.
        if let Some((deadline, _)) = session.reserved.first() {
            self.deadlines.remove(warning_time(*deadline), Timer::DeadlineSoon(id));
        }
        true
    }

    /// The wait sequence number and the connection of a session, if it is blocked in `reserve` and
    /// attached.
    fn place_in_line(&self, id: SessionId) -> Option<(u64, SessionId)> {
        let persisted = &self.session(id).persisted;
        match persisted.blocked_by {
            BlockedBy::Reserve { sequence, .. } => Some((sequence, persisted.connection_of(id)?)),
            _ => None,
        }
    }

    /// Adds a blocked, attached session to the wait queue of each watched tube.
    pub(super) fn enqueue_waiter(&mut self, id: SessionId) {
        let Some((sequence, connection)) = self.place_in_line(id) else { return };
        let (waiter, scope) = (Waiter::new(connection, sequence), self.indexed_scope(id));
        let session = self.sessions.get(&id).expect("a waiter's session exists");
        for id_of_tube in &session.persisted.watched {
            let tube = self.tubes.change(id_of_tube).expect("a watched tube exists");
            self.tables.add_waiter(tube, waiter);
            if let Some(pool) = self.shaped.pools.get_mut(id_of_tube) {
                pool.add_waiter(scope.clone(), waiter);
            }
            self.shaped.look(&mut self.contended, *id_of_tube, tube);
        }
        if self.is_of_present_incarnation(connection) {
            let member = self.members.change(&connection.member).expect("its member is known");
            member.waiters.insert(sequence, connection.connection);
        }
    }

    /// Removes a session from the wait queues. It keeps its sequence number while it is blocked, so
    /// [`Self::enqueue_waiter`] restores its position.
    pub(super) fn dequeue_waiter(&mut self, id: SessionId) {
        let Some((sequence, connection)) = self.place_in_line(id) else { return };
        let (waiter, scope) = (Waiter::new(connection, sequence), self.indexed_scope(id));
        let session = self.sessions.get(&id).expect("a waiter's session exists");
        for id_of_tube in &session.persisted.watched {
            let tube = self.tubes.change(id_of_tube).expect("a watched tube exists");
            self.tables.remove_waiter(tube, waiter);
            if let Some(pool) = self.shaped.pools.get_mut(id_of_tube) {
                pool.remove_waiter(&scope, waiter);
            }
            self.shaped.look(&mut self.contended, *id_of_tube, tube);
        }
        if self.is_of_present_incarnation(connection) {
            let member = self.members.change(&connection.member).expect("its member is known");
            member.waiters.remove(&sequence);
        }
    }

    /// Runs a change that may affect the scope of a session, which may be waiting.
    pub(super) fn reindex_waiter(&mut self, id: SessionId, change: impl FnOnce(&mut Self)) {
        self.dequeue_waiter(id);
        change(self);
        self.enqueue_waiter(id);
    }

    /// The scope under which pools index a waiter. It is not looked up if there are none.
    fn indexed_scope(&self, id: SessionId) -> Option<WorkScope> {
        if self.shaped.pools.is_empty() { None } else { self.scope_of(id) }
    }
}
