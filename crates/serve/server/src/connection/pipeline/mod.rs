//! Orders the commands and replies of one connection, without I/O.
//!
//! Many ops of a connection can be in flight, but replies keep the order of the commands. A read sees all earlier ops
//! of its connection and no later one. If a `reserve` blocks, the ops that were submitted after it return `Deferred`,
//! and are resubmitted when the wait is over (see [`Turn`]).

mod early;
mod early_ops;
mod identity;
mod known_tubes;
mod limits;
mod pending;
mod reading;
#[cfg(test)]
mod tests;
mod unreadable;

use std::collections::VecDeque;
use std::sync::atomic::Ordering;

use beanpole_protocol::trunk::ChannelNumber;
use beanpole_protocol::{Command, CommandName, PutKey, Reply};
use bytes::{Buf, BytesMut};

use self::early_ops::EarlyOps;
pub(super) use self::identity::Identity;
use self::known_tubes::KnownTubes;
use self::limits::Limit;
use self::pending::{Counts, Pending, PendingOp, Stage};
use super::authorizer::{Authorizer, Decision, Need};
use super::buffer::give_up_empty;
use super::pending_key::PendingKey;
use super::wire::Wire;
use crate::context::{ListPass, LocalCounters};
use beanpole_planted::{self as planted, Bug};
use beanpole_queue::{Action, ConnectionNumber, Numbered, Op, Outcome, Turn};
use beanpole_raft::ReadId;
use beanpole_system::simulated::reached;

/// The most unanswered commands of one connection.
pub(super) const PENDING_MAX: usize = 256;

/// The most reads among them, because a reply may be much longer than its command. After a list of tubes, nothing is
/// accepted until the list is sent.
const READS_MAX: usize = 8;

/// The most reserves and kicks among them. The reply to a reserve has a body.
const RESERVES_MAX: usize = 64;

/// A connection with this much unsent output, bytes, is not read from.
pub(super) const OUTPUT_BYTES_MAX: usize = 64 << 10;

/// The most bytes of job bodies that one connection has in flight to the log.
pub(super) const BODY_BYTES_MAX: usize = 256 << 10;

/// The most memory that an empty output buffer keeps, bytes.
const OUTPUT_BYTES_KEPT_MAX: usize = 4 << 10;

/// The most capacity that the queue of pending commands keeps while it is empty.
const PENDING_KEPT_MAX: usize = 16;

/// Whether new ops are submitted at once, or held back.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Flow {
    /// New ops are submitted at once.
    #[default]
    Free,
    /// An op is blocked. Ops that were submitted after it return `Deferred`, and new ones are held back.
    Waiting,
    /// New ops are held back, either because the wait is over but some deferred ops have not returned yet, or because
    /// an op waits for a read index.
    Draining,
}

/// The commands of one connection, or of one channel of a trunk.
#[derive(Debug, Default)]
pub(super) struct Pipeline {
    connection: ConnectionNumber,
    wire: Wire,
    /// An op was accepted, so there is a session to end.
    is_numbered: bool,
    has_answered: bool,
    turn: Turn,
    flow: Flow,
    pending: VecDeque<Pending>,
    counts: Counts,
    output: BytesMut,
    /// The permit for the list in the output.
    list: Option<ListPass>,
    /// How many reads at the front wait for the read index that was requested last.
    reads_asked: usize,
    /// The id of that request.
    ask: ReadId,
    /// The first command asks for a list, and [`reading::LIST_BEGINS`] is in the output or was sent.
    list_begun: bool,
    half_closed: bool,
    /// The op that ends the session was submitted: no op may follow.
    has_ended: bool,
    /// The key for the next put.
    pub(super) key: Option<PendingKey>,
    tubes: KnownTubes,
    limit: Limit,
    early: EarlyOps,
    /// A put has succeeded, so the queue counts this connection as a producer.
    has_put: bool,
    /// All its puts were refused, so this member counts it as a producer locally.
    refused_producer: bool,
    /// The client's permissions; `None`: it may do everything.
    pub(super) authorizer: Option<Box<Authorizer>>,
    pub(super) identity: Identity,
}

impl Pipeline {
    /// The pipeline of a new connection.
    pub(super) fn new(connection: ConnectionNumber) -> Self {
        Self { connection, tubes: KnownTubes::of_new_session(), ..Self::default() }
    }

