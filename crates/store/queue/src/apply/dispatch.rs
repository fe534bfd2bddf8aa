//! Routes each part and op of a batch to its handler.

use std::time::Duration;

use beanpole_planted::{self as planted, Bug};
use beanpole_protocol::{Reply, TubeName};
use bytes::Bytes;

use super::commands::NewJob;
use super::leased::Attach;
use super::tube_rules::{EndedBy, MissedRun};
use crate::ids::{Incarnation, JobId, MemberId, OpNumber, SessionId};
use crate::level::Level;
use crate::log::{Action, JobCommand, Op, Part, Turn};
use crate::state::outcome::{OperatorOutcome, Outcome};
use crate::state::work::Work;
use crate::state::{Body, Deletion, FailureEvent, JobTime, Queue};

/// Consecutively numbered ops of one member.
pub(crate) struct Run<'a> {
    pub(crate) member: MemberId,
    pub(crate) incarnation: Incarnation,
    first: OpNumber,
    pub(crate) ops: &'a [Op],
}

/// How far a part was applied.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Progress {
    Complete,
    /// The read budget is spent, or the observer is out of time. The part has to be applied again, which continues it.
    Paused,
}

impl Queue {
    pub(super) fn apply_part(
        &mut self,
        part: &Part,
        work: &mut Work,
        observer: &mut impl Observer,
    ) -> Progress {
        if self.is_read_budget_spent() {
            return Progress::Paused;
        }
        match part {
            Part::Enrol { member } => self.enrol(*member),
            Part::Open { member, incarnation, grace_millis } => {
                let grace = Duration::from_millis(u64::from(*grace_millis));
                self.open_incarnation(*member, *incarnation, grace, work);
            }
            Part::EndIncarnation { member, incarnation } => {
                self.end_incarnation(*member, *incarnation, work)
            }
            Part::Hearing { member, incarnation, is_heard } => {
                self.hear(*member, *incarnation, *is_heard, work);
            }
            Part::EndOverruns { jobs } => self.end_overruns(jobs, work),
            Part::DetachSessions { member } => self.detach_sessions(*member, work),
            Part::Remove { member } => self.remove_member(*member, work),
            Part::Limits { change } => self.change_limits(*change, work),
            Part::Level { level } => self.raise_level(*level, work),
            // `run_due_work` has handled it, before any timer fired.
            Part::Returned | Part::LockedOut | Part::HoldTimers { .. } => {}
            Part::Rules { pattern, rules, minute } => self.set_rules(pattern, rules, *minute, work),
            Part::Credentials(change) => {
                if let Some(book) = self.credentials.after(change) {
                    self.credentials = book.into();
                }
            }
            Part::Scheduled { tube, minute } => {
                if let Err(missed) = self.put_scheduled(tube, *minute, None, work) {
                    observer.run_missed(self, tube, missed);
                }
            }
            Part::ScheduledInZone { tube, minute, local_minute } => {
                if let Err(missed) = self.put_scheduled(tube, *minute, Some(*local_minute), work) {
                    observer.run_missed(self, tube, missed);
                }
            }
            Part::Operator { number, action } => {
                let outcome = self.operate(action, None, work);
                observer.operated(*number, outcome);
            }
            Part::OperatorIf { number, action, precondition } => {
                let action = self.restrict(action, precondition, self.clock);
                observer.operated(*number, self.operate(&action, None, work));
            }
            Part::OperatorBy { number, action, precondition, operator } => {
                let action = self.restrict(action, precondition, self.clock);
                observer.operated(*number, self.operate(&action, Some(operator), work));
            }
            Part::Ops { member, incarnation, first, ops } => {
                let run = Run { member: *member, incarnation: *incarnation, first: *first, ops };
                return self.apply_run(&run, work, observer);
            }
        }
        Progress::Complete
    }

