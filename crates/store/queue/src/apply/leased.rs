//! Leased sessions, which outlive their connections so that clients can fail over between members.
//!
//! While a connection is *attached*, a leased session behaves like any other. When the connection
//! or its member's incarnation ends, the session is *detached* and its lease starts to run. It
//! keeps its tubes, its reservations and its position among the waiters, but gets no jobs. The
//! session ends unless a client with its token attaches a new connection before the lease expires.
//! If its user has chosen no lease, the session lasts beyond it for as long as the holding rule leaves it a job.
//!
//! The client numbers its ops. Their outcomes are stored, without bodies, until it acknowledges
//! them, so a client that lost a reply can learn whether the command was applied. Late ops from the
//! previous connection are ignored.
//!
//! Sessions are looked up by the hash of their token. An attacker cannot choose the hash, so the
//! timing of a lookup reveals nothing about other tokens.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use beanpole_planted::{self as planted, Bug};
use beanpole_protocol::Reply;
use beanpole_protocol::trunk::{ANSWERED_OPEN_IF_LOST, LEASE_MILLIS_UNSET};

use super::tube_rules::EndedBy;
use crate::ids::{ConnectionNumber, Incarnation, JobId, LogicalTime, MemberId, SessionId};
use crate::level::Level;
use crate::log::{Numbered, Part, TokenHash, Turn};
use crate::state::outcome::{Attachment, KeptOutcome, Outcome};
use crate::state::validation::NUMBER_MAX;
use crate::state::work::Work;
use crate::state::{
    BlockedBy, Continuation, ExpiredSessions, Lease, Period, PersistedSession, Presence, Queue,
    SessionState, Timer,
};

/// The arguments of an `Attach` op.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Attach {
    pub(crate) token: TokenHash,
    pub(crate) lease_millis: u32,
    pub(crate) answered: u64,
    pub(crate) opens: bool,
}

impl PersistedSession {
    /// The session's lease. Panics if it has none.
    pub(super) fn lease_mut(&mut self) -> &mut Lease {
        self.lease.as_mut().expect("a leased session has a lease")
    }
}

impl Queue {
    /// True if any session is leased.
    pub fn has_leased_sessions(&self) -> bool {
        !self.leases.by_token.is_empty()
    }

    /// The session of a connection: the leased session that it is attached to, or else the one with
    /// the connection's own id.
    pub(crate) fn session_of(&self, connection: SessionId) -> SessionId {
        if self.leases.by_connection.is_empty() {
            return connection;
        }
        self.leases.by_connection.get(&connection).copied().unwrap_or(connection)
    }

    /// The connection of a session. `None` for a detached one.
    pub(crate) fn connection_of(&self, id: SessionId) -> Option<SessionId> {
        if id.is_leased() { self.sessions.get(&id)?.persisted.connection_of(id) } else { Some(id) }
    }

    /// The connection that receives a session's outcomes. `None` if it is detached, or if the
    /// connection's incarnation has ended.
    pub(super) fn address(&self, id: SessionId) -> Option<SessionId> {
        self.connection_of(id).filter(|connection| self.is_of_present_incarnation(*connection))
    }

    /// Attaches a connection to the leased session with this token, and detaches the previous one.
    /// Opens the session if it does not exist and the op asks for that.
    pub(super) fn attach(
        &mut self,
        connection: SessionId,
        attach: &Attach,
        work: &mut Work,
    ) -> Outcome {
        if self.sessions.contains(&connection) {
            return Reply::NotFound.into();
        }
        self.detach(connection);
        let attach = &self.resolve_reopening(attach);
        let found = self.leases.by_token.get(&attach.token).copied();
        let Some(id) = found.filter(|id| attach.opens || !self.is_revived(*id)) else {
            return self.open_leased(connection, attach);
        };
        if let Some(former) = self.connection_of(id) {
            self.detach(former);
            work.outcomes.push((former, Outcome::Detached));
        }
        self.stop_lease(id);
        let (turn, last, waiting) = self.change_lease(id, |lease, turn| {
            lease.millis = attach.lease_millis;
            lease.forget(attach.answered);
            (turn, lease.last, lease.waiting)
        });
        self.forget_lost_attempts(id);
        let kept = self.resolve_kept(id);
        self.join(id, connection);
        self.serve_attached(id, connection, work);
        Outcome::Attached(Box::new(Attachment { is_resumed: true, turn, last, waiting, kept }))
    }

