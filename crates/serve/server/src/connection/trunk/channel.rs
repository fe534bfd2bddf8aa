//! One channel of a trunk, which carries one session.

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::time::Duration;

use beanpole_protocol::trunk::{ChannelNumber, UnreceivedReport};
use beanpole_protocol::{Command, CommandDecoder, PutKey, Reply, Request};
use bytes::{Bytes, BytesMut};

use super::sequence::{PutOff, Sequence};
use crate::connection::dispatch::{self, Dispatched};
use crate::connection::pipeline::Pipeline;
use crate::context::{SLOWDOWN, ServerContext};
use beanpole_queue::{
    Action, ConnectionNumber, JobId, LogicalTime, Numbered, Op, Outcome, TokenHash, UNRECEIVED_MAX,
    Unreceived,
};
use beanpole_system::simulated::reached;

/// The most commands that a client may send before its session is attached.
const EARLY_MAX: usize = 32;

/// The most bytes of those commands. A single command may have more.
const EARLY_BYTES_MAX: usize = 128 << 10;

/// After backpressure, a client retries its command after this pause.
pub(super) const ROOM_PAUSE: Duration = Duration::from_millis(50);

/// A command that is not decoded yet.
#[derive(Debug)]
pub(super) struct RawCommand {
    /// Its number in the session.
    pub(super) numbered: Numbered,
    /// The same bytes as on a plain connection.
    pub(super) payload: Bytes,
}

/// A channel.
#[derive(Debug)]
pub(super) struct Channel {
    /// Its number in this incarnation of the member.
    pub(super) number: ConnectionNumber,
    /// Its number on the trunk.
    pub(super) channel: ChannelNumber,
    pub(super) stage: Stage,
    /// Its current charge to the connection memory, bytes.
    pub(super) counted_bytes: u64,
    /// How many replies with bodies it still expects.
    pub(super) bodies: usize,
    /// The address that an agent has reported for its worker, until the pipeline has it.
    pub(super) peer: Option<Box<SocketAddr>>,
    /// Its client has chosen no lease, so its session keeps its jobs through silence.
    pub(super) has_unset_lease: bool,
}

/// The stage of a channel determines how frames and outcomes are handled:
///
/// | Stage | `do` | `stop` | `close` | Outcome |
/// |---|---|---|---|---|
/// | `Attaching` | kept | noted | noted | `Attached`: next stage. Any other ends the channel |
/// | `Attached` | accepted, or put off | ends a wait | next stage | a reply. `Detached` ends the channel |
/// | `Closing` | dropped | ignored | ignored | `Closed` or `Detached` ends the channel. Others are dropped |
#[derive(Debug)]
pub(super) enum Stage {
    /// The op that attaches the session is in flight.
    Attaching(Early),
    /// The channel has its session.
    Attached(Box<Attached>),
    /// The op that ends the session is in flight.
    Closing { is_early: bool },
}

/// What the client has sent before its session is attached.
#[derive(Debug)]
pub(super) struct Early {
    /// Identifies the session.
    pub(super) token: TokenHash,
    /// The session exists, and works on a tube for which the client has no permission.
    pub(super) is_forbidden: bool,
    /// The client wants a new session.
    pub(super) opens: bool,
    /// See [`Attached::needs_retry`].
    pub(super) needs_retry: bool,
    /// Its commands. `None` if one was dropped for lack of memory, in which case a new session is refused.
    pub(super) commands: Option<VecDeque<RawCommand>>,
    /// The client will send no more commands.
    pub(super) has_stopped: bool,
    /// The client wants the session to end.
    pub(super) closes: bool,
}

/// A channel that has its session.
#[derive(Debug)]
pub(super) struct Attached {
    pub(super) pipeline: Pipeline,
    pub(super) sequence: Sequence,
    /// The client has sent commands with an opening that could not be fenced. It may have repeated them at another
    /// member since, so the first is postponed: only a client that is still here sends it again.
    pub(super) needs_retry: bool,
    /// The reservations to withdraw when the session is closed.
    unreceived: Option<Box<Unreceived>>,
    /// When its `reserve` began to wait, if that was the last outcome.
    pub(super) waits_since: Option<LogicalTime>,
}

