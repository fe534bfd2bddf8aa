//! Serves client connections: decodes commands, authorizes them, and writes the replies in order.
//!
//! `serving` is the entry point. A [`Connection`]'s task passes each command through `dispatch` to its [`Pipeline`],
//! and stops reading while the client outpaces the queue or does not read its replies. The apply path writes replies
//! after each batch ([`Client::flush`]), and the task writes those that did not need the log.

mod authorizer;
mod buffer;
mod charge;
mod dispatch;
mod ending;
mod pacing;
mod pending_key;
mod pipeline;
pub(crate) mod serving;
mod trunk;
mod wire;

use std::io;
use std::sync::atomic::Ordering;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use beanpole_protocol::{CommandDecoder, CommandName, Reply, Request};
use bytes::BytesMut;
use parking_lot::Mutex;
use tokio::io::Interest;

use self::authorizer::Authorizer;
use self::buffer::give_up_empty;
use self::charge::Charge;
use self::dispatch::Dispatched;
use self::pipeline::Pipeline;
use crate::context::{Client, PutWait, ReadContext, SLOWDOWN, ServerContext, WAIT_MAX, Wake};
use beanpole_queue::{ConnectionNumber, Outcome, Queue};
use beanpole_raft::{ReadId, Scope};
use beanpole_system::liveness::Liveness;
use beanpole_system::receipts::Receipts;
use beanpole_tls::Stream;

/// The most that is read at once while memory is short. A longer incomplete body is dropped if the share is full.
const SHORT_READ_BYTES_MAX: usize = 4 << 10;

/// The most memory that an empty input buffer keeps, bytes.
const INPUT_BYTES_KEPT_MAX: usize = 4 << 10;

/// A connection, shared by its task and the apply path.
struct Connection {
    number: ConnectionNumber,
    stream: Stream,
    server: Arc<ServerContext>,
    state: Mutex<ConnectionState>,
    wake: Arc<Wake>,
    /// Set when the client can get no more replies, with the reason.
    broken: OnceLock<End>,
    /// The first error of the socket.
    error: OnceLock<io::ErrorKind>,
}

/// Why [`Connection::serve`] has returned.
#[derive(Debug)]
enum Served {
    /// The connection has ended.
    Ended(End),
    /// The client has made it a trunk. Contains the input after that command.
    BecomesTrunk(BytesMut),
}

/// Why a connection has ended, for the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum End {
    /// The client has left, and all its commands are answered.
    Left,
    /// The server stops, and all commands of the client are answered.
    Stopped,
    /// This member has closed all client connections.
    Cut,
    /// A trunk's client has sent nothing for too long.
    Silent,
    /// This member's disk is stalled, so a trunk's sessions are better served by another.
    Overtaken,
    /// The socket has failed, and the error has been logged.
    Broken,
}

/// The mutable state of a connection.
#[derive(Debug)]
struct ConnectionState {
    /// The commands that are not answered yet.
    pub pipeline: Pipeline,
    receipts: Receipts,
    liveness: Liveness,
    /// The queue has a session for this connection.
    pub opened: bool,
    /// Its last op was refused, because the session limit is reached.
    pub turned_down: bool,
    /// It is a trunk: its channels have sessions, and it has none itself.
    pub is_trunk: bool,
    /// It is in the list of connections to flush after this batch of the log.
    pub touched: bool,
    /// The task is not polling for input, so a flush has to wake it.
    asleep: bool,
    parked: Option<Parked>,
    /// The oldest unanswered command and the time when it was read, for the latency metric.
    timed: Option<(CommandName, Duration)>,
    charge: Charge,
}

/// A command that waits for memory.
#[derive(Debug)]
struct Parked {
    request: Request,
    wait: PutWait,
    /// A put is retried after this time, even if nothing wakes the task.
    retry_after: Option<Duration>,
}

/// How the input is treated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Input {
    /// It is decoded.
    Open,
    /// It is discarded, because it came after `quit`.
    Ignored,
    /// It belongs to the trunk that this connection becomes.
    Trunk,
    /// The client will send no more, or the server stops.
    Ended,
}

/// What has woken the task of a connection.
enum Woken {
    /// All input is read.
    InputEnded,
    /// The client will send no more, and some input is not read yet.
    InputEndsLater,
    /// There may be something to do.
    Other,
}

impl Connection {
    /// A new connection.
    fn new(
        number: ConnectionNumber,
        stream: Stream,
        server: Arc<ServerContext>,
        authorizer: Option<Authorizer>,
    ) -> Self {
        let state = ConnectionState {
            pipeline: Pipeline::new(number).with_authorizer(authorizer),
            receipts: Receipts::default(),
            liveness: Liveness::default(),
            opened: false,
            turned_down: false,
            is_trunk: false,
            touched: false,
            asleep: false,
            parked: None,
            timed: None,
            charge: Charge::new(&server.clients),
        };
        Self {
            number,
            stream,
            server,
            state: Mutex::new(state),
            wake: Arc::default(),
            broken: OnceLock::new(),
            error: OnceLock::new(),
        }
    }

