//! The state of a trunk under its lock: the channels, and the output.

mod commands;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use beanpole_coordination::versions::ClientTooOld;
use beanpole_protocol::Reply;
use beanpole_protocol::trunk::{
    ANSWERED_OPEN_IN_EPOCH, ChannelNumber, ClientFrame, FrameError, LEASE_MILLIS_UNSET,
    MemberFrame, Token,
};
use bytes::{Buf, BytesMut};
use sha2::{Digest, Sha256};

use super::channel::{Attached, Channel, Early, ROOM_PAUSE, RawCommand, Stage};
use super::sequence::PutOff;
use super::subscription::Subscription;
use crate::connection::Connection;
use crate::connection::authorizer::Authorizer;
use crate::connection::buffer::give_up_empty;
use crate::connection::pipeline::Pipeline;
use crate::context::{CHANNEL_BYTES, Client, Contact, ListPass, ReadContext, ServerContext};
use beanpole_metrics::Cause;
use beanpole_planted::{self as planted, Bug};
use beanpole_queue::{
    Action, Attachment, ConnectionNumber, EarlyAction, KeptOutcome, Numbered, Op, Outcome, Queue,
    TokenHash, Turn,
};
use beanpole_raft::ReadId;
use beanpole_system::simulated::reached;

/// The most channels of one trunk.
const CHANNELS_MAX: usize = 64 << 10;

/// The most memory that an empty output buffer keeps, bytes.
const OUTPUT_BYTES_KEPT_MAX: usize = 64 << 10;

/// A protocol violation by the client, which closes its trunk.
#[derive(Debug, thiserror::Error)]
pub(super) enum Breach {
    /// The input is not a valid frame.
    #[error(transparent)]
    Frame(#[from] FrameError),
    /// Its release is not supported.
    #[error(transparent)]
    TooOld(#[from] ClientTooOld),
    /// It has opened a channel that exists.
    #[error("channel {0} is in use")]
    InUse(u32),
    /// A command number did not increase.
    #[error(
        "command {number} of channel {channel} is out of sequence: the previous one was {last}"
    )]
    Number { channel: u32, number: u64, last: u64 },
    /// It has sent too many commands before its session was attached.
    #[error("too many commands before channel {0} has a session")]
    Early(u32),
    /// A payload is not exactly one command, or the command is not allowed on a channel.
    #[error("the payload of command {number} on channel {channel} is not exactly one command")]
    Payload { channel: u32, number: u64 },
}

/// How far the op that attaches a session has come.
enum Opening {
    /// It is an early op in the outbox, which the session epoch fences.
    Submitted,
    /// It is an early op that the leader has sequenced.
    Sequenced,
    Applied(Attachment),
}

/// What a trunk's task shares with the apply path.
pub(super) struct TrunkState {
    server: Arc<ServerContext>,
    channels: BTreeMap<ConnectionNumber, Channel>,
    /// How many replies with bodies its channels still expect.
    bodies: usize,
    /// The channels by the numbers that the client gave them.
    numbers: BTreeMap<ChannelNumber, ConnectionNumber>,
    output: BytesMut,
    /// The permits for the lists in the output.
    lists: Vec<ListPass>,
    /// It is in the list of connections to flush after this batch of the log.
    pub(super) touched: bool,
    /// The task is not polling for input, so a flush has to wake it.
    pub(super) asleep: bool,
    /// The socket has accepted some output since this was last checked.
    pub(super) has_sent: bool,
    /// The trunk's charge to the connection memory, without that of its channels, bytes.
    counted_bytes: u64,
    /// Input that is not decoded yet, bytes.
    pub(super) input_bytes: usize,
    /// The client's permissions; `None`: it may do everything.
    authorizer: Option<Authorizer>,
    /// The release that the client has reported, which it does before its first session.
    version: Option<String>,
    /// The client has said that it outlives this trunk.
    is_given_up: bool,
    subscription: Subscription,
    contact: Contact,
}

impl TrunkState {
    /// A trunk without channels. Its sessions will have the permissions of `transport`.
    pub(super) fn new(transport: &Connection, contact: Contact) -> Self {
        let server = Arc::clone(&transport.server);
        let mut output = BytesMut::new();
        Reply::Trunk { member: server.member(), job_size_max: server.job_size_max() }
            .encode(&mut output);
        Self {
            server,
            channels: BTreeMap::new(),
            bodies: 0,
            numbers: BTreeMap::new(),
            output,
            lists: Vec::new(),
            touched: false,
            asleep: false,
            has_sent: false,
            counted_bytes: 0,
            input_bytes: 0,
            subscription: Subscription::default(),
            contact,
            version: None,
            is_given_up: false,
            authorizer: transport
                .with_state(|state| state.pipeline.authorizer().map(Authorizer::for_another)),
        }
    }