impl Channel {
    pub(super) fn new(
        number: ConnectionNumber,
        channel: ChannelNumber,
        token: TokenHash,
        opens: bool,
        needs_retry: bool,
    ) -> Self {
        let commands = Some(VecDeque::new());
        let early = Early {
            token,
            is_forbidden: false,
            opens,
            needs_retry,
            commands,
            has_stopped: false,
            closes: false,
        };
        Self {
            number,
            channel,
            stage: Stage::Attaching(early),
            counted_bytes: 0,
            bodies: 0,
            peer: None,
            has_unset_lease: false,
        }
    }

    pub(super) fn attached(&mut self) -> Option<&mut Attached> {
        match &mut self.stage {
            Stage::Attached(attached) => Some(attached),
            Stage::Attaching(_) | Stage::Closing { .. } => None,
        }
    }

    /// Whether all commands are answered, except for a blocked one.
    pub(super) fn is_idle(&self) -> bool {
        match &self.stage {
            Stage::Attached(attached) => {
                attached.pipeline.is_idle() || attached.pipeline.is_waiting()
            }
            Stage::Attaching(early) => early.commands().next().is_none(),
            Stage::Closing { .. } => false,
        }
    }

    /// The memory of its commands and replies, bytes. Each expected body counts `reply_bytes`.
    pub(super) fn held_bytes(&self, reply_bytes: u64) -> u64 {
        match &self.stage {
            Stage::Attached(attached) => {
                let pipeline = &attached.pipeline;
                pipeline.held_bytes(0) + pipeline.bodies_awaited() as u64 * reply_bytes
            }
            Stage::Attaching(early) => early.bytes() as u64,
            Stage::Closing { .. } => 0,
        }
    }
}

impl Early {
    fn commands(&self) -> impl Iterator<Item = &RawCommand> {
        self.commands.iter().flatten()
    }

    fn bytes(&self) -> usize {
        self.commands().map(|raw| raw.payload.len()).sum()
    }

    /// Whether the client may send no more commands for now.
    pub(super) fn is_full(&self) -> bool {
        self.commands().count() >= EARLY_MAX || self.bytes() > EARLY_BYTES_MAX
    }

    /// Buffers a command, unless an earlier one was dropped.
    pub(super) fn keep(&mut self, raw: RawCommand) {
        match &mut self.commands {
            Some(commands) if !self.needs_retry => commands.push_back(raw),
            // Only the number of the first one is needed, to postpone it.
            Some(commands) if commands.is_empty() => {
                commands.push_back(RawCommand { payload: Bytes::new(), ..raw });
            }
            _ => {}
        }
    }
}

impl Attached {
    /// A channel whose session's last command had the number `last`.
    pub(super) fn new(pipeline: Pipeline, last: u64, needs_retry: bool) -> Self {
        Self {
            pipeline,
            sequence: Sequence::after(last),
            needs_retry,
            unreceived: None,
            waits_since: None,
        }
    }

    /// Handles the outcome of an op. Returns the ops that follow from it.
    pub(super) fn outcome(&mut self, server: &ServerContext, outcome: Outcome) -> Vec<Op> {
        self.waits_since = matches!(outcome, Outcome::Waiting).then(|| server.entry_time());
        // The `stop` of a half-closed connection shows that the worker cannot finish this job.
        if let Outcome::Reserved { job, .. } = &outcome
            && self.pipeline.is_half_closed()
        {
            self.add_unreceived(&[job.0]);
        }
        self.pipeline.outcome(outcome, &server.local)
    }

    /// Accepts a report of a client that has the replies to its commands up to `answered`.
    pub(super) fn report(&mut self, report: &UnreceivedReport, answered: u64) {
        let unreceived = self.add_unreceived(&report.jobs);
        (unreceived.after_command, unreceived.may_be_read) = (Some(answered), report.may_be_read);
    }

    fn add_unreceived(&mut self, jobs: &[u64]) -> &mut Unreceived {
        let unreceived = self.unreceived.get_or_insert_default();
        unreceived.may_be_read |= unreceived.after_command.is_none();
        unreceived.jobs.extend(jobs.iter().copied().map(JobId));
        unreceived.jobs.truncate(UNRECEIVED_MAX);
        unreceived
    }

