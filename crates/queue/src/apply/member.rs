//! Members and their incarnations.
//!
//! A member is enrolled, begins one incarnation after the other, and may be removed. It stays in the
//! table for ever, so that no number is given twice. When an incarnation ends, its waiting sessions get
//! no more jobs. The jobs of its sessions are ready again at once or after a grace, in slices.
//! `hearing` is about members that fall silent.

use std::time::Duration;

use beanpole_planted::{self as planted, Bug};

use super::tube_rules::EndedBy;
use crate::ids::{ConnectionNumber, Incarnation, MemberId, OpNumber, SessionId};
use crate::state::work::Work;
use crate::state::{
    Continuation, Member, MemberState, PersistedMember, Queue, Responsiveness, Timer,
};

/// The status of a member and of its present incarnation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MemberStatus {
    /// The present or last incarnation; 0 before the first.
    pub incarnation: Incarnation,
    /// The last op of it that was applied; 0 before the first.
    pub last: OpNumber,
    /// The incarnation is over: none of its ops is applied any more.
    pub is_over: bool,
    /// The member is not silent, as far as the log says. A new incarnation is not.
    pub is_heard: bool,
    /// The member was removed, and begins no more incarnations.
    pub is_removed: bool,
}

impl Queue {
    /// The number for a newcomer: one more than the greatest that was ever given, from 1.
    pub fn next_member(&self) -> MemberId {
        let greatest = self.members.iter().next_back().map_or(0, |(id, _)| id.0);
        MemberId(greatest.saturating_add(1))
    }

    /// The members that are known and were not removed, in order.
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

    /// Whether the incarnation of the connection is not over.
    pub(crate) fn is_of_present_incarnation(&self, connection: SessionId) -> bool {
        let member = self.members.get(&connection.member).expect("a connection's member is known");
        member.persisted.is_alive(connection.incarnation)
    }

    /// Whether a client may still ask for the outcome of the session's wait. If the incarnation is
    /// over, only the client of a leased session may.
    pub(super) fn is_answered(&self, session: SessionId) -> bool {
        session.is_leased() || self.is_of_present_incarnation(session)
    }

    pub(super) fn enrol(&mut self, id: MemberId) {
        if !self.members.contains(&id) {
            let persisted = PersistedMember::new(Incarnation(0), MemberState::Over);
            self.members.insert(id, Member::new(persisted));
        }
    }

    /// Begins an incarnation. The earlier ones are over. Without a grace, their sessions end now. With
    /// one, they all end together after it, or later if an earlier grace lasts longer: each session
    /// keeps its jobs for its own grace at least.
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

    /// Ends this incarnation of a member, if it is the present one.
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

    /// Removes a member. One that was unknown is known from now on, as removed.
    pub(super) fn remove_member(&mut self, id: MemberId, work: &mut Work) {
        self.enrol(id);
        self.leave(id, MemberState::Removed, work);
    }

    /// Ends the present incarnation, and with it earlier ones that have a grace: if a later incarnation
    /// is over, no client of an earlier one is left.
    fn leave(&mut self, id: MemberId, state: MemberState, work: &mut Work) {
        self.stop_grace(id);
        let member = self.member_mut(id);
        let persisted = PersistedMember { state, ..member.persisted };
        *member = Member::new(persisted);
        self.begin_detaching(id, persisted.incarnation, work);
        self.begin_ending_incarnations(id, persisted.incarnation, work);
    }

    /// The grace of a member's earlier incarnations is over.
    pub(super) fn fire_grace(&mut self, id: MemberId, work: &mut Work) {
        work.spend(1);
        self.stop_grace(id);
        let present = self.member_mut(id).persisted.incarnation;
        // Left to a continuation, which has its turn right after the timers: a timer may use only its
        // half of the quota.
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

    /// Ends sessions of a member's incarnations up to `last`. Returns true when none is left.
    pub(crate) fn end_incarnations(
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