    /// Sets the client's permissions.
    pub(super) fn with_authorizer(self, authorizer: Option<Authorizer>) -> Self {
        Self { authorizer: authorizer.map(Box::new), ..self }
    }

    /// The client's permissions; `None`: it may do everything.
    pub(super) fn authorizer(&self) -> Option<&Authorizer> {
        self.authorizer.as_deref()
    }

    /// Authorizes a command that is not a read.
    pub(super) fn authorize(&mut self, command: &Command, local: &LocalCounters) -> Decision {
        match &mut self.authorizer {
            Some(authorizer) => authorizer.authorize(command, self.tubes.used(), local),
            None => Decision::Allowed,
        }
    }

    /// The pipeline of a channel with an attached session. `waiting` is the number of its blocked command.
    pub(super) fn of_channel(
        connection: ConnectionNumber,
        channel: ChannelNumber,
        turn: Turn,
        waiting: Option<u64>,
    ) -> Self {
        let wire = Wire::of_channel(channel);
        let mut pipeline = Self { connection, wire, turn, is_numbered: true, ..Self::default() };
        if let Some(number) = waiting {
            let waiting = PendingOp::new(Stage::Waiting, CommandName::Reserve, number, 0);
            pipeline.push(Pending::Op(waiting));
            pipeline.flow = Flow::Waiting;
        }
        pipeline
    }

    /// The number of the connection or channel at this member.
    pub(super) fn connection(&self) -> ConnectionNumber {
        self.connection
    }

    /// Sets the number of the channel's next command.
    pub(super) fn begin_command(&mut self, next: Numbered) {
        self.wire.begin_command(next);
    }

    /// Whether an op was accepted, so that there is a session to end.
    pub(super) fn is_numbered(&self) -> bool {
        self.is_numbered
    }

    /// Takes the output, and the permit for a list in it. The caller must hold the permit until the list is sent.
    pub(super) fn take_output(&mut self) -> (BytesMut, Option<ListPass>) {
        // The empty part of a split buffer would keep all of its memory, for as long as a worker runs its job.
        let is_large = self.output.capacity() > OUTPUT_BYTES_KEPT_MAX;
        let output = if is_large { std::mem::take(&mut self.output) } else { self.output.split() };
        let list = self.list.take();
        self.sent(0);
        (output, list)
    }

    fn push(&mut self, pending: Pending) {
        self.counts.add(&pending);
        self.pending.push_back(pending);
    }

    fn pop_front(&mut self) -> Option<Pending> {
        let first = self.pending.pop_front()?;
        self.counts.remove(&first);
        Some(first)
    }

    /// Whether no more commands may be accepted for now. While memory `is_short`, the limit is one command that may get
    /// a body, or one unsent reply.
    pub(super) fn is_full(&self, is_short: bool) -> bool {
        let Counts { reads, lists, blockers, body_bytes, .. } = self.counts;
        lists > 0
            || self.list.is_some()
            || self.pending.len() >= PENDING_MAX
            || reads >= READS_MAX
            || blockers >= RESERVES_MAX
            || self.output.len() >= OUTPUT_BYTES_MAX
            || body_bytes >= BODY_BYTES_MAX
            || is_short && (reads + blockers > 0 || !self.output.is_empty())
    }

    /// How many pending commands may get a reply with a body, also after a wait.
    pub(super) fn bodies(&self) -> usize {
        self.counts.bodies
    }

    /// Whether a pending command may reserve a job.
    pub(super) fn awaits_job(&self) -> bool {
        self.counts.bodies > self.counts.reads
    }

    /// How many replies with bodies are expected soon. Commands behind a blocked one do not count, because it may block
    /// forever.
    pub(super) fn bodies_awaited(&self) -> usize {
        if self.is_waiting() { self.in_front().count() } else { self.counts.bodies }
    }

    /// The commands before the first op.
    fn in_front(&self) -> impl Iterator<Item = &Pending> {
        self.pending.iter().take_while(|pending| !matches!(pending, Pending::Op(_)))
    }

    /// The unanswered ops, oldest first.
    fn ops(&self) -> impl DoubleEndedIterator<Item = &PendingOp> {
        self.pending.iter().filter_map(|it| if let Pending::Op(op) = it { Some(op) } else { None })
    }

