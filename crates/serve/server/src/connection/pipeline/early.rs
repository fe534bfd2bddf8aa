//! Replies that need no commit: to changes of a session's tubes, and to polls that find no job.
//!
//! These paths are taken only when the connection has no other pending command. The local queue then has all ops of
//! the session except its early ones, so the reply can be predicted.

use std::sync::Arc;

use beanpole_protocol::trunk::EARLY_REPLIES_MAX;
use beanpole_protocol::{CommandName, Reply};
use beanpole_queue::{Action, EarlyAction, JobId, Op, Queue, SessionId, SessionTubes, Wait};
use beanpole_system::simulated::reached;
use bytes::BytesMut;

use super::pending::{Pending, PendingOp, Stage};
use super::{Flow, Pipeline};
use crate::context::LocalCounters;

impl Pipeline {
    /// True if the next command could be answered without a commit.
    pub(crate) fn may_answer_early(&self) -> bool {
        self.pending.is_empty() && self.flow == Flow::Free
    }

    /// Accepts a `use`, `watch` or `ignore` as an early op. Returns `None`, and changes nothing, if it has to be an
    /// ordinary one.
    pub(crate) fn early_op(
        &mut self,
        name: CommandName,
        action: &Action,
        (queue, session): (&Queue, SessionId),
    ) -> Option<Op> {
        if queue.takes_paused_tube(action) {
            return None;
        }
        self.accept_early(name, action, (queue, session), |_| true)
    }

    /// Accepts a `use`, `watch` or `ignore` that the client has answered with the line `predicted`, and confirms that
    /// at once. The queue never refuses an early op, and applies it before all later ones. Returns `None`, and changes
    /// nothing, if that reply cannot be guaranteed.
    pub(crate) fn predicted_op(
        &mut self,
        (name, action): (CommandName, &Action),
        predicted: &[u8],
        state: (&Queue, SessionId),
        local: &LocalCounters,
    ) -> Option<Op> {
        let op = self.accept_early(name, action, state, |reply| {
            let mut line = BytesMut::new();
            reply.encode(&mut line);
            line == predicted
        })?;
        self.early.unsequenced += 1;
        self.answer_early(local);
        Some(op)
    }

    fn accept_early(
        &mut self,
        name: CommandName,
        action: &Action,
        (queue, session): (&Queue, SessionId),
        is_expected: impl FnOnce(&Reply) -> bool,
    ) -> Option<Op> {
        if self.early.unapplied >= EARLY_REPLIES_MAX {
            return None;
        }
        let mut tubes = match &self.early.tubes {
            Some(tubes) => SessionTubes::clone(tubes),
            None => queue.session_tubes(session)?,
        };
        let (early, reply) = tubes.predict(action).filter(|(_, reply)| is_expected(reply))?;
        self.early.predicted = Some(Box::new((tubes, reply)));
        self.accept(action);
        let number = self.wire.number();
        self.push(Pending::Op(PendingOp::new(Stage::Sent, name, number, 0)));
        Some(self.sign(number, Action::Early(early)))
    }

    /// Answers the pending early op, which the leader has sequenced. Returns the ops that waited for it.
    pub(crate) fn sequenced(&mut self, local: &LocalCounters) -> Vec<Op> {
        if self.early.unsequenced > 0 {
            self.early.unsequenced -= 1;
            return Vec::new();
        }
        self.answer_early(local);
        self.send_deferred()
    }

    fn answer_early(&mut self, local: &LocalCounters) {
        let Some(predicted) = self.early.predicted.take() else { return };
        let (tubes, reply) = *predicted;
        self.early.tubes = Some(Arc::new(tubes));
        reached("early reply");
        self.early.unapplied += 1;
        self.answered(&reply, local);
    }

    /// The op by which the session gives up its overdue jobs: a reserve that cannot bring a job, because ids begin at 1.
    /// The client has not asked for it, so it counts as answered. `None` while another op is in flight.
    pub(crate) fn give_up_overdue(&mut self) -> Option<Op> {
        if !self.may_answer_early() || self.early.unapplied > 0 || self.has_ended {
            return None;
        }
        self.early.unapplied = 1;
        Some(self.sign_plain(Action::ReserveJob { job: JobId(0) }))
    }

    /// Records that the session was opened by an early op, whose outcome is still to come.
    pub(crate) fn opened_early(&mut self, is_sequenced: bool) {
        (self.early.unapplied, self.early.unsequenced) = (1, usize::from(!is_sequenced));
        self.authorizer.iter_mut().for_each(|authorizer| authorizer.begin_session());
    }

    /// True if `action` is a poll that finds nothing in the local queue, so that a read will probably answer it.
    pub(crate) fn is_empty_poll(
        &self,
        action: &Action,
        (queue, session): (&Queue, SessionId),
    ) -> bool {
        is_poll(action) && queue.poll(session, self.early.tubes.as_deref(), queue.now()).is_some()
    }

    /// The early op that ends the session, if the end changes no job.
    pub(crate) fn early_end(&self, queue: &Queue, session: SessionId) -> Option<Action> {
        (self.may_answer_early() && !queue.holds_jobs(session))
            .then_some(Action::Early(EarlyAction::Close))
    }
}

pub(super) fn is_poll(action: &Action) -> bool {
    matches!(action, Action::Reserve { wait: Wait::Seconds(0), .. })
}