    pub(super) fn output_bytes(&self) -> usize {
        self.output.len()
    }

    pub(super) fn has_sessions(&self) -> bool {
        !self.channels.is_empty()
    }

    /// Whether all commands except blocked ones are answered, and the replies sent.
    pub(super) fn is_idle(&self) -> bool {
        self.output.is_empty() && self.channels.values().all(Channel::is_idle)
    }

    /// Writes as much of the output as the socket accepts.
    pub(super) fn send(&mut self, transport: &Connection) {
        let count = transport.write_some(&self.output);
        self.output.advance(count);
        self.has_sent |= count > 0;
        if self.output.is_empty() {
            self.lists.clear();
            give_up_empty(&mut self.output, OUTPUT_BYTES_KEPT_MAX);
        }
    }

    /// Updates the trunk's charge to the connection memory, without that of its channels.
    pub(super) fn count(&mut self) {
        let bytes = (self.output.capacity() + self.input_bytes) as u64;
        self.server.clients.count(&mut self.counted_bytes, bytes);
    }

    /// Tells the client that the members or this member's offer have changed.
    pub(super) fn update_view(&mut self) {
        self.subscription.update(&self.server.views, self.authorizer.as_ref(), &mut self.output);
    }

    /// Appends the statistics of the jobs that were reserved in the last batch.
    pub(super) fn push_reserved_stats(&mut self) {
        self.subscription.push_stats(&self.server, &mut self.output);
    }

    /// Accepts one frame.
    pub(super) fn accept(
        &mut self,
        trunk: &Arc<dyn Client>,
        frame: ClientFrame,
    ) -> Result<(), Breach> {
        match frame {
            ClientFrame::Open { channel, token, lease_millis } => {
                self.begin(trunk, channel, attach(token, lease_millis, 0, true), None)?;
            }
            ClientFrame::Resume { channel, token, lease_millis, answered }
                if answered >= ANSWERED_OPEN_IN_EPOCH =>
            {
                let epoch = Some(answered - ANSWERED_OPEN_IN_EPOCH);
                self.begin(trunk, channel, attach(token, lease_millis, 0, true), epoch)?;
            }
            ClientFrame::Resume { channel, token, lease_millis, answered } => {
                self.begin(trunk, channel, attach(token, lease_millis, answered, false), None)?;
            }
            ClientFrame::Do { channel, number, answered, payload } => {
                let numbered = Numbered { number, answered };
                self.accept_command(channel, RawCommand { numbered, payload })?;
            }
            ClientFrame::Stop { channel } => self.stop(channel),
            ClientFrame::Close { channel } => self.close(channel),
            ClientFrame::Ping(number) => {
                self.subscription.ping(number);
                self.update_view();
                // A member that cannot commit sends no pong, so that the client fails over.
                if self.server.lease.keeps_up() {
                    self.push(&MemberFrame::Pong(number));
                }
            }
        }
        Ok(())
    }