    /// The memory of commands and replies, bytes. Each expected reply with a body counts `reply_bytes`, except for the
    /// first. The bodies of submitted puts are charged to the outbox instead.
    pub(super) fn held_bytes(&self, reply_bytes: u64) -> u64 {
        let Counts { reads, blockers, deferred, body_bytes, .. } = self.counts;
        let held_bodies = if deferred > 0 { body_bytes } else { 0 };
        let pending = self.pending.capacity() * size_of::<Pending>();
        let bytes = pending
            + self.output.capacity()
            + held_bodies
            + self.tubes.bytes()
            + self.early.bytes();
        bytes as u64 + (reads + blockers).saturating_sub(1) as u64 * reply_bytes
    }

    /// Whether the connection has had no command yet.
    pub(super) fn is_fresh(&self) -> bool {
        !self.is_numbered && self.is_idle() && self.wire == Wire::Plain && !self.has_answered
    }

    /// Whether all commands are answered, and the replies sent.
    pub(super) fn is_idle(&self) -> bool {
        self.pending.is_empty() && self.output.is_empty()
    }

    /// Whether a command is blocked: a `reserve` without a job, or a long `kick` that needs more entries.
    pub(super) fn is_waiting(&self) -> bool {
        self.flow == Flow::Waiting
    }

    /// Replies ready to be sent.
    pub(super) fn output(&self) -> &[u8] {
        &self.output
    }

    /// Removes the first `count` bytes of the output, which were sent.
    pub(super) fn sent(&mut self, count: usize) {
        self.output.advance(count);
        if !self.output.is_empty() {
            return;
        }
        give_up_empty(&mut self.output, OUTPUT_BYTES_KEPT_MAX);
        if self.pending.is_empty() && self.pending.capacity() > PENDING_KEPT_MAX {
            self.pending = VecDeque::new();
        }
        self.list = None;
    }

    /// The reply to a `use` or `watch` that is known to change nothing.
    pub(super) fn repeated(&self, action: &Action) -> Option<Reply> {
        // A channel's client keeps a bounded history of these replies, and this one must not evict an early reply.
        let is_counted = self.wire != Wire::Plain
            && (self.early.unapplied > 0 || self.early.predicted.is_some());
        self.tubes.repeated(action).filter(|_| !is_counted)
    }

    /// Accepts a command that changes the queue by `action`. Returns the op to submit, or `None` if it is held back.
    /// `need` is a permission that remains to be checked against the replicated state.
    pub(super) fn op(
        &mut self,
        name: CommandName,
        action: Action,
        need: Option<Need>,
        is_empty_poll: bool,
    ) -> Option<Op> {
        self.accept(&action);
        if need.is_some() && matches!(action, Action::Reserve { .. }) {
            // Authorization may make it drop a forbidden `default` from the watched tubes.
            self.tubes.forget_watched();
        }
        let number = self.wire.number();
        let stage = match self.flow {
            Flow::Waiting | Flow::Draining => Stage::Deferred,
            Flow::Free if need.is_some() || is_empty_poll => {
                self.flow = Flow::Draining;
                Stage::AwaitsReadIndex
            }
            Flow::Free => Stage::Sent,
        };
        let mut op = PendingOp::new(stage, name, number, action.body_bytes());
        if stage != Stage::Sent {
            (op.action, op.need) = (Some(action), need.map(Box::new));
            self.push(Pending::Op(op));
            return None;
        }
        op.action = (self.counts.blockers > 0 || name.rules().may_wait).then(|| action.clone());
        self.push(Pending::Op(op));
        Some(self.sign(number, action))
    }

    /// The op that identifies the worker, if it is due. Call this after submitting another op.
    pub(super) fn identity_op(&mut self) -> Option<Op> {
        let action = self.identity.take().filter(|_| !self.has_ended)?;
        Some(self.sign_plain(action))
    }

    /// Tracks what an accepted op will do to the session.
    fn accept(&mut self, action: &Action) {
        self.is_numbered = true;
        if let Some(authorizer) = &mut self.authorizer {
            authorizer.follow(action);
        }
        self.tubes.accepted(action, self.pending.is_empty());
    }

    /// Accepts a command whose reply is already known. `stats` counts it as `counts` when its turn comes.
    pub(super) fn answer(
        &mut self,
        reply: Reply,
        counts: Option<CommandName>,
        local: &LocalCounters,
    ) {
        let number = self.wire.number();
        self.pending.push_back(Pending::Answer { number, reply, counts });
        self.answer_known(local);
    }