    /// Applies the ops that continue the member's sequence. It skips ops that were applied before,
    /// and ignores a run that follows a gap, so each op is applied exactly once and in order.
    fn apply_run(
        &mut self,
        run: &Run<'_>,
        work: &mut Work,
        observer: &mut impl Observer,
    ) -> Progress {
        let Some(member) = self.members.get(&run.member) else {
            return Progress::Complete;
        };
        if !member.persisted.is_alive(run.incarnation) {
            return Progress::Complete;
        }
        let expected = member.persisted.last.0.checked_add(1);
        let Some(repeated) = expected.and_then(|expected| expected.checked_sub(run.first.0)) else {
            return Progress::Complete;
        };
        let last = member.persisted.last.0;
        if planted::is(Bug::ResendApplied) {
            self.apply_repeated(run, repeated, work, observer);
        }
        let new = usize::try_from(repeated).ok().and_then(|repeated| run.ops.get(repeated..));
        for (op, number) in new.unwrap_or_default().iter().zip(last + 1..=u64::MAX) {
            self.set_last_op(run.member, number);
            let id = SessionId {
                member: run.member,
                incarnation: run.incarnation,
                connection: op.connection,
            };
            // These are not client commands, so they have no position among the connection's reads.
            if !matches!(
                op.action,
                Action::Identify(_) | Action::Rescope { .. } | Action::GiveBack { .. }
            ) {
                observer.before_op(self, id);
            }
            // The observer may have left reads unanswered, which the op must not overtake.
            if self.is_read_budget_spent() || observer.is_out_of_time() {
                self.set_last_op(run.member, number - 1);
                return Progress::Paused;
            }
            self.apply_op(id, op, work);
            self.emit_outcomes(work, observer);
        }
        Progress::Complete
    }

    fn set_last_op(&mut self, member: MemberId, number: u64) {
        let member = self.members.change(&member).expect("a member whose op is applied exists");
        member.persisted.last = OpNumber(number);
    }

    /// Passes pending outcomes and job times to the observer, and adds the outcomes to the running
    /// digest. It first serves the waiters of shaped tubes, and updates the `expire` timers.
    pub(crate) fn emit_outcomes(&mut self, work: &mut Work, observer: &mut impl Observer) {
        self.serve_shaped_after_op(work);
        self.watch_heads();
        if !self.times.is_empty() {
            for (time, tube, pool) in self.times.times(&self.tubes) {
                observer.time(time);
                observer.tube_time(tube, pool, time);
            }
            self.times
                .deletions(&self.tubes, &self.peers, self.clock)
                .for_each(|job| observer.deleted(&job));
            self.times.clear();
        }
        if work.outcomes.len() > 1 {
            self.expect_bodies(&work.outcomes, observer);
        }
        for (session, outcome) in work.outcomes.drain(..) {
            self.running_digest.add_outcome(session, &outcome);
            if session.is_leased() {
                self.keep_end_of_wait(session, &outcome);
            }
            let Some(connection) = self.address(session) else { continue };
            let outcome = match outcome {
                Outcome::Reserved { job, body } if observer.wants_bodies(connection) => {
                    self.reserved_with(job, self.body_of(job, &body))
                }
                other => other,
            };
            let waits = matches!(outcome, Outcome::Unreadable { .. }) && self.awaits_body();
            match waits || !work.held.is_empty() {
                true => work.held.push((connection, outcome)),
                false => observer.outcome(connection, outcome),
            }
        }
    }

    /// Passes on the outcomes that have waited for a body, whether it has come or not.
    pub(super) fn emit_held(&self, work: &mut Work, observer: &mut impl Observer) {
        for (connection, outcome) in work.held.drain(..) {
            let outcome = match outcome {
                Outcome::Unreadable { job, .. } => {
                    self.reserved_with(job, self.peek(job).and_then(|(_, body)| body))
                }
                other => other,
            };
            observer.outcome(connection, outcome);
        }
    }

    fn reserved_with(&self, job: JobId, body: Option<Bytes>) -> Outcome {
        match body {
            Some(body) => Outcome::Reserved { job, body: Body::Here(body) },
            None => Outcome::Unreadable { job },
        }
    }

    /// Has the cold store read the bodies of these outcomes in parallel. One op can serve hundreds of waiters.
    fn expect_bodies(&self, outcomes: &[(SessionId, Outcome)], observer: &impl Observer) {
        for (session, outcome) in outcomes {
            if let Outcome::Reserved { body: Body::Cold(at), .. } = outcome
                && self.address(*session).is_some_and(|it| observer.wants_bodies(it))
            {
                self.cold.expect_body(*at);
            }
        }
    }