    /// The action that ends the session.
    pub(super) fn end(&mut self, server: &ServerContext) -> Action {
        self.pipeline.forget_refused(&server.local);
        // A `close` without a preceding `stop` comes from a relay, and not from the session's client.
        let by_client = self.pipeline.is_half_closed();
        let unreceived = self.unreceived.take().map(|it| *it).unwrap_or_default();
        dispatch::end_of(server, &self.pipeline, by_client, unreceived)
    }

    /// Sets the number of the next command. If the command is a retry, returns how it was postponed.
    pub(super) fn begin(&mut self, numbered: Numbered) -> Option<PutOff> {
        self.pipeline.begin_command(numbered);
        self.sequence.begin(numbered.number)
    }

    /// Like [`Self::accept`], for a change of tubes that the client has answered with the line `predicted`. If that reply
    /// cannot be guaranteed, the change is postponed. That drops the commands behind it, which rely on it.
    pub(super) fn accept_predicted(
        &mut self,
        server: &ServerContext,
        numbered: Numbered,
        request: Request,
        predicted: &[u8],
    ) -> Result<Option<Duration>, ()> {
        let Request::Command(command @ (Command::Use(_) | Command::Watch(_) | Command::Ignore(_))) =
            request
        else {
            return Err(());
        };
        self.begin(numbered);
        let is_accepted =
            dispatch::dispatch_predicted(server, &mut self.pipeline, command, predicted);
        reached(if is_accepted { "prediction confirmed" } else { "prediction postponed" });
        Ok((!is_accepted).then_some(Duration::ZERO))
    }

    /// Accepts a command. If it is a put that has to wait for memory, returns the pause after which the client must
    /// retry it. Returns `Err` if the command is not allowed on a channel.
    pub(super) fn accept(
        &mut self,
        server: &ServerContext,
        numbered: Numbered,
        (key, request): (Option<PutKey>, Request),
    ) -> Result<Option<Duration>, ()> {
        if let Some(key) = key {
            self.pipeline.set_key(key);
        }
        let before = self.begin(numbered);
        let waited = before.map_or(Duration::ZERO, |it| server.uptime().saturating_sub(it.since));
        let dispatched = dispatch::dispatch(server, &mut self.pipeline, request, waited);
        let put_off = || before.unwrap_or_else(|| PutOff::new(numbered.number, server.uptime()));
        match dispatched {
            Dispatched::Accepted => Ok(None),
            Dispatched::TooEarly(_) => {
                self.sequence.put_off(put_off());
                Ok(Some(SLOWDOWN))
            }
            Dispatched::WaitsForMemory(_) => {
                let put_off = put_off();
                let wait = server.admission.wait_on(server.uptime(), put_off.wait);
                if wait.is_none() {
                    self.pipeline.refused_put(Reply::OutOfMemory, &server.local);
                    return Ok(None);
                }
                self.sequence.put_off(PutOff { wait, ..put_off });
                Ok(Some(ROOM_PAUSE))
            }
            Dispatched::Quit | Dispatched::BecomesTrunk => Err(()),
        }
    }
}

/// Whether the reply to a request may have a body.
pub(super) fn asks_for_body(request: &Request) -> bool {
    matches!(request, Request::Command(command) if command.name().rules().has_body)
}

/// Decodes a payload: one request, and before a put also its key. Returns `None` for anything else.
pub(super) fn request_of(payload: Bytes, job_size_max: u32) -> Option<(Option<PutKey>, Request)> {
    let mut bytes = payload.try_into_mut().unwrap_or_else(|shared| BytesMut::from(&shared[..]));
    let mut decoder = CommandDecoder::new(job_size_max);
    let (key, request) = match decoder.next_request(&mut bytes)? {
        Request::Command(Command::Key(key)) => (Some(key), decoder.next_request(&mut bytes)?),
        other => (None, other),
    };
    let is_put = matches!(request, Request::Command(Command::Put { .. }));
    let is_one = bytes.is_empty() && decoder.is_idle() && (key.is_none() || is_put);
    is_one.then_some((key, request))
}
