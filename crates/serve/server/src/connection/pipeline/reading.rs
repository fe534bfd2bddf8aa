//! Answers the reads of a connection from the applied state, without the log.

use bytes::Buf;

use super::Pipeline;
use super::early::is_poll;
use super::limits::Limit;
use super::pending::{Pending, Stage};
use crate::context::{ReadContext, reads};
use beanpole_protocol::{Command, Reply, TubeName};
use beanpole_queue::{Op, Queue};
use beanpole_raft::{ReadId, Scope};

/// The first bytes of each reply with a list of tubes.
pub(super) const LIST_BEGINS: &[u8] = b"OK ";

impl Pipeline {
    /// Accepts a read.
    pub(crate) fn read(&mut self, command: Command) {
        let number = self.wire.number();
        let read = Pending::Read { number, command };
        self.counts.add(&read);
        // After a failover, a client repeats the reads that came before its blocked command.
        let is_later =
            |pending: &Pending| matches!(pending, Pending::Op(op) if op.waits_behind(number));
        match self.pending.iter().position(is_later) {
            Some(place) => self.pending.insert(place, read),
            None => self.pending.push_back(read),
        }
    }

    /// Outputs the first bytes of a list that waits for a permit, if the connection is half-closed. Only a write
    /// reveals whether such a client has disconnected.
    pub(crate) fn begin_list(&mut self) {
        if self.half_closed && self.begins_with_list() && !self.list_begun {
            self.list_begun = true;
            self.output.extend_from_slice(LIST_BEGINS);
        }
    }

    /// Removes the bytes of [`Self::begin_list`] from the output. Returns how many of them were already sent.
    pub(super) fn take_back_beginning(&mut self) -> usize {
        if !std::mem::take(&mut self.list_begun) {
            return 0;
        }
        let unsent = LIST_BEGINS.len().min(self.output.len());
        self.output.truncate(self.output.len() - unsent);
        LIST_BEGINS.len() - unsent
    }

    /// Returns a new read index request, if the reads or the op at the front need one. Reads need none if an op behind
    /// them is in flight, because they are answered just before that op is applied.
    pub(crate) fn ask_reads(&mut self) -> Option<(ReadId, Scope)> {
        if self.reads_asked > 0 {
            return None;
        }
        let reads = self.in_front().filter(|it| matches!(it, Pending::Read { .. })).count();
        let first_op = self.ops().next().map(|op| op.stage);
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

    /// Answers the reads at the front, because the op behind them is about to be applied. A list is skipped: no command
    /// is accepted after it, so the op can only be one that ends a wait.
    pub(crate) fn answer_before_op(&mut self, queue: &Queue, context: &ReadContext<'_>) {
        // The op being applied is an early op that precedes the reads, so the state may be too old for them.
        if self.early.unapplied > 0 {
            return;
        }
        // When the read budget is spent, the op waits, and this is called again.
        while self.begins_with_short_read() && !queue.is_read_budget_spent() {
            self.answer_first_read(queue, context);
        }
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

    fn begins_with_short_read(&self) -> bool {
        matches!(self.pending.front(), Some(Pending::Read { .. })) && !self.begins_with_list()
    }

    fn begins_with_list(&self) -> bool {
        let first = self.pending.front();
        matches!(first, Some(Pending::Read { command, .. }) if command.name().rules().is_list)
    }

    /// Answers the reads that waited for request `ask`, whose read index `queue` has reached. Later reads need a later
    /// index. Returns false if a list gets no permit, in which case it needs a new request too.
    pub(crate) fn answer_reads(
        &mut self,
        queue: &Queue,
        context: &ReadContext<'_>,
        ask: ReadId,
    ) -> bool {
        // The reads of an earlier request were already answered, just before an op that followed them.
        if ask != self.ask {
            return true;
        }
        if self.observes_own_early_ops() {
            // A failover or a slow commit has delayed the early ops, so the reads need another request.
            self.reads_asked = 0;
        }
        while self.reads_asked > 0 {
            if queue.is_read_budget_spent() {
                // With another request, the remaining reads take their turn after those of other connections.
                self.reads_asked = 0;
                break;
            }
            if !self.admit_list(queue, context) {
                self.reads_asked = 0;
                return false;
            }
            assert!(
                self.answer_first_read(queue, context) || queue.is_read_budget_spent(),
                "reads that wait for an index are in front"
            );
        }
        true
    }

    /// Decides the op at the front, if it waited for request `ask`, whose read index `queue` has reached. A poll that
    /// finds no job and a forbidden command are answered here. Returns the ops to submit: that op if it was not
    /// answered, and those behind it.
    pub(crate) fn answer_or_send_op(
        &mut self,
        queue: &Queue,
        context: &ReadContext<'_>,
        ask: ReadId,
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
        if reply.is_none() && is_poll(action) {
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

    /// Applies the result of an authorization to the ops behind it, so that they can share one log entry.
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

    /// Takes a permit if the first command asks for a list. Returns false if there is none.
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

    /// Answers the first command if it is a read, and then the commands behind it whose replies are known. Returns
    /// false if it is not a read, or has to wait for a body.
    fn answer_first_read(&mut self, queue: &Queue, context: &ReadContext<'_>) -> bool {
        let Some(Pending::Read { number, command }) = self.pending.front() else { return false };
        let tubes = self.early.tubes.clone();
        let context = &ReadContext { tubes: tubes.as_deref(), ..*context };
        let authorizer = self.authorizer();
        let refused = authorizer.and_then(|it| it.authorize_read(command, queue, context));
        let sees = |tube: &TubeName| self.authorizer.as_ref().is_none_or(|it| it.sees(tube));
        let reply = refused.unwrap_or_else(|| reads::answer(command, queue, context, &sees));
        if reply == Reply::InternalError && queue.awaits_body() {
            return false;
        }
        let number = *number;
        let begun = self.take_back_beginning();
        self.push_reply(number, &reply);
        self.output.advance(begun);
        self.pop_front();
        self.reads_asked = self.reads_asked.saturating_sub(1);
        self.answer_known(context.local);
        true
    }

    /// Drops the first command, whose list got no permit. Returns its number, so that the client can be told to retry.
    pub(crate) fn give_up_list(&mut self) -> u64 {
        match self.pop_front() {
            Some(Pending::Read { number, .. }) => number,
            other => unreachable!("a list that has no room is the first in line: {other:?}"),
        }
    }
}
