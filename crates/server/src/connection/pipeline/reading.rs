//! The reads of a connection: they are answered from the applied state, without the log.

use bytes::Buf;

use super::Pipeline;
use super::early::is_poll;
use super::limits::Limit;
use super::pending::{Pending, Stage};
use crate::context::{ReadContext, reads};
use beanpole_protocol::{Command, TubeName};
use beanpole_queue::{Op, Queue};
use beanpole_raft::{Ask, Scope};

/// The first bytes of each reply with a list of tubes.
pub(super) const LIST_BEGINS: &[u8] = b"OK ";

impl Pipeline {
    /// Accepts a read.
    pub(crate) fn read(&mut self, command: Command) {
        let number = self.wire.number();
        let read = Pending::Read { number, command };
        self.counts.add(&read);
        // After a move, a client repeats reads that came before the command that waits.
        let is_later =
            |pending: &Pending| matches!(pending, Pending::Op(op) if op.waits_behind(number));
        match self.pending.iter().position(is_later) {
            Some(place) => self.pending.insert(place, read),
            None => self.pending.push_back(read),
        }
    }

    /// Sends the first bytes of a list that waits for room, if the client will send no more. Whether such a
    /// client is gone shows only when the server sends something.
    pub(crate) fn begin_list(&mut self) {
        if self.half_closed && self.begins_with_list() && !self.list_begun {
            self.list_begun = true;
            self.output.extend_from_slice(LIST_BEGINS);
        }
    }

    /// Removes the beginning of a list from the output. Returns how many bytes of it were sent already.
    pub(super) fn take_back_beginning(&mut self) -> usize {
        if !std::mem::take(&mut self.list_begun) {
            return 0;
        }
        let unsent = LIST_BEGINS.len().min(self.output.len());
        self.output.truncate(self.output.len() - unsent);
        LIST_BEGINS.len() - unsent
    }

    /// Returns the number of a new read index request if the reads or the poll at the front need one. Reads need
    /// none if an op after them is on its way: they are answered just before that is applied.
    pub(crate) fn ask_reads(&mut self) -> Option<(Ask, Scope)> {
        if self.reads_asked > 0 {
            return None;
        }
        let reads = self.in_front().filter(|it| matches!(it, Pending::Read { .. })).count();
        let first_op = self.pending.iter().find_map(|pending| match pending {
            Pending::Op(op) => Some(op.stage),
            Pending::Read { .. } | Pending::Answer { .. } | Pending::RefusedPut { .. } => None,
        });
        self.reads_asked = match first_op {
            // The reads before it come first.
            Some(Stage::AwaitsReadIndex) => reads.max(1),
            Some(Stage::Sent) => 0,
            _ => reads,
        };
        (self.reads_asked > 0).then(|| {
            self.ask.0 += 1;
            (self.ask, if self.observes_own_early_ops() { Scope::ALL } else { self.observed() })
        })
    }

    /// What the reads at the front can observe.
    fn observed(&self) -> Scope {
        self.in_front().fold(Scope::NOTHING, |scope, pending| match pending {
            Pending::Read { command, .. } => scope | reads::scope(command),
            _ => scope,
        })
    }

    fn observes_own_early_ops(&self) -> bool {
        self.early.unapplied > 0 && self.observed() != Scope::NOTHING
    }

    /// Answers the reads at the front, because the op after them is about to be applied. A list is not
    /// answered: no command is accepted after it, so this op can only be one that was sent to end a wait.
    pub(crate) fn answer_before_op(&mut self, queue: &Queue, context: &ReadContext<'_>) {
        // An op that was answered early came before the reads, so its entry may be older than they are.
        if self.early.unapplied > 0 {
            return;
        }
        while !self.begins_with_list() && self.answer_first_read(queue, context) {}
        if let Some(Pending::Op(op)) = self.pending.front() {
            self.limit = Limit::before(op.name, queue, context.session);
        }
    }

    /// Answers a `list-tubes-watched` that is the only pending command. Only the session changes its own tubes, so
    /// this needs no read index. A long list takes the usual path, which bounds its memory.
    pub(crate) fn answer_watched(&mut self, queue: &Queue, context: &ReadContext<'_>) {
        if self.early.tubes.is_some() || queue.session_tubes(context.session).is_some() {
            self.answer_first_read(queue, context);
        }
    }

    fn begins_with_list(&self) -> bool {
        let first = self.pending.front();
        matches!(first, Some(Pending::Read { command, .. }) if command.name().rules().is_list)
    }