    /// True if a delayed `open` may have created this session after the real one expired. It lacks the tubes and the
    /// outcomes that a resuming client relies on.
    fn is_revived(&self, id: SessionId) -> bool {
        let lease = self.session(id).persisted.lease.as_ref();
        lease.is_some_and(|it| it.last == 0 && self.expired_sessions.contains(&it.token))
    }

    /// Turns a request to open a session if its early opening was lost into an ordinary `open` or `resume`.
    fn resolve_reopening(&self, attach: &Attach) -> Attach {
        if attach.answered != ANSWERED_OPEN_IF_LOST || self.level < Level::EXPIRED_SESSIONS {
            return *attach;
        }
        let opens = !self.expired_sessions.may_contain(&attach.token, self.clock);
        Attach { answered: 0, opens, ..*attach }
    }

    /// Starts the record of expired sessions. It is complete only if there never was a leased session.
    pub(super) fn begin_recording_expiries(&mut self) {
        self.expired_sessions = Arc::new(match self.next.session {
            1 => ExpiredSessions::default(),
            _ => ExpiredSessions::beginning_at(self.clock),
        });
    }

    fn open_leased(&mut self, connection: SessionId, attach: &Attach) -> Outcome {
        if !attach.opens {
            self.session_epoch += u64::from(self.level >= Level::SESSION_EPOCHS);
            return Reply::NotFound.into();
        }
        if !self.has_room_for_leased() {
            return Reply::OutOfMemory.into();
        }
        let id = SessionId::leased(self.next.session);
        self.next.session += 1;
        let lease = Lease {
            token: attach.token,
            millis: attach.lease_millis,
            state: SessionState::Attached(connection),
            last: 0,
            waiting: None,
            kept: VecDeque::new(),
        };
        self.leases.by_token.insert(attach.token, id);
        self.leases.by_connection.insert(connection, id);
        self.open_session(id, Some(Box::new(lease)));
        Outcome::Attached(Box::default())
    }

    /// The stored outcomes for a resuming client. A reservation that has ended since is reported as
    /// `Gone`.
    fn resolve_kept(&self, id: SessionId) -> Vec<(u64, KeptOutcome)> {
        let session = self.session(id);
        let lease = session.persisted.lease.as_ref().expect("a leased session has a lease");
        let resolve = |(number, outcome): &(u64, KeptOutcome)| match outcome {
            KeptOutcome::Reserved { job } if !self.holds(id, *job) => (*number, KeptOutcome::Gone),
            other => (*number, *other),
        };
        lease.kept.iter().map(resolve).collect()
    }

    /// Binds a detached session to a connection, and restores its position if it is waiting.
    fn join(&mut self, id: SessionId, connection: SessionId) {
        let session = self.sessions.change(&id).expect("an attaching session exists");
        session.persisted.lease_mut().state = SessionState::Attached(connection);
        let member = self.members.change(&connection.member).expect("an op's member is known");
        member.add(&session.persisted);
        self.leases.by_connection.insert(connection, id);
        self.enqueue_waiter(id);
    }

    /// Delivers a job that became ready while the waiting session was detached, unless its new
    /// member's waiters are being skipped.
    fn serve_attached(&mut self, id: SessionId, connection: SessionId, work: &mut Work) {
        let BlockedBy::Reserve { sequence, .. } = self.session(id).persisted.blocked_by else {
            return;
        };
        let member = self.members.get(&connection.member).expect("an op's member is known");
        if !member.persisted.responsiveness.passed_over().contains(&sequence)
            && self.has_room()
            && let Some(job) = self.best_ready(id)
        {
            self.hand_over(job, id, work);
        }
    }

    /// Detaches a connection from its leased session, and starts the lease. Does nothing if it has
    /// no leased session.
    pub(super) fn detach(&mut self, connection: SessionId) {
        let Some(id) = self.leases.by_connection.get(&connection).copied() else { return };
        self.dequeue_waiter(id);
        self.leases.by_connection.remove(&connection);
        let is_living = self.is_of_present_incarnation(connection);
        let session = self.sessions.change(&id).expect("a detaching session exists");
        if is_living {
            let member = self.members.change(&connection.member).expect("its member is known");
            member.remove(&session.persisted);
        }
        let lease = session.persisted.lease_mut();
        let millis = if planted::is(Bug::LeaseForgotten) { 1 } else { lease.millis };
        let until = self.clock.after(Duration::from_millis(u64::from(millis)));
        lease.state = SessionState::Detached { until };
        self.deadlines.add(until, Timer::Lease(id));
    }