    /// Sets the key for the next put.
    pub(super) fn set_key(&mut self, key: PutKey) {
        // A channel repeats the key with each retry of its put, which must find the hash of the body.
        if self.key.as_ref().is_none_or(|pending| pending.key != key) {
            self.key = Some(PendingKey::new(key));
        }
    }

    /// Accepts a put that is refused. As in beanstalkd, it counts in `cmd-put`, and its client as a
    /// producer.
    pub(super) fn refused_put(&mut self, reply: Reply, local: &LocalCounters) {
        let number = self.wire.number();
        self.key = None;
        self.pending.push_back(Pending::RefusedPut { number, reply });
        self.answer_known(local);
    }

    /// Stops counting this connection as a producer whose puts were all refused: it ends, or one was accepted.
    pub(super) fn forget_refused(&mut self, local: &LocalCounters) {
        if std::mem::take(&mut self.refused_producer) {
            local.refused_producers.fetch_sub(1, Ordering::Relaxed);
        }
    }

    /// Records that the client will send no more. Returns the op that ends the wait of a blocked command. Later calls
    /// return `None`, because a client can repeat this without limit.
    pub(super) fn half_close(&mut self) -> Option<Op> {
        if std::mem::replace(&mut self.half_closed, true) {
            return None;
        }
        // A reserve that is not applied yet must stop too, or a later put could go to a client that has left.
        let may_wait = self.is_waiting() || self.counts.blockers > 0;
        may_wait.then(|| self.sign_plain(Action::StopWaiting))
    }

    /// Whether the client is known to send no more.
    pub(super) fn is_half_closed(&self) -> bool {
        self.half_closed
    }

    /// Returns the op that ends the session right after the last command, before the replies are sent. Returns none if
    /// a read, a reserve or an op that may have to be resubmitted still needs the session.
    pub(super) fn end_early(&mut self, end: Action) -> Option<Op> {
        let Counts { reads, sent, deferred, blockers, .. } = self.counts;
        let may_return = if self.flow == Flow::Free { 0 } else { sent };
        let is_reserve = |op: &PendingOp| op.name.rules().may_wait && op.name.rules().has_body;
        // A final reserve of a half-closed connection does not block, so it does not delay the end.
        let ends_in_wait = self.half_closed && self.ops().next_back().is_some_and(is_reserve);
        if self.has_ended
            || reads + deferred + may_return > 0
            || blockers > usize::from(ends_in_wait)
        {
            return None;
        }
        self.end(end)
    }

    /// Returns the op that ends the session by `end`, unless there is no session or it has already ended.
    pub(super) fn end(&mut self, end: Action) -> Option<Op> {
        let ends = self.is_numbered && !std::mem::replace(&mut self.has_ended, true);
        ends.then(|| Op::plain(self.connection, Turn(0), end))
    }

    /// Handles the outcome of an op. Returns the ops that follow from it.
    pub(super) fn outcome(&mut self, outcome: Outcome, local: &LocalCounters) -> Vec<Op> {
        if self.early.absorb_outcome() {
            return Vec::new();
        }
        match outcome {
            Outcome::Waiting => return self.wait_begins().into_iter().collect(),
            Outcome::Deferred => self.deferred(),
            Outcome::Unreadable { job } => {
                return self.pass_over(job, local);
            }
            Outcome::Reply(Reply::Inserted(id)) => {
                self.has_put = true;
                self.forget_refused(local);
                let is_hidden = planted::is(Bug::RefusedButDone) && id.is_multiple_of(64);
                let reply = if is_hidden { Reply::OutOfMemory } else { Reply::Inserted(id) };
                self.answered(&reply, local);
            }
            Outcome::Reply(reply) => self.answered(&reply, local),
            Outcome::Reserved { job, body } => {
                self.answered(&Reply::Reserved { id: job.0, body: body.here() }, local);
            }
            Outcome::Attached(_) | Outcome::Detached | Outcome::Closed => {
                unreachable!("none of these ends a command")
            }
        }
        self.send_deferred()
    }

    fn sign(&self, number: u64, mut action: Action) -> Op {
        if let Action::Reserve { half_closed, .. }
        | Action::ReserveIgnoringDefault { half_closed, .. } = &mut action
        {
            *half_closed = self.half_closed;
        }
        if let Some(authorizer) = &self.authorizer {
            action = authorizer.restrict(action);
        }
        Op { numbered: self.wire.place_of(number), ..self.sign_plain(action) }
    }

