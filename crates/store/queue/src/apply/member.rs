//! Members and their incarnations, as the log records them.
//!
//! A member is enrolled, has one incarnation after another, and may be removed. Its entry is kept
//! forever, so that no id is reused. When an incarnation ends, its waiters get no more jobs. Its
//! sessions' reserved jobs are released within the work quota, either at once or after a grace
//! period. For unresponsive members, see `hearing`.

use std::time::Duration;

use beanpole_planted::{self as planted, Bug};

use super::tube_rules::EndedBy;
use crate::ids::{ConnectionNumber, Incarnation, MemberId, OpNumber, SessionId};
use crate::state::work::Work;
use crate::state::{
    Continuation, Member, MemberState, PersistedMember, Queue, Responsiveness, Timer,
};

/// The status of a member and its latest incarnation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MemberStatus {
    /// The latest incarnation, or 0 before the first.
    pub incarnation: Incarnation,
    /// The last applied op of that incarnation, or 0 before the first.
    pub last: OpNumber,
    /// True if the incarnation has ended, so that its ops are ignored.
    pub is_over: bool,
    /// False while the log marks the member as unresponsive. A new incarnation starts as
    /// responsive.
    pub is_heard: bool,
    /// True if the member was removed. It cannot start another incarnation.
    pub is_removed: bool,
}

impl Queue {
    /// The id for a new member: one more than the greatest so far, starting at 1.
    pub fn next_member(&self) -> MemberId {
        let greatest = self.members.iter().next_back().map_or(0, |(id, _)| id.0);
        MemberId(greatest.saturating_add(1))
    }

    /// The members that have not been removed, in order of their ids.
    pub fn members(&self) -> impl Iterator<Item = MemberId> {
        let present = |member: &Member| member.persisted.state != MemberState::Removed;
        self.members.iter().filter(move |(_, member)| present(member)).map(|(id, _)| *id)
    }

    /// The status of a member; `None` if it is unknown.
    pub fn member(&self, member: MemberId) -> Option<MemberStatus> {
        let persisted = self.members.get(&member)?.persisted;
        Some(MemberStatus {
            incarnation: persisted.incarnation,
            last: persisted.last,
            is_over: persisted.state != MemberState::Living,
            is_heard: persisted.responsiveness != Responsiveness::Silent,
            is_removed: persisted.state == MemberState::Removed,
        })
    }

    pub(crate) fn member_mut(&mut self, id: MemberId) -> &mut Member {
        self.members.change(&id).expect("a session's member is known")
    }

    /// True if the connection belongs to its member's live incarnation.
    pub(crate) fn is_of_present_incarnation(&self, connection: SessionId) -> bool {
        let member = self.members.get(&connection.member).expect("a connection's member is known");
        member.persisted.is_alive(connection.incarnation)
    }

    /// True if a client can still receive the outcome of the session's wait. After its incarnation
    /// has ended, only the client of a leased session can.
    pub(super) fn is_answered(&self, session: SessionId) -> bool {
        session.is_leased() || self.is_of_present_incarnation(session)
    }

    pub(super) fn enrol(&mut self, id: MemberId) {
        if !self.members.contains(&id) {
            let persisted = PersistedMember::new(Incarnation(0), MemberState::Over);
            self.members.insert(id, Member::new(persisted));
        }
    }

