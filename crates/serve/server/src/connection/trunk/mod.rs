//! A trunk: one connection that multiplexes the leased sessions of many clients, each on a channel.
//!
//! The protocol is in docs/internals/TRUNKS.md. Each channel has its own connection number and pipeline, like a plain
//! connection. No channel blocks another: a command that cannot be accepted yet is dropped, and the client is asked to
//! retry it (`later`).
//!
//! `state` has the channels and the output, `channel` one channel, `sequence` the order of its commands, `silence`
//! detects an unresponsive client, and `subscription` tells the client what it needs to route and predict.

mod channel;
mod sequence;
mod silence;
mod state;
mod subscription;

use std::io::ErrorKind;
use std::sync::Arc;

use beanpole_protocol::trunk::{ClientFrameDecoder, ClusterView};
use bytes::BytesMut;
use parking_lot::Mutex;
use tokio::io::Interest;
use tokio::sync::watch;

use super::buffer::give_up_empty;
use super::{Connection, End, INPUT_BYTES_KEPT_MAX, SHORT_READ_BYTES_MAX, Woken};
use crate::context::{Client, Contact, ReadContext, ServerContext, TRUNK_OUTPUT_BYTES_MAX};
use beanpole_queue::{ConnectionNumber, Outcome, Queue};
use beanpole_raft::ReadId;
use silence::Silence;
use state::{Breach, TrunkState};

/// An upper bound for the length of a command line without its body, bytes.
const LINE_BYTES_MAX: usize = 1 << 10;

/// What has woken the task of a trunk.
enum Event {
    /// The socket was ready, and was read.
    Ready,
    /// The client will send no more.
    InputEnded,
    /// A tick of [`Silence`] has passed.
    Tick,
    /// The members have changed.
    ViewChanged,
    /// There may be something to do.
    Woken,
}

/// A trunk, shared by its task and the apply path.
pub(super) struct Trunk {
    /// The connection that has become the trunk.
    transport: Arc<Connection>,
    state: Mutex<TrunkState>,
}

impl Trunk {
    /// Makes a new connection a trunk.
    pub(super) fn new(transport: Arc<Connection>, contact: Contact) -> Self {
        let state = Mutex::new(TrunkState::new(&transport, contact));
        Self { transport, state }
    }

    /// Handles an event from the log. Returns true if it is the first since the last flush.
    fn handle(&self, event: impl FnOnce(&mut TrunkState) -> Result<(), Breach>) -> bool {
        let mut state = self.state.lock();
        if !self.has_room(&mut state) {
            return false;
        }
        if let Err(breach) = event(&mut state) {
            self.log_breach(&breach);
            self.cut();
        }
        !std::mem::replace(&mut state.touched, true)
    }

    fn server(&self) -> &ServerContext {
        &self.transport.server
    }

    /// Serves the channels until the client leaves, or until the server stops and all commands are answered.
    /// `buffer` has the input after the command that made the connection a trunk.
    pub(super) async fn serve(self: Arc<Self>, mut buffer: BytesMut) -> End {
        let end = self.serve_channels(&mut buffer).await;
        let error = self.transport.error.get();
        let is_reset = matches!(error, Some(ErrorKind::ConnectionReset | ErrorKind::BrokenPipe));
        self.state.lock().leave(end == End::Left || end == End::Broken && is_reset);
        end
    }

    async fn serve_channels(self: &Arc<Self>, buffer: &mut BytesMut) -> End {
        let server = self.server();
        let payload_bytes_max = server.job_size_max() as usize + LINE_BYTES_MAX;
        let mut decoder = ClientFrameDecoder::new(payload_bytes_max);
        let (mut silence, mut view) = (Silence::new(), server.views.add_trunk());
        loop {
            if let Some(end) = self.transport.end() {
                return end;
            }
            let may_have_more = match self.take_frames(&mut decoder, buffer) {
                Ok(may_have_more) => may_have_more,
                Err(breach) => return self.log_breach(&breach),
            };
            // The client fails over at once, and gets no new trunk here until this member keeps up.
            if server.lease.is_overtaken() && self.state.lock().has_sessions() {
                return End::Overtaken;
            }
            if let Err(breach) = self.keep_small(&mut decoder, buffer) {
                return self.log_breach(&breach);
            }
            let may_answer = server.may_answer();
            let (is_done, is_full, writes) = {
                let mut state = self.state.lock();
                if may_answer {
                    state.send(&self.transport);
                }
                state.input_bytes = decoder.held_bytes() + buffer.capacity();
                state.count();
                let is_full = state.output_bytes() >= TRUNK_OUTPUT_BYTES_MAX;
                // The apply path writes replies itself, and wakes this task only if it has more to do.
                state.asleep = !may_answer || is_full || server.is_stopping();
                // `is_idle` looks at every channel, which is too much for each read.
                let is_done =
                    server.is_stopping() && state.is_idle() && !self.transport.stream.has_unsent();
                (is_done, is_full, may_answer && state.output_bytes() > 0)
            };
            if is_done {
                return End::Stopped;
            }
            if server.slices.give_way().await || may_have_more && !is_full && !server.is_stopping()
            {
                continue;
            }
            let reads = !is_full && !server.is_stopping();
            match self.wait(buffer, (&mut silence, &mut view), reads, writes).await {
                Ok(Event::Ready | Event::Woken) => {}
                Ok(Event::Tick) if self.is_silence_excused() => silence.end(),
                Ok(Event::Tick) if silence.grow() => return End::Silent,
                Ok(Event::Tick) => {}
                Ok(Event::ViewChanged) => self.state.lock().update_view(),
                Ok(Event::InputEnded) => return End::Left,
                Err(error) => return self.transport.fail(&error),
            }
        }
    }