    /// An op without a command number.
    fn sign_plain(&self, action: Action) -> Op {
        Op::plain(self.connection, self.turn, action)
    }

    fn push_reply(&mut self, number: u64, reply: &Reply) {
        self.has_answered = true;
        self.wire.push_reply(number, reply, &mut self.output);
    }

    /// Marks the first op as blocked. Returns the op that ends the wait, if the client will send no more.
    fn wait_begins(&mut self) -> Option<Op> {
        let Some(Pending::Op(first)) = self.pending.front_mut() else {
            unreachable!("an op that waits is the first of its connection");
        };
        assert_eq!(first.stage, Stage::Sent, "an op waits once");
        self.counts.set_stage(first, Stage::Waiting);
        self.flow = Flow::Waiting;
        self.turn.0 = self.turn.0.wrapping_add(1);
        (self.half_closed && !self.has_ended).then(|| self.sign_plain(Action::StopWaiting))
    }

    fn deferred(&mut self) {
        let sent = self.pending.iter_mut().find_map(|pending| match pending {
            Pending::Op(op) if op.stage == Stage::Sent => Some(op),
            _ => None,
        });
        let op = sent.expect("an op that comes back as deferred was sent");
        assert!(op.action.is_some(), "the action of an op after one that may wait is kept");
        reached("op deferred");
        self.counts.set_stage(op, Stage::Deferred);
    }

    /// Outputs the reply to the first op, and the known replies behind it.
    fn answered(&mut self, reply: &Reply, local: &LocalCounters) {
        let place = self.in_front().count();
        let Some(Pending::Op(op)) = self.pending.remove(place) else {
            unreachable!("a reply belongs to the first op: {reply:?}");
        };
        assert_ne!(op.stage, Stage::Deferred, "an op with an outcome was sent");
        assert!(place == 0 || op.stage == Stage::Waiting, "reads before an op are answered first");
        if op.stage == Stage::Waiting {
            self.flow = Flow::Draining;
        }
        self.tubes.answered(reply);
        std::mem::take(&mut self.limit).report(op.name, reply, &local.refusals);
        self.push_reply(op.number, reply);
        self.counts.remove(&Pending::Op(op));
        self.answer_known(local);
    }

    /// Returns the held-back ops for submission, once the wait is over and no op is in flight.
    fn send_deferred(&mut self) -> Vec<Op> {
        if self.flow != Flow::Draining || self.counts.sent > 0 || self.awaits_read_index() {
            return Vec::new();
        }
        self.flow = Flow::Free;
        let mut actions = Vec::new();
        let mut blocked = false;
        for pending in &mut self.pending {
            let Pending::Op(op) = pending else { continue };
            if op.need.is_some() {
                self.counts.set_stage(op, Stage::AwaitsReadIndex);
                self.flow = Flow::Draining;
                break;
            }
            self.counts.set_stage(op, Stage::Sent);
            let action = op.action.take().expect("the action of a deferred op is kept");
            blocked |= op.name.rules().may_wait;
            op.action = blocked.then(|| action.clone());
            actions.push((op.number, action));
        }
        let identity = if actions.is_empty() { None } else { self.identity_op() };
        actions
            .into_iter()
            .map(|(number, action)| self.sign(number, action))
            .chain(identity)
            .collect()
    }

    /// Whether the first unsubmitted op waits for a read index.
    fn awaits_read_index(&self) -> bool {
        self.ops().map(|op| op.stage).find(|stage| *stage != Stage::Sent)
            == Some(Stage::AwaitsReadIndex)
    }

    fn answer_known(&mut self, local: &LocalCounters) {
        let is_answer = |pending: &mut Pending| {
            matches!(pending, Pending::Answer { .. } | Pending::RefusedPut { .. })
        };
        while let Some(answer) = self.pending.pop_front_if(is_answer) {
            match answer {
                Pending::Answer { number, reply, counts } => {
                    if let Some(name) = counts {
                        local.count(name);
                    }
                    self.push_reply(number, &reply);
                }
                Pending::RefusedPut { number, reply } => {
                    local.count(CommandName::Put);
                    if !self.has_put && !std::mem::replace(&mut self.refused_producer, true) {
                        local.refused_producers.fetch_add(1, Ordering::Relaxed);
                    }
                    self.push_reply(number, &reply);
                }
                Pending::Op(_) | Pending::Read { .. } => unreachable!("it is an answer"),
            }
        }
    }
}