    /// Runs `work` under the lock. It must be short, and lock no other connection.
    fn with_state<R>(&self, work: impl FnOnce(&mut ConnectionState) -> R) -> R {
        work(&mut self.state.lock())
    }

    /// Returns a new read index request, if one is needed (see [`Pipeline::ask_reads`]).
    fn ask_reads(&self, state: &mut ConnectionState) -> Option<(ReadId, Scope)> {
        if self.wake.awaits_list() {
            return None;
        }
        state.pipeline.ask_reads()
    }

    fn is_full(&self, state: &ConnectionState) -> bool {
        state.parked.is_some() || state.pipeline.is_full(self.server.clients.is_short())
    }

    /// Writes as much of the replies as the socket accepts.
    fn send(&self, state: &mut ConnectionState) {
        if !state.pipeline.output().is_empty() {
            state.receipts.before_write(|| self.stream.has_input_ended());
            state.charge.output = state.charge.output.max(state.pipeline.output().len());
            let count = self.write_some(state.pipeline.output());
            if count > 0 {
                state.receipts.written();
            }
            state.pipeline.sent(count);
            if let Some((name, read_at)) = state.timed.take() {
                self.server.local.time(name, self.server.uptime().saturating_sub(read_at));
            }
        }
    }

    fn fail(&self, error: &io::Error) -> End {
        tracing::debug!(connection = self.number.0, %error, "broken");
        self.error.get_or_init(|| error.kind());
        *self.broken.get_or_init(|| End::Broken)
    }

    /// Why the connection has ended, if it has.
    fn end(&self) -> Option<End> {
        self.broken.get().copied()
    }

    /// Writes without blocking. Returns how many bytes the socket accepted.
    fn write_some(&self, output: &[u8]) -> usize {
        let mut written = 0;
        while written < output.len() {
            match self.stream.try_write(&output[written..]) {
                Ok(count) => written += count,
                Err(error) => {
                    if !is_transient(&error) {
                        self.fail(&error);
                    }
                    break;
                }
            }
        }
        written
    }

    /// Whether the client can get no more replies.
    fn is_broken(&self) -> bool {
        self.broken.get().is_some()
    }

    /// Serves the client until it leaves, becomes a trunk or the server stops. Accepted commands are answered first.
    /// `buffer` has the input that was already read.
    async fn serve(&self, mut buffer: BytesMut) -> Served {
        let server = &self.server;
        let mut decoder = CommandDecoder::new(server.job_size_max());
        let mut input = Input::Open;
        loop {
            if let Some(end) = self.end() {
                return Served::Ended(end);
            }
            if server.is_stopping() {
                input = Input::Ended;
            }
            let may_have_more = self.accept_commands(&mut decoder, &mut buffer, &mut input);
            if input == Input::Trunk {
                return Served::BecomesTrunk(buffer);
            }
            self.keep_small(&mut decoder, &mut buffer);
            let may_answer = server.may_answer();
            let mut was_full = false;
            let asked = self.with_state(|state| {
                was_full = may_have_more && state.pipeline.is_full(server.clients.is_short());
                if input != Input::Open && !may_have_more && !server.is_stopping() {
                    // End the session before sending the replies, so that a client that reads them and reconnects finds
                    // its reserved jobs ready again.
                    let end = self.end_action(state, true);
                    server.end_session(state.pipeline.end_early(end));
                }
                if self.wake.awaits_list() {
                    state.pipeline.begin_list();
                }
                if may_answer {
                    self.send(state);
                }
                state.charge.input = decoder.held_bytes() + buffer.capacity();
                state.charge.missing = decoder.missing_bytes();
                self.count(state);
                self.ask_reads(state)
            });
            if let Some(ask) = asked {
                server.want_read(self.number, ask);
            }
            if let Some(end) = self.end() {
                return Served::Ended(end);
            }
            if self.is_finished(input) {
                let end = if server.is_stopping() { End::Stopped } else { End::Left };
                return Served::Ended(end);
            }
            // Nothing else would retry a parked command that a full pipeline has held back.
            let has_room = |state: &mut ConnectionState| {
                !state.pipeline.is_full(server.clients.is_short())
                    && (state.parked.is_none() || was_full)
            };
            if server.slices.give_way().await || may_have_more && self.with_state(has_room) {
                continue;
            }
            match self.wait(&mut buffer, input, may_answer).await {
                Ok(Woken::InputEnded) => {
                    input = Input::Ended;
                    self.end_wait();
                }
                Ok(Woken::InputEndsLater) => self.end_wait(),
                Ok(Woken::Other) => {}
                Err(error) => return Served::Ended(self.fail(&error)),
            }
        }
    }