    /// Raises the level. Does nothing if the level is that high already.
    ///
    /// # Panics
    ///
    /// If this version does not know the level. The leader raises it only when all members know it.
    pub(super) fn raise_level(&mut self, level: Level, work: &mut Work) {
        assert!(level <= Level::NEWEST, "{level:?} is in force, known is {:?}", Level::NEWEST);
        if level > self.level {
            if self.level < Level::OPERATOR_PAUSES && level >= Level::OPERATOR_PAUSES {
                self.adopt_operator_pauses();
            }
            if self.level < Level::EXPIRED_SESSIONS && level >= Level::EXPIRED_SESSIONS {
                self.begin_recording_expiries();
            }
            let before = std::mem::replace(&mut self.level, level);
            self.running_digest.add_level(level);
            if before < Level::INHERITED_RULES && level >= Level::INHERITED_RULES {
                self.begin_inheriting_rules(work);
            }
            if before < Level::TIME_SHARES && level >= Level::TIME_SHARES {
                self.begin_sharing_time();
            }
        }
    }

    pub(crate) fn apply_op(&mut self, connection: SessionId, op: &Op, work: &mut Work) {
        let id = self.session_of(connection);
        match op.action {
            Action::StopWaiting => return self.stop_waiting(id, work),
            Action::Close => return self.end_connection(connection, false, work),
            Action::Leave => return self.end_connection(connection, true, work),
            Action::End { is_by_client, ref unreceived } => {
                self.withdraw(id, unreceived, work);
                return self.end_connection(connection, is_by_client, work);
            }
            Action::Identify(ref peer) => return self.identify(id, peer),
            Action::Rescope { .. } if planted::is(Bug::RescopeIgnored) => return,
            Action::Rescope { ref token, ref scope } => return self.rescope(token, scope),
            Action::GiveBack { job, is_repeated } => {
                return self.give_back(id, job, is_repeated, work);
            }
            Action::Detach => return self.detach(connection),
            Action::Disconnect => return self.disconnect(connection),
            Action::Early(ref early) => return self.apply_early(connection, op, early, work),
            Action::CancelledOpen => return work.outcomes.push((connection, Outcome::Detached)),
            Action::Attach { token, lease_millis, answered, opens } => {
                let attach = Attach { token, lease_millis, answered, opens };
                let outcome = self.attach(connection, &attach, work);
                return work.outcomes.insert(0, (connection, outcome));
            }
            _ => {}
        }
        if !self.is_in_place(id, op.numbered) {
            return;
        }
        let outcome = match self.admit(id, op.turn) {
            Admission::Ignored => return,
            Admission::Deferred => Outcome::Deferred,
            Admission::Refused => {
                self.totals.count(&op.action);
                Reply::OutOfMemory.into()
            }
            Admission::Admitted => {
                self.totals.count(&op.action);
                self.carry_out(id, &op.action, work)
            }
        };
        if let Some(numbered) = op.numbered {
            self.keep_outcome(id, numbered, &outcome);
        }
        // The op's own reply precedes those of waiters that got a job through it.
        work.outcomes.insert(0, (id, outcome));
    }

    /// Closes the session of a connection. Only the client of a leased one awaits an outcome.
    fn end_connection(&mut self, connection: SessionId, is_by_client: bool, work: &mut Work) {
        let id = self.session_of(connection);
        self.close(id, if is_by_client { EndedBy::Client } else { EndedBy::Server }, work);
        if id != connection {
            work.outcomes.insert(0, (connection, Outcome::Closed));
        }
    }

    /// Decides whether an op can run now. A connection's first op opens its session, if the session
    /// limit allows.
    fn admit(&mut self, id: SessionId, turn: Turn) -> Admission {
        match self.sessions.get(&id).map(|session| &session.persisted) {
            Some(persisted) if persisted.closing => Admission::Ignored,
            Some(persisted) if persisted.turn != turn || persisted.is_blocked() => {
                Admission::Deferred
            }
            Some(_) => Admission::Admitted,
            None if turn != Turn(0) => Admission::Deferred,
            None if !self.admits(id) => Admission::Refused,
            None => {
                self.open_session(id, None);
                Admission::Admitted
            }
        }
    }