    /// Begins a channel. With an `epoch`, the client sends commands without waiting for the reply.
    fn begin(
        &mut self,
        trunk: &Arc<dyn Client>,
        channel: ChannelNumber,
        attach: Action,
        epoch: Option<u64>,
    ) -> Result<(), Breach> {
        if self.numbers.contains_key(&channel) {
            return Err(Breach::InUse(channel.0));
        }
        if self.channels.len() >= CHANNELS_MAX || !self.server.clients.has_room_for_channel() {
            self.server.local.refusals.report(Cause::Connections, None, None);
            self.push(&MemberFrame::Refused { channel });
            return Ok(());
        }
        let Action::Attach { token, opens, lease_millis, .. } = attach else {
            unreachable!("a channel begins by attaching a session")
        };
        ClientTooOld::check(self.version.as_deref())?;
        if self.waits_on_forbidden_tube(&token) {
            // After `lapsed`, the client could conclude that the session was never opened, and repeat its commands.
            self.push(&MemberFrame::Closed { channel });
            return Ok(());
        }
        let number = self.server.clients.add_channel(trunk);
        self.numbers.insert(channel, number);
        let early = self.server.if_early(|queue| {
            let open = match epoch {
                None => EarlyAction::Open { token, lease_millis },
                Some(_) if queue.session_epoch() != epoch => return None,
                Some(epoch) => EarlyAction::OpenInEpoch { token, lease_millis, epoch },
            };
            (opens && !queue.has_leased_session(&token)).then_some(Action::Early(open))
        });
        let is_fenced = epoch.is_some() && early.is_some();
        let needs_retry = epoch.is_some() && !is_fenced && !planted::is(Bug::OpeningUnfenced);
        let mut begun = Channel::new(number, channel, token, opens, needs_retry);
        begun.has_unset_lease = lease_millis == LEASE_MILLIS_UNSET;
        self.server.clients.count(&mut begun.counted_bytes, CHANNEL_BYTES);
        self.channels.insert(number, begun);
        self.contact.set_sessions(self.channels.len());
        let resuming = self.authorizer.as_ref().filter(|_| early.is_none());
        if let Some(rescope) = resuming.map(|it| it.rescope(token)) {
            self.server.submit(Op::plain(number, Turn(0), rescope));
        }
        self.server.submit(Op::plain(number, Turn(0), early.unwrap_or(attach)));
        if is_fenced {
            reached("session opened with its commands");
            return self.attached(number, Opening::Submitted);
        }
        Ok(())
    }

    /// Whether the session is blocked on a tube that the client may not work on. Attaching it could reserve a job.
    /// [`Self::before_op`] would withhold that job, but Laravel would count the reservation as a failed attempt.
    fn waits_on_forbidden_tube(&self, token: &TokenHash) -> bool {
        let Some(authorizer) = &self.authorizer else { return false };
        let may_resume = self.server.try_read_local(|queue| {
            let scope = queue.session_scope(token).filter(|scope| scope.is_waiting)?;
            Some(authorizer.may_resume(&scope, &self.server.local))
        });
        may_resume == Some(false)
    }

    fn find(&mut self, channel: ChannelNumber) -> Option<&mut Channel> {
        self.channels.get_mut(self.numbers.get(&channel)?)
    }

    fn stop(&mut self, channel: ChannelNumber) {
        let server = Arc::clone(&self.server);
        match self.find(channel).map(|found| &mut found.stage) {
            Some(Stage::Attaching(early)) => early.has_stopped = true,
            Some(Stage::Attached(attached)) => server.submit_all(attached.pipeline.half_close()),
            Some(Stage::Closing { .. }) | None => {}
        }
    }

    /// Ends a session. The channel counts towards the limit until the end is in the log, so that a client that opens
    /// and closes channels in a loop cannot flood the log.
    fn close(&mut self, channel: ChannelNumber) {
        let server = Arc::clone(&self.server);
        let Some(found) = self.find(channel) else {
            return self.push(&MemberFrame::Closed { channel });
        };
        match &mut found.stage {
            Stage::Attaching(early) => early.closes = true,
            Stage::Attached(attached) => {
                let end = attached.end(&server);
                found.stage = Stage::Closing { is_early: end.is_early() };
                let number = found.number;
                self.await_bodies(number, 0);
                self.channel_changed(number);
                server.submit(Op::plain(number, Turn(0), end));
            }
            Stage::Closing { .. } => {}
        }
    }

    /// Handles the outcome of an op of a channel.
    pub(super) fn outcome(
        &mut self,
        number: ConnectionNumber,
        outcome: Outcome,
    ) -> Result<(), Breach> {
        let Some(found) = self.channels.get_mut(&number) else { return Ok(()) };
        let channel = found.channel;
        let last_word = match (&mut found.stage, outcome) {
            (Stage::Attaching(early), Outcome::Attached(session)) if early.is_forbidden => {
                // A session with unreported outcomes must survive for its lease, in case this reply is lost.
                let stays = !session.kept.is_empty();
                let end = if stays { Action::Detach } else { Action::Close };
                self.server.submit(Op::plain(number, Turn(0), end));
                MemberFrame::Closed { channel }
            }
            (Stage::Attaching(_), Outcome::Attached(attachment)) => {
                return self.attached(number, Opening::Applied(*attachment));
            }
            (Stage::Attaching(_), Outcome::Reply(Reply::OutOfMemory)) => {
                self.server.local.refusals.report(Cause::SessionsLimit, None, None);
                MemberFrame::Refused { channel }
            }
            (_, Outcome::Detached) => MemberFrame::Moved { channel },
            (Stage::Attaching(_), _) => MemberFrame::Lapsed { channel },
            (Stage::Closing { .. }, Outcome::Closed) => MemberFrame::Closed { channel },
            // The client expects no replies for a session that it has closed.
            (Stage::Closing { .. }, _) => return Ok(()),
            (Stage::Attached(attached), outcome) => {
                if let Outcome::Reserved { job, .. } = &outcome {
                    self.subscription.reserved(number, channel, *job, attached.waits_since);
                }
                self.server.submit_all(attached.outcome(&self.server, outcome));
                self.channel_changed(number);
                return Ok(());
            }
        };
        self.forget(number);
        self.push(&last_word);
        Ok(())
    }