    /// Whether a healthy client could be silent now: either it gets no replies because the lease is not valid, or its
    /// input is not being read while it consumes a large output.
    fn is_silence_excused(&self) -> bool {
        let mut state = self.state.lock();
        let has_sent = std::mem::take(&mut state.has_sent);
        !self.server().may_answer() || has_sent && state.output_bytes() >= TRUNK_OUTPUT_BYTES_MAX
    }

    /// Accepts the frames that have arrived. Returns true if it stopped because of too much unsent output, in which
    /// case the buffer may contain more frames.
    fn take_frames(
        self: &Arc<Self>,
        decoder: &mut ClientFrameDecoder,
        buffer: &mut BytesMut,
    ) -> Result<bool, Breach> {
        let server = self.server();
        let trunk = Arc::clone(self) as Arc<dyn Client>;
        let mut state = self.state.lock();
        while !server.is_stopping() {
            if state.output_bytes() >= TRUNK_OUTPUT_BYTES_MAX {
                return Ok(true);
            }
            let Some(frame) = decoder.next_frame(buffer)? else { break };
            state.accept(&trunk, frame)?;
        }
        Ok(false)
    }

    /// When the connection memory is full, drops an incomplete payload: its put is refused. Frees empty buffers.
    fn keep_small(
        &self,
        decoder: &mut ClientFrameDecoder,
        buffer: &mut BytesMut,
    ) -> Result<(), Breach> {
        let is_large = decoder.held_bytes() + buffer.len() > SHORT_READ_BYTES_MAX;
        if is_large
            && self.server().clients.is_full()
            && let Some(refused) = decoder.refuse_payload(buffer)
        {
            self.state.lock().refuse(refused)?;
        }
        give_up_empty(buffer, INPUT_BYTES_KEPT_MAX);
        Ok(())
    }

    fn log_breach(&self, breach: &Breach) -> End {
        if matches!(breach, Breach::TooOld(_)) {
            self.server().old_clients.note_refusal(self.transport.peer(), self.server().uptime());
        }
        tracing::debug!(connection = self.transport.number.0, %breach, "a trunk is closed");
        End::Broken
    }

    /// Waits for an event, and reads if there is input. Input has priority over a tick, so that after its own pause the
    /// member reads what has arrived before it counts the client as silent.
    async fn wait(
        &self,
        buffer: &mut BytesMut,
        (silence, view): (&mut Silence, &mut watch::Receiver<ClusterView>),
        reads: bool,
        writes: bool,
    ) -> std::io::Result<Event> {
        let interest = match (reads, writes) {
            (true, true) => Interest::READABLE | Interest::WRITABLE,
            (true, false) => Interest::READABLE,
            (false, true) => Interest::WRITABLE,
            // Then only a failure of the socket is awaited.
            (false, false) => Interest::ERROR,
        };
        tokio::select! {
            biased;
            ready = self.transport.stream.ready(interest) => ready.map(drop)?,
            Ok(()) = view.changed() => return Ok(Event::ViewChanged),
            () = silence.tick() => return Ok(Event::Tick),
            () = self.transport.wake.woken() => return Ok(Event::Woken),
        }
        if !reads {
            return Ok(Event::Ready);
        }
        let before = buffer.len();
        if let Woken::InputEnded = self.transport.read(buffer, self.transport.read_bytes_max())? {
            return Ok(Event::InputEnded);
        }
        if buffer.len() > before {
            silence.end();
        }
        Ok(Event::Ready)
    }

    /// Whether the output can take one more reply. Closes a trunk whose client does not read its replies. That loses
    /// nothing: its sessions keep their jobs, and can be resumed at another member.
    fn has_room(&self, state: &mut TrunkState) -> bool {
        let server = self.server();
        if self.transport.is_broken() {
            return false;
        }
        if state.output_bytes() >= TRUNK_OUTPUT_BYTES_MAX && server.may_answer() {
            state.send(&self.transport);
        }
        if state.output_bytes() <= server.clients.trunk_output_bytes_max() {
            return true;
        }
        tracing::debug!(connection = self.transport.number.0, "a trunk does not take its replies");
        self.transport.cut();
        false
    }
}

impl Client for Trunk {
    fn wake(&self) {
        self.transport.wake();
    }

    fn peer(&self) -> String {
        self.transport.peer()
    }

    fn cut(&self) {
        self.transport.cut();
    }

    fn before_op(&self, queue: &Queue, context: &ReadContext<'_>) {
        let mut state = self.state.lock();
        if self.has_room(&mut state) {
            state.before_op(queue, context);
        }
    }

    fn outcome(&self, number: ConnectionNumber, outcome: Outcome) -> bool {
        self.handle(|state| state.outcome(number, outcome))
    }

    fn sequenced(&self, number: ConnectionNumber) -> bool {
        self.handle(|state| state.sequenced(number))
    }

    fn answer_reads(&self, queue: &Queue, context: &ReadContext<'_>, ask: ReadId) -> bool {
        self.handle(|state| {
            state.answer_reads(queue, context, ask);
            Ok(())
        })
    }

    fn flush(&self) {
        let mut state = self.state.lock();
        state.touched = false;
        state.push_reserved_stats();
        if !self.transport.is_broken() {
            state.send(&self.transport);
        }
        state.count();
        let is_sent = state.output_bytes() == 0 && !self.transport.stream.has_unsent();
        if state.asleep || self.transport.is_broken() || !is_sent {
            state.asleep = false;
            self.wake();
        }
    }
}