    /// Accepts the commands that have arrived. Returns true if it stopped for backpressure, in which case the buffer
    /// may contain more commands.
    fn accept_commands(
        &self,
        decoder: &mut CommandDecoder,
        buffer: &mut BytesMut,
        input: &mut Input,
    ) -> bool {
        let server = &self.server;
        let mut state = self.state.lock();
        while !server.is_stopping() {
            if state.pipeline.is_full(self.server.clients.is_short()) {
                return true;
            }
            let (request, wait) = match state.parked.take() {
                Some(Parked { request, wait, .. }) => (Some(request), Some(wait)),
                None => (decoder.next_request(buffer), None),
            };
            let Some(request) = request else { break };
            state.receipts.heard();
            state.charge.missing = 0;
            let waited = wait.map_or(Duration::ZERO, |it| server.uptime().saturating_sub(it.since));
            if let Request::Command(command) = &request
                && state.pipeline.is_idle()
            {
                let read_at = server.uptime().saturating_sub(waited);
                state.timed = Some((command.name(), read_at));
            }
            let begun = || wait.unwrap_or_else(|| server.admission.begin_wait(server.uptime()));
            if !self.has_room_for(&mut state, &request) {
                state.parked = Some(Parked { request, wait: begun(), retry_after: None });
                return true;
            }
            match dispatch::dispatch(server, &mut state.pipeline, request, waited) {
                Dispatched::Accepted => {}
                Dispatched::TooEarly(request) => {
                    let retry_after = Some(SLOWDOWN);
                    state.parked = Some(Parked { request, wait: begun(), retry_after });
                    return true;
                }
                Dispatched::WaitsForMemory(request) => match self.wait_on(wait) {
                    Some(wait) => {
                        state.parked = Some(Parked { request, wait, retry_after: Some(WAIT_MAX) });
                        return true;
                    }
                    None => state.pipeline.refused_put(Reply::OutOfMemory, &server.local),
                },
                Dispatched::Quit => {
                    buffer.clear();
                    *input = Input::Ignored;
                    break;
                }
                Dispatched::BecomesTrunk => {
                    *input = Input::Trunk;
                    break;
                }
            }
            // Charged at once, because the next command may need the same memory.
            if state.pipeline.bodies() > 1 || state.charge.has_turn() {
                self.count(&mut state);
            }
        }
        false
    }

    /// Parks a put until there is memory. Returns `None` if it has waited too long.
    fn wait_on(&self, wait: Option<PutWait>) -> Option<PutWait> {
        let admission = &self.server.admission;
        let wait = admission.wait_on(self.server.uptime(), wait)?;
        admission.park(&self.wake);
        Some(wait)
    }

    /// When the connection memory is full, drops an incomplete body: its put is refused. Frees empty buffers.
    fn keep_small(&self, decoder: &mut CommandDecoder, buffer: &mut BytesMut) {
        let is_large = decoder.held_bytes() + buffer.len() > SHORT_READ_BYTES_MAX;
        if is_large && self.server.clients.is_full() && decoder.refuse_body() {
            // Drops the part of the body that is in the buffer.
            let next = decoder.next_request(buffer);
            assert!(next.is_none(), "the body was incomplete");
        }
        give_up_empty(buffer, INPUT_BYTES_KEPT_MAX);
    }

    /// Whether the connection can be closed. An idle pipeline has accepted every complete command, so the buffer then
    /// contains at most an incomplete one.
    fn is_finished(&self, input: Input) -> bool {
        let is_stopping = self.server.is_stopping();
        let state = self.state.lock();
        let waits = state.pipeline.is_waiting() && state.pipeline.output().is_empty();
        let is_idle = state.pipeline.is_idle() && (state.parked.is_none() || is_stopping);
        input != Input::Open && (is_idle || (is_stopping && waits)) && !self.stream.has_unsent()
    }

