//! Members that become unresponsive, and their recovery.
//!
//! The waiters of an unresponsive member are skipped, but stay in the wait queues, so the change
//! costs the same for one waiter as for ten thousand. When the member responds again, its waiters
//! are revisited in order, within the work quota, and get any jobs that are ready for them. Each
//! one is skipped until it has been revisited.

use crate::ids::{Incarnation, MemberId, SessionId};
use crate::state::work::Work;
use crate::state::{Continuation, Queue, Responsiveness};

impl Queue {
    /// Records that a member has become unresponsive, or responds again. Ignored unless
    /// `incarnation` is its live one.
    pub(super) fn hear(
        &mut self,
        id: MemberId,
        incarnation: Incarnation,
        is_heard: bool,
        work: &mut Work,
    ) {
        let Some(member) =
            self.members.get(&id).filter(|member| member.persisted.is_alive(incarnation))
        else {
            return;
        };
        let was_heard = member.persisted.responsiveness != Responsiveness::Silent;
        if was_heard == is_heard {
            return;
        }
        let before = self.next.wait;
        self.member_mut(id).persisted.responsiveness = if is_heard {
            Responsiveness::Returning { from: 0, before }
        } else {
            Responsiveness::Silent
        };
        if is_heard && !self.return_on(id, work) {
            self.add_continuation(Continuation::Return { member: id });
        }
    }

    /// Revisits the waiters of a member that responds again. Returns true when none is left.
    pub(super) fn return_on(&mut self, id: MemberId, work: &mut Work) -> bool {
        while let Some((sequence, session)) = self.next_to_look_at(id) {
            if work.is_used_up() {
                return false;
            }
            if let Responsiveness::Returning { from, .. } =
                &mut self.member_mut(id).persisted.responsiveness
            {
                *from = sequence + 1;
            }
            self.spend_visit(session, work);
            if let Some(job) = self.best_ready(session) {
                self.hand_over(job, session, work);
            }
        }
        let responsiveness = &mut self.member_mut(id).persisted.responsiveness;
        // In the meantime, it may have become unresponsive again or started a new incarnation.
        if matches!(responsiveness, Responsiveness::Returning { .. }) {
            *responsiveness = Responsiveness::Heard;
        }
        true
    }

    fn next_to_look_at(&self, id: MemberId) -> Option<(u64, SessionId)> {
        // Revisiting is pointless without a ready job. It is also unnecessary at the limit on
        // reserved jobs, because waiters are served when a reservation ends.
        if self.job_counts.ready == 0 || !self.has_room() {
            return None;
        }
        let member = self.members.get(&id).expect("a member that returns is known");
        let Responsiveness::Returning { from, before } = member.persisted.responsiveness else {
            return None;
        };
        let (sequence, connection) = member.waiters.range(from..before).next()?;
        let incarnation = member.persisted.incarnation;
        let connection = SessionId { member: id, incarnation, connection: *connection };
        Some((*sequence, self.session_of(connection)))
    }
}