    /// Answers the early op of a channel, which the leader has sequenced.
    pub(super) fn sequenced(&mut self, number: ConnectionNumber) -> Result<(), Breach> {
        let Some(found) = self.channels.get_mut(&number) else { return Ok(()) };
        let channel = found.channel;
        match &mut found.stage {
            Stage::Attaching(_) => return self.attached(number, Opening::Sequenced),
            Stage::Attached(attached) => {
                self.server.submit_all(attached.pipeline.sequenced(&self.server.local));
                self.channel_changed(number);
            }
            Stage::Closing { is_early: true } => {
                self.forget(number);
                self.push(&MemberFrame::Closed { channel });
            }
            Stage::Closing { is_early: false } => {}
        }
        Ok(())
    }

    /// Moves a channel to the stage `Attached`.
    fn attached(&mut self, number: ConnectionNumber, opening: Opening) -> Result<(), Breach> {
        let found = self.channels.get_mut(&number).expect("the caller has found the channel");
        let channel = found.channel;
        let is_sequenced = matches!(opening, Opening::Sequenced);
        let (is_early, Attachment { is_resumed, turn, last, waiting, kept }) = match opening {
            Opening::Applied(attachment) => (false, attachment),
            Opening::Submitted | Opening::Sequenced => (true, Attachment::default()),
        };
        let authorizer = self.authorizer.as_ref().map(Authorizer::for_another);
        let mut pipeline =
            Pipeline::of_channel(number, channel, turn, waiting).with_authorizer(authorizer);
        if is_early {
            pipeline.opened_early(is_sequenced);
        }
        let needs_retry = matches!(&found.stage, Stage::Attaching(early) if early.needs_retry);
        let attached = Box::new(Attached::new(pipeline, last, needs_retry));
        let before = std::mem::replace(&mut found.stage, Stage::Attached(attached));
        let Stage::Attaching(Early { opens, commands, has_stopped, closes, .. }) = before else {
            unreachable!("a channel is attached once")
        };
        if has_stopped {
            self.stop(channel);
        }
        if closes {
            self.close(channel);
            return Ok(());
        }
        // A client that missed the reply to `open` sends it again. If the session has had no command yet, it still
        // counts as new.
        let is_new = !is_resumed || opens && last == 0;
        if !is_new {
            let line = |(number, kept): &(u64, KeptOutcome)| (*number, kept.line());
            let kept = kept.iter().map(line).collect();
            reached("session moved");
            self.push(&MemberFrame::Resumed { channel, last, waiting, kept });
            return Ok(());
        }
        let Some(commands) = commands else {
            self.server.local.refusals.report(Cause::Connections, None, None);
            self.server.submit(Op::plain(number, Turn(0), Action::Close));
            self.forget(number);
            self.push(&MemberFrame::Refused { channel });
            return Ok(());
        };
        self.push(&MemberFrame::Opened { channel });
        commands.into_iter().try_for_each(|raw| self.command(number, raw))
    }

    /// An op of a channel is about to be applied: authorizes the session that it attaches, or answers the reads
    /// before it.
    pub(super) fn before_op(&mut self, queue: &Queue, context: &ReadContext<'_>) {
        let number = context.session.connection;
        match (self.channels.get_mut(&number).map(|it| &mut it.stage), &self.authorizer) {
            (Some(Stage::Attaching(early)), Some(authorizer)) => {
                let scope = queue.session_scope(&early.token);
                early.is_forbidden =
                    scope.is_some_and(|scope| !authorizer.may_resume(&scope, context.local));
            }
            (Some(Stage::Attached(attached)), _) => {
                attached.pipeline.answer_before_op(queue, context);
                self.collect(number);
            }
            _ => {}
        }
    }