    /// Waits for an event, and reads if there is input. It detects a disconnect even while reading is paused, because
    /// the client's reserved jobs must be released.
    async fn wait(
        &self,
        buffer: &mut BytesMut,
        input: Input,
        may_answer: bool,
    ) -> io::Result<Woken> {
        let (reads, writes, has_said_all, parked) = {
            let mut state = self.state.lock();
            let read_max = self.input_bytes_max(&mut state);
            let full = self.is_full(&state);
            state.asleep = !may_answer || full || buffer.len() >= read_max || input != Input::Open;
            // A full pipeline is still read while a command is blocked, to detect a disconnect.
            let room = buffer.len() < read_max && (!full || state.pipeline.is_waiting());
            let writes = may_answer && !state.pipeline.output().is_empty();
            let has_said_all = input == Input::Ended || state.pipeline.is_half_closed();
            let parked = state.parked.as_ref().and_then(|parked| parked.retry_after);
            (input != Input::Ended && room, writes, has_said_all, parked)
        };
        let woken = async {
            match parked {
                Some(pause) => drop(tokio::time::timeout(pause, self.wake.woken()).await),
                None => self.wake.woken().await,
            }
        };
        let watched = match (reads, has_said_all) {
            (true, _) => Interest::READABLE,
            // With `PRIORITY`, tokio also reports the end of the input.
            (false, false) => Interest::PRIORITY | Interest::ERROR,
            (false, true) => Interest::ERROR,
        };
        let interest = if writes { watched | Interest::WRITABLE } else { watched };
        let ready = tokio::select! {
            biased;
            ready = self.stream.ready(interest) => ready?,
            () = woken => return Ok(Woken::Other),
            () = self.end_if_stalled(reads) => return Ok(Woken::Other),
        };
        if !reads {
            let ends = !has_said_all && ready.is_read_closed();
            return Ok(if ends { Woken::InputEndsLater } else { Woken::Other });
        }
        // Memory may have become short meanwhile, and thousands of connections may be readable.
        let woken = match self.with_state(|state| self.input_bytes_max(state)) {
            0 => Ok(Woken::Other),
            read_max => self.read(buffer, read_max),
        };
        if input == Input::Ignored {
            buffer.clear();
        }
        woken
    }

    fn read(&self, buffer: &mut BytesMut, bytes_max: usize) -> io::Result<Woken> {
        match self.stream.try_append(buffer, bytes_max) {
            Ok(0) => Ok(Woken::InputEnded),
            Ok(_) => Ok(Woken::Other),
            Err(error) if is_transient(&error) => Ok(Woken::Other),
            Err(error) => Err(error),
        }
    }
}

impl Client for Connection {
    fn wake(&self) {
        self.wake.wake();
    }

    fn peer(&self) -> String {
        self.stream.peer()
    }

    fn cut(&self) {
        self.broken.get_or_init(|| End::Cut);
        self.wake.wake();
    }

    fn before_op(&self, queue: &Queue, context: &ReadContext<'_>) {
        let mut state = self.state.lock();
        state.pipeline.answer_before_op(queue, context);
        state.turned_down = !queue.admits(context.session);
        if !state.opened && !state.turned_down {
            state.opened = true;
            context.local.unopened.fetch_sub(1, Ordering::Relaxed);
        }
    }

    fn outcome(&self, _: ConnectionNumber, outcome: Outcome) -> bool {
        let mut state = self.state.lock();
        if let Outcome::Reserved { job, body } = &outcome {
            let has_waited = state.pipeline.is_waiting();
            state.receipts.add(job.0, body.length(), has_waited);
            self.accept_job(&mut state, body.length());
        }
        if self.is_broken() {
            return false;
        }
        self.server.submit_all(state.pipeline.outcome(outcome, &self.server.local));
        if state.pipeline.is_waiting() {
            state.timed = None;
        }
        !std::mem::replace(&mut state.touched, true)
    }

    fn sequenced(&self, _: ConnectionNumber) -> bool {
        let mut state = self.state.lock();
        self.server.submit_all(state.pipeline.sequenced(&self.server.local));
        !std::mem::replace(&mut state.touched, true)
    }

    fn answer_reads(&self, queue: &Queue, context: &ReadContext<'_>, ask: ReadId) -> bool {
        let mut state = self.state.lock();
        self.server.submit_all(state.pipeline.answer_or_send_op(queue, context, ask));
        if !state.pipeline.answer_reads(queue, context, ask) {
            self.server.lists.park(&self.wake);
        }
        // Charged at once, because the next reply may need the same memory.
        self.count(&mut state);
        !std::mem::replace(&mut state.touched, true)
    }

    fn check_host(&self, holds_overdue: bool) {
        let mut state = self.state.lock();
        if !holds_overdue {
            state.liveness.stop(self.stream.socket());
        } else if state.liveness.is_silent(self.stream.socket()) {
            self.server.submit_all(state.pipeline.give_up_overdue());
        }
    }

    fn flush(&self) {
        let mut state = self.state.lock();
        state.touched = false;
        if !self.is_broken() {
            self.send(&mut state);
        }
        self.count(&mut state);
        let is_sent = state.pipeline.output().is_empty() && !self.stream.has_unsent();
        if state.asleep || self.is_broken() || !is_sent {
            state.asleep = false;
            self.wake.wake();
        }
        if let Some(ask) = self.ask_reads(&mut state) {
            self.server.want_read(self.number, ask);
        }
    }
}

/// Whether a retry of the same call can succeed.
fn is_transient(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::WouldBlock | io::ErrorKind::Interrupted)
}