    /// Starts an incarnation, which ends all earlier ones.
    ///
    /// Without a grace period, their sessions end now. Otherwise they all end together when it
    /// expires, or when an earlier grace period does if that is later, so that none is cut short.
    pub(super) fn open_incarnation(
        &mut self,
        id: MemberId,
        incarnation: Incarnation,
        grace: Duration,
        work: &mut Work,
    ) {
        let mut persisted = PersistedMember::new(incarnation, MemberState::Living);
        let Some(member) = self.members.get(&id) else {
            self.members.insert(id, Member::new(persisted));
            return;
        };
        let before = member.persisted;
        if before.state == MemberState::Removed || before.incarnation >= incarnation {
            return;
        }
        if planted::is(Bug::IdsReused) {
            self.next.job = self.next.job.saturating_sub(64).max(1);
        }
        self.stop_grace(id);
        let graced = !grace.is_zero() && self.first_session(id, before.incarnation).is_some();
        if graced {
            let until = self.clock.after(grace).max(before.grace_until.unwrap_or_default());
            persisted.grace_until = Some(until);
            self.deadlines.add(until, Timer::Grace(id));
        }
        *self.member_mut(id) = Member::new(persisted);
        self.begin_detaching(id, before.incarnation, work);
        if !graced {
            self.begin_ending_incarnations(id, before.incarnation, work);
        }
    }

    /// Ends an incarnation, if it is the member's live one.
    pub(super) fn end_incarnation(
        &mut self,
        id: MemberId,
        incarnation: Incarnation,
        work: &mut Work,
    ) {
        if self.members.get(&id).is_some_and(|member| member.persisted.is_alive(incarnation)) {
            self.leave(id, MemberState::Over, work);
        }
    }

    /// Removes a member. An unknown one is recorded as removed too.
    pub(super) fn remove_member(&mut self, id: MemberId, work: &mut Work) {
        self.enrol(id);
        self.leave(id, MemberState::Removed, work);
    }

    /// Ends the latest incarnation, and any grace period of earlier ones: once a later incarnation
    /// has ended, no client of an earlier one remains.
    fn leave(&mut self, id: MemberId, state: MemberState, work: &mut Work) {
        self.stop_grace(id);
        let member = self.member_mut(id);
        let persisted = PersistedMember { state, ..member.persisted };
        *member = Member::new(persisted);
        self.begin_detaching(id, persisted.incarnation, work);
        self.begin_ending_incarnations(id, persisted.incarnation, work);
    }

    /// Ends the sessions of a member's earlier incarnations when their grace period expires.
    pub(super) fn fire_grace(&mut self, id: MemberId, work: &mut Work) {
        work.spend(1);
        self.stop_grace(id);
        let present = self.member_mut(id).persisted.incarnation;
        // Timers may use only half of the quota, so a continuation does the work. It runs right
        // after them.
        if let Some(last) = present.0.checked_sub(1).map(Incarnation)
            && self.first_session(id, last).is_some()
        {
            self.add_continuation(Continuation::EndIncarnations { member: id, last });
        }
    }

    fn stop_grace(&mut self, id: MemberId) {
        if let Some(until) = self.member_mut(id).persisted.grace_until.take() {
            self.deadlines.remove(until, Timer::Grace(id));
        }
    }

    fn begin_ending_incarnations(&mut self, id: MemberId, last: Incarnation, work: &mut Work) {
        if !self.end_incarnations(id, last, work) {
            self.add_continuation(Continuation::EndIncarnations { member: id, last });
        }
    }

    /// Ends the sessions of a member's incarnations up to and including `last`, until the quota is
    /// used up. Returns true when none is left.
    pub(super) fn end_incarnations(
        &mut self,
        id: MemberId,
        last: Incarnation,
        work: &mut Work,
    ) -> bool {
        while let Some(session) = self.first_session(id, last) {
            if work.is_used_up() {
                return false;
            }
            if !self.session(session).persisted.closing {
                let tubes = self.begin_end(session);
                work.spend(1 + tubes);
            }
            if !self.release_reserved(session, EndedBy::Server, work) {
                return false;
            }
        }
        true
    }

    /// The first session of a member's incarnations up to `last`.
    fn first_session(&self, id: MemberId, last: Incarnation) -> Option<SessionId> {
        let session = |incarnation, connection| SessionId { member: id, incarnation, connection };
        let first = session(Incarnation(0), ConnectionNumber(0));
        let last = session(last, ConnectionNumber(u64::MAX));
        self.sessions.range(first..=last).next().map(|(session, _)| *session)
    }
}