    /// Answers the reads of a channel that waited for the read index request `ask`, and requests another index for
    /// later reads.
    pub(super) fn answer_reads(&mut self, queue: &Queue, context: &ReadContext<'_>, ask: ReadId) {
        let number = context.session.connection;
        let Some(attached) = self.channels.get_mut(&number).and_then(Channel::attached) else {
            return;
        };
        self.server.submit_all(attached.pipeline.answer_or_send_op(queue, context, ask));
        if !attached.pipeline.answer_reads(queue, context, ask) {
            let place = attached.pipeline.give_up_list();
            attached.sequence.put_off(PutOff::new(place, self.server.uptime()));
            self.put_off(number, place, ROOM_PAUSE);
        }
        self.channel_changed(number);
    }

    /// Detaches all sessions from a trunk that has ended, so that the client can resume them at another member. If the
    /// client's side has closed it without notice, the client's process has ended, and its workers can finish no job.
    pub(super) fn leave(&mut self, is_closed_by_client: bool) {
        let is_gone = is_closed_by_client && !self.is_given_up;
        let channels =
            Vec::from_iter(self.channels.values().map(|it| (it.number, it.has_unset_lease)));
        for (number, has_unset_lease) in channels {
            let end = if is_gone && has_unset_lease { Action::Disconnect } else { Action::Detach };
            self.server.submit(Op::plain(number, Turn(0), end));
            self.forget(number);
        }
        // A late outcome may still call `count`, which must not charge any memory then.
        (self.output, self.input_bytes) = (BytesMut::new(), 0);
        self.count();
    }

    /// Must be called after each change of a channel. Collects its replies, updates its memory charge, and requests a
    /// read index if its reads need one.
    fn channel_changed(&mut self, number: ConnectionNumber) {
        self.collect(number);
        let Some(found) = self.channels.get_mut(&number) else { return };
        let bytes = CHANNEL_BYTES + found.held_bytes(u64::from(self.server.job_size_max()));
        self.server.clients.count(&mut found.counted_bytes, bytes);
        if let Some(ask) = found.attached().and_then(|it| it.pipeline.ask_reads()) {
            self.server.want_read(number, ask);
        }
    }

    /// Moves the replies of a channel to the output of the trunk.
    fn collect(&mut self, number: ConnectionNumber) {
        let Some(found) = self.channels.get_mut(&number) else { return };
        let Some(attached) = found.attached() else { return };
        let (output, list) = attached.pipeline.take_output();
        let bodies = attached.pipeline.bodies_awaited();
        self.await_bodies(number, bodies);
        self.output.extend_from_slice(&output);
        self.lists.extend(list);
    }

    /// Sets how many replies with bodies a channel still expects.
    fn await_bodies(&mut self, number: ConnectionNumber, bodies: usize) {
        let Some(found) = self.channels.get_mut(&number) else { return };
        let before = std::mem::replace(&mut found.bodies, bodies);
        self.bodies = self.bodies + bodies - before;
        self.server.clients.await_bodies(before, bodies);
    }

    /// Removes a channel.
    fn forget(&mut self, number: ConnectionNumber) {
        self.await_bodies(number, 0);
        let Some(mut found) = self.channels.remove(&number) else { return };
        self.numbers.remove(&found.channel);
        self.contact.set_sessions(self.channels.len());
        if let Some(attached) = found.attached() {
            attached.pipeline.forget_refused(&self.server.local);
        }
        self.server.clients.count(&mut found.counted_bytes, 0);
        self.server.clients.remove_channel(number);
    }

    /// Postpones a command, and asks the client to retry it after `pause`.
    fn put_off(&mut self, number: ConnectionNumber, place: u64, pause: Duration) {
        let Some(found) = self.channels.get_mut(&number) else { return };
        let channel = found.channel;
        let Some(attached) = found.attached() else { return };
        attached.sequence.put_off_again(place, self.server.uptime());
        let millis = u32::try_from(pause.as_millis()).unwrap_or(u32::MAX);
        self.push(&MemberFrame::Later { channel, number: place, millis });
    }

    fn push(&mut self, frame: &MemberFrame) {
        frame.encode(&mut self.output);
    }
}

fn attach(token: Token, lease_millis: u32, answered: u64, opens: bool) -> Action {
    let token = TokenHash(Sha256::digest(token.as_bytes()).into());
    Action::Attach { token, lease_millis, answered, opens }
}