    fn carry_out(&mut self, id: SessionId, action: &Action, work: &mut Work) -> Outcome {
        if asks_for_job(action) {
            self.abandon_overdue(id, work);
        }
        Outcome::Reply(match action {
            Action::Reserve { wait, half_closed } => {
                return self.reserve(id, *wait, *half_closed, None);
            }
            Action::ReserveWithin { wait, half_closed, ignores_default: false, scope } => {
                return self.reserve(id, *wait, *half_closed, Some(scope));
            }
            Action::ReserveWithin { wait, half_closed, ignores_default: true, scope } => {
                return self.reserve_ignoring_default(id, *wait, *half_closed, Some(scope));
            }
            Action::ReserveJob { job } => return self.reserve_job(id, *job),
            Action::ReserveIgnoringDefault { wait, half_closed } => {
                return self.reserve_ignoring_default(id, *wait, *half_closed, None);
            }
            Action::Scoped { command, job, tubes } => {
                return self.run_scoped(id, *command, *job, tubes, work);
            }
            Action::Kick { bound } => return self.kick(id, *bound, work),
            Action::Put { priority, delay, ttr, body, key } => {
                let new = NewJob { priority: *priority, delay: *delay, ttr: *ttr, body };
                match key {
                    Some(key) => self.put_once(id, &new, key, work),
                    None => self.put(id, &new, work),
                }
            }
            Action::Use { tube } => self.use_tube(id, tube),
            Action::Watch { tube } => self.watch(id, tube),
            Action::Ignore { tube } => self.ignore(id, tube),
            Action::Delete { job } => self.delete(id, *job, work),
            Action::Release { job, priority, delay } => {
                self.release(id, *job, (*priority, *delay), work)
            }
            Action::Bury { job, priority } => self.bury(id, *job, *priority, work),
            Action::Touch { job } => self.touch(id, *job),
            Action::KickJob { job } => self.kick_job(*job, work),
            Action::PauseTube { tube, delay } => self.pause_tube(tube, *delay, work),
            Action::StopWaiting
            | Action::Close
            | Action::Leave
            | Action::End { .. }
            | Action::Attach { .. }
            | Action::Early(_)
            | Action::Identify(_)
            | Action::CancelledOpen
            | Action::Rescope { .. }
            | Action::Disconnect
            | Action::GiveBack { .. }
            | Action::Detach => unreachable!("`apply_op` handles these"),
        })
    }
}

fn asks_for_job(action: &Action) -> bool {
    matches!(
        action,
        Action::Reserve { .. }
            | Action::ReserveWithin { .. }
            | Action::ReserveIgnoringDefault { .. }
            | Action::ReserveJob { .. }
            | Action::Scoped { command: JobCommand::Reserve, .. }
    )
}

enum Admission {
    Admitted,
    Deferred,
    /// The session limit is reached.
    Refused,
    /// The session is closing, so there is no client to answer.
    Ignored,
}

/// Receives the results of a batch while it is applied.
pub trait Observer {
    /// Called before an op is applied or deferred. Reads that precede the op on its connection must
    /// be answered from `queue` now, or as many as [its read budget](Queue::is_read_budget_spent) allows. If that is
    /// spent afterwards, the op waits and this is called again.
    fn before_op(&mut self, queue: &Queue, connection: SessionId);

    /// Asked before each op. If true, the [step](Queue::apply_step) ends, and the next one begins with that op.
    fn is_out_of_time(&mut self) -> bool {
        false
    }

    /// Receives the outcome of a connection's op, or of the wait that the op started.
    fn outcome(&mut self, connection: SessionId, outcome: Outcome);

    /// Receives a job's waiting or processing time when any client reserves or deletes it.
    fn time(&mut self, _: JobTime) {}

    /// Receives the same time with the job's tube and that tube's pool.
    fn tube_time(&mut self, _tube: &TubeName, _pool: Option<&TubeName>, _: JobTime) {}

    /// Receives each job that leaves the queue, or that an operator moves to the trash.
    fn deleted(&mut self, _: &Deletion<'_>) {}

    /// Receives a job failure that a tube's rules have counted.
    fn failed(&mut self, _: &FailureEvent) {}

    /// Receives a scheduled run that has put no job.
    fn run_missed(&mut self, _: &Queue, _tube: &TubeName, _: MissedRun) {}

    /// Receives the outcome of the operator action with this number.
    fn operated(&mut self, _number: u64, _: OperatorOutcome) {}

    /// True if this member serves the connection. Otherwise, cold bodies are not read for it.
    fn wants_bodies(&self, _: SessionId) -> bool {
        true
    }
}

/// An observer that discards everything, for replaying a log whose clients are gone.
#[derive(Clone, Copy, Debug)]
pub struct Nobody;

impl Observer for Nobody {
    fn before_op(&mut self, _: &Queue, _: SessionId) {}

    fn outcome(&mut self, _: SessionId, _: Outcome) {}

    fn wants_bodies(&self, _: SessionId) -> bool {
        false
    }
}