    /// Like [`Self::detach`], for a client whose process has ended.
    pub(super) fn disconnect(&mut self, connection: SessionId) {
        let Some(id) = self.leases.by_connection.get(&connection).copied() else { return };
        let lease = self.session_mut(id).persisted.lease_mut();
        // The end of any other lease means that the worker is gone. A resume sets the lease again.
        lease.millis -= u32::from(lease.millis == LEASE_MILLIS_UNSET);
        self.detach(connection);
    }

    /// The record that detaches the leased sessions of a silent member, if it has any.
    pub fn detachment_at(&self, member: MemberId) -> Option<Part> {
        let is_needed =
            self.level >= Level::HOLDING_RULE && self.silent_connection(member).is_some();
        is_needed.then_some(Part::DetachSessions { member })
    }

    /// Applies [`Part::DetachSessions`]. The leader proposes again what exceeds the quota.
    pub(super) fn detach_sessions(&mut self, member: MemberId, work: &mut Work) {
        while let Some(connection) = self.silent_connection(member).filter(|_| !work.is_used_up()) {
            self.detach_within_quota(connection, work);
            // If both the member and its client were only frozen, this makes the client resume.
            work.outcomes.push((connection, Outcome::Detached));
        }
    }

    /// The first connection of a member that is attached to a leased session, if the member is silent.
    fn silent_connection(&self, member: MemberId) -> Option<SessionId> {
        let status = self.member(member).filter(|status| !status.is_heard)?;
        self.first_attached(member, status.incarnation)
    }

    /// Cancels the lease timer of a detached session.
    fn stop_lease(&mut self, id: SessionId) {
        let persisted = &self.session(id).persisted;
        if let Some(SessionState::Detached { until }) = persisted.lease.as_ref().map(|it| it.state)
        {
            self.deadlines.remove(until, Timer::Lease(id));
        }
    }

    /// Follows the expiry of a lease. No client can attach during an outage of the whole cluster, so
    /// the lease restarts at the end of one.
    pub(super) fn fire_lease(&mut self, id: SessionId, at: LogicalTime, work: &mut Work) {
        work.spend(1);
        let session = self.session(id);
        let lease = session.persisted.lease.as_ref().expect("a leased session has a lease");
        let length = Duration::from_millis(u64::from(lease.millis));
        let restarted_until = self.returned.after(length);
        if at < restarted_until {
            return self.set_lease_timer(id, restarted_until);
        }
        let worker = self.presence_after(lease);
        let is_kept = |job: JobId| {
            worker.keeps_job(if self.job(job).is_overdue() { Period::Overrun } else { Period::Ttr })
        };
        // Overdue jobs come first, so the session keeps some job if it keeps its last one.
        let keeps_any = session.reserved.last().is_some_and(|(_, job)| is_kept(*job));
        match session.reserved.first().copied().filter(|_| keeps_any) {
            // The timer stays due, and fires again for the next job.
            Some((deadline, job)) if !is_kept(job) => self.time_out(job, deadline, work),
            // An operator may take the job meanwhile, and its TTR may be years.
            Some((deadline, _)) => self.set_lease_timer(id, deadline.min(self.clock.after(length))),
            None => {
                if lease.last > 0 && self.level >= Level::EXPIRED_SESSIONS {
                    let token = lease.token;
                    Arc::make_mut(&mut self.expired_sessions).add(&token, self.clock);
                }
                self.close(id, EndedBy::Server, work);
            }
        }
    }

    /// What is known of a worker whose session has been detached for its whole lease.
    fn presence_after(&self, lease: &Lease) -> Presence {
        let is_only_silent = lease.millis == LEASE_MILLIS_UNSET
            && self.level >= Level::HOLDING_RULE
            && !planted::is(Bug::SilenceFreesJobs);
        if is_only_silent { Presence::Silent } else { Presence::Gone }
    }

    fn set_lease_timer(&mut self, id: SessionId, until: LogicalTime) {
        self.stop_lease(id);
        self.session_mut(id).persisted.lease_mut().state = SessionState::Detached { until };
        self.deadlines.add(until, Timer::Lease(id));
    }