    /// Answers the reads for which request `ask` has fetched the read index: `queue` has applied the log up to
    /// it. Later reads need a later index. Returns false if there is no room for a list: it needs a new
    /// request, too.
    pub(crate) fn answer_reads(
        &mut self,
        queue: &Queue,
        context: &ReadContext<'_>,
        ask: Ask,
    ) -> bool {
        // The reads of an earlier request were answered before an op that followed them.
        if ask != self.ask {
            return true;
        }
        if self.observes_own_early_ops() {
            // A failover or a slow commit has delayed them, so the reads need another request.
            self.reads_asked = 0;
        }
        while self.reads_asked > 0 {
            if !self.admit_list(queue, context) {
                self.reads_asked = 0;
                return false;
            }
            assert!(
                self.answer_first_read(queue, context),
                "reads that wait for an index are in front"
            );
        }
        true
    }

    /// Looks at the state for the op at the front, for which request `ask` has fetched the read index. Answers a
    /// poll that finds nothing, and a command without the right for it. Returns the ops to send: else that one,
    /// and those after it.
    pub(crate) fn answer_or_send_op(
        &mut self,
        queue: &Queue,
        context: &ReadContext<'_>,
        ask: Ask,
    ) -> Vec<Op> {
        let Some(Pending::Op(op)) = self.pending.front_mut() else { return Vec::new() };
        if op.stage != Stage::AwaitsReadIndex || ask != self.ask || self.has_ended {
            return Vec::new();
        }
        self.reads_asked = 0;
        let tubes = self.early.tubes.clone();
        let context = &ReadContext { tubes: tubes.as_deref(), ..*context };
        let action = op.action.as_mut().expect("the action of an unsent op is kept");
        let mut reply = match (op.need.take(), &mut self.authorizer) {
            (Some(need), Some(authorizer)) => {
                authorizer.authorize_op(&need, action, queue, context)
            }
            _ => None,
        };
        if reply.is_none() && self.early.is_allowed && is_poll(action) {
            let polled = queue.poll(context.session, context.tubes, context.now);
            reply = polled.inspect(|_| context.local.count(op.name));
        }
        match reply {
            Some(reply) => self.answered(&reply, context.local),
            None => self.counts.set_stage(op, Stage::Deferred),
        }
        self.clear_needs();
        self.send_deferred()
    }

    /// Applies the result of a look to the ops behind it, so that they can share one log entry.
    fn clear_needs(&mut self) {
        let Some(authorizer) = &mut self.authorizer else { return };
        for pending in &mut self.pending {
            if let Pending::Op(op) = pending
                && authorizer
                    .follow(op.action.as_ref().expect("the action of an unsent op is kept"))
            {
                op.need = None;
            }
        }
    }

    /// Returns false if the first command is a list for which there is no room.
    fn admit_list(&mut self, queue: &Queue, context: &ReadContext<'_>) -> bool {
        let Some(Pending::Read { command, .. }) = self.pending.front() else { return true };
        if !command.name().rules().is_list {
            return true;
        }
        assert!(self.list.is_none(), "no command is accepted after a list until it is sent");
        let measure = || reads::list_bytes(command, queue, context.session);
        self.list = context.lists.admit(measure);
        self.list.is_some()
    }

    /// Answers the first command if it is a read, and those after it whose replies are known. Returns false if
    /// the first is no read.
    fn answer_first_read(&mut self, queue: &Queue, context: &ReadContext<'_>) -> bool {
        let Some(Pending::Read { number, command }) = self.pending.front() else { return false };
        let tubes = self.early.tubes.clone();
        let context = &ReadContext { tubes: tubes.as_deref(), ..*context };
        let authorizer = self.authorizer();
        let refused = authorizer.and_then(|it| it.authorize_read(command, queue, context));
        let sees = |tube: &TubeName| self.authorizer.as_ref().is_none_or(|it| it.sees(tube));
        let reply = refused.unwrap_or_else(|| reads::answer(command, queue, context, &sees));
        let number = *number;
        let begun = self.take_back_beginning();
        self.push_reply(number, &reply);
        self.output.advance(begun);
        self.pop_front();
        self.reads_asked = self.reads_asked.saturating_sub(1);
        self.answer_known(context.local);
        true
    }

    /// Drops the first command, because there is no room for its list. Returns its number, so that the client
    /// can be told to repeat it.
    pub(crate) fn give_up_list(&mut self) -> u64 {
        match self.pop_front() {
            Some(Pending::Read { number, .. }) => number,
            other => unreachable!("a list that has no room is the first in line: {other:?}"),
        }
    }
}