    /// Removes a closing session's lease, with its timer and its index entries.
    pub(super) fn forget_lease(&mut self, id: SessionId) {
        self.stop_lease(id);
        let Some(lease) = self.session_mut(id).persisted.lease.take() else { return };
        self.tables.kept_outcomes -= lease.kept.len() as u64;
        self.leases.by_token.remove(&lease.token);
        if let Some(connection) = lease.connection() {
            self.leases.by_connection.remove(&connection);
        }
    }

    /// Detaches the leased sessions of a member's incarnations up to and including `last`. A
    /// continuation takes over if the quota runs out.
    pub(super) fn begin_detaching(&mut self, member: MemberId, last: Incarnation, work: &mut Work) {
        if !self.detach_incarnations(member, last, work) {
            self.add_continuation(Continuation::DetachIncarnations { member, last });
        }
    }

    /// Detaches such sessions until the quota is used up. Returns true when none is left.
    pub(super) fn detach_incarnations(
        &mut self,
        member: MemberId,
        last: Incarnation,
        work: &mut Work,
    ) -> bool {
        while let Some(connection) = self.first_attached(member, last) {
            if work.is_used_up() {
                return false;
            }
            self.detach_within_quota(connection, work);
        }
        true
    }

    /// The first connection of a member's incarnations up to `last` that is attached to a leased session.
    fn first_attached(&self, member: MemberId, last: Incarnation) -> Option<SessionId> {
        let connection = |incarnation, connection| SessionId { member, incarnation, connection };
        let first = connection(Incarnation(0), ConnectionNumber(0));
        let last = connection(last, ConnectionNumber(u64::MAX));
        self.leases.by_connection.range(first..=last).next().map(|(found, _)| *found)
    }

    fn detach_within_quota(&mut self, connection: SessionId, work: &mut Work) {
        self.spend_visit(self.session_of(connection), work);
        self.detach(connection);
    }

    /// True if an op may be applied to this session. A numbered op needs a leased session and a
    /// number that has not been applied, and an unnumbered op needs an ordinary session. Numbers
    /// above [`NUMBER_MAX`] are rejected, because a restore would refuse them.
    pub(super) fn is_in_place(&self, id: SessionId, numbered: Option<Numbered>) -> bool {
        let Some(numbered) = numbered else { return !id.is_leased() };
        let lease = self.sessions.get(&id).and_then(|session| session.persisted.lease.as_ref());
        lease.is_some_and(|lease| (lease.last + 1..=NUMBER_MAX).contains(&numbered.number))
    }

    /// Stores the outcome of a numbered op, and drops those that the op acknowledges.
    pub(super) fn keep_outcome(&mut self, id: SessionId, numbered: Numbered, outcome: &Outcome) {
        self.change_lease(id, |lease, _| {
            lease.forget(numbered.answered);
            match (outcome, KeptOutcome::of(outcome)) {
                (Outcome::Waiting, _) => lease.waiting = Some(numbered.number),
                (_, Some(kept)) => lease.keep(numbered.number, kept),
                _ => return,
            }
            lease.last = numbered.number;
        });
    }

    /// Stores `outcome` if it ends the wait of a leased session.
    pub(super) fn keep_end_of_wait(&mut self, id: SessionId, outcome: &Outcome) {
        let waiting = self.sessions.get(&id).and_then(|it| it.persisted.lease.as_ref()?.waiting);
        let (Some(number), Some(kept)) = (waiting, KeptOutcome::of(outcome)) else { return };
        self.change_lease(id, |lease, _| {
            lease.waiting = None;
            lease.keep(number, kept);
        });
    }

    /// Lets the last op of a leased session be applied again under its number.
    pub(super) fn forget_last_outcome(&mut self, id: SessionId) {
        self.change_lease(id, |lease, _| {
            let last = lease.last;
            if lease.kept.pop_back_if(|(number, _)| *number == last).is_some() {
                lease.last -= 1;
            }
        });
    }

    /// Changes a lease, and updates the count of stored outcomes.
    fn change_lease<R>(&mut self, id: SessionId, change: impl FnOnce(&mut Lease, Turn) -> R) -> R {
        let session = self.sessions.change(&id).expect("a leased session is a session");
        let turn = session.persisted.turn;
        let lease = session.persisted.lease_mut();
        self.tables.kept_outcomes -= lease.kept.len() as u64;
        let changed = change(lease, turn);
        self.tables.kept_outcomes += lease.kept.len() as u64;
        changed
    }

    /// The number of leased sessions.
    pub(crate) fn leased_sessions(&self) -> u64 {
        self.leases.by_token.len() as u64
    }
}
