//! A connection to one member, which carries many sessions.
//!
//! Sessions append their frames to the output and write it, as far as the socket takes it. The
//! connection's own task writes the rest, reads, and pings the member (`keepalive`).

mod dial;
mod farewell;
mod keepalive;

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, AtomicUsize, Ordering};

use beanpole_protocol::trunk::{
    ChannelNumber, ClientFrame, ClusterView, FrameError, Incoming, MemberFrame, MemberFrameDecoder,
    Offer,
};
use beanpole_protocol::{LINE_BYTES_MAX, REPLY_BODY_BYTES_MAX};
use bytes::{Buf, BytesMut};
use parking_lot::Mutex;
use tokio::io::Interest;
use tokio::sync::{Notify, watch};

pub(super) use self::dial::{DialError, Dialled, Hint, dial};
use super::security::Security;
use super::state::{Channels, Members, Record, SharedSession, Trunk};
use beanpole_system::clock::since_boot;

/// With this much unsent output, bytes, sessions send no more. One frame may exceed it.
const OUTPUT_BYTES_MAX: usize = 1 << 20;

/// An empty output buffer with more capacity than this, bytes, is freed.
const OUTPUT_BYTES_KEPT_MAX: usize = 64 << 10;

/// With this much output, bytes, even frames that can wait are sent.
const LAZY_BYTES_MAX: usize = 1 << 10;

/// How much is read at once, bytes.
const READ_BYTES: usize = 64 << 10;

/// The longest payload that a member may send, bytes: memory is taken as it arrives.
const PAYLOAD_BYTES_MAX: usize = REPLY_BODY_BYTES_MAX as usize + 2 * LINE_BYTES_MAX;

/// Why a connection has ended.
#[derive(Debug, thiserror::Error)]
pub(super) enum TrunkEnd {
    #[error("the member closed the connection")]
    Left,
    #[error("connection error: {0}")]
    Io(#[from] io::Error),
    #[error("invalid frame from the member: {0}")]
    Frame(#[from] FrameError),
    #[error("the member does not answer")]
    Silent,
    #[error("its cluster has been restored or recovered elsewhere")]
    Superseded,
    #[error("the credentials have changed")]
    NewCredentials,
}

impl Trunk {
    /// A connection to a member that has said that it carries sessions.
    /// Also returns the input that has arrived already.
    pub(super) fn new(
        member: usize,
        dialled: Dialled,
        record: Record,
        members: &Members,
    ) -> (Arc<Self>, BytesMut) {
        let Dialled { stream, member: id, job_size_max, rest, view, offer } = dialled;
        let trunk = Arc::new(Self {
            id,
            cluster: view.cluster,
            serial: members.connections.fetch_add(1, Ordering::Relaxed),
            offer: Mutex::new(Arc::new(offer)),
            crowd: AtomicU32::new(0),
            reported: Mutex::default(),
            has_reported_expiry: false.into(),
            member,
            job_size_max,
            record,
            stream,
            output: Mutex::default(),
            writer: Notify::new(),
            activity: Notify::new(),
            channels: Mutex::default(),
            sessions: AtomicUsize::new(0),
            asking: AtomicUsize::new(0),
            last_pong: AtomicU64::new(0),
            pieces: AtomicU64::new(0),
            is_silent: AtomicBool::new(false),
            is_failing: AtomicBool::new(false),
            is_refusing: AtomicBool::new(false),
            rounds: AtomicU32::new(0),
        });
        trunk.take_view(members, Some(view));
        (trunk, rest)
    }

    pub(super) fn offer(&self) -> Arc<Offer> {
        self.offer.lock().clone()
    }

    /// The Raft term in which the member says that it leads.
    pub(super) fn leading_term(&self) -> Option<u64> {
        Some(self.offer.lock().term).filter(|term| *term > 0)
    }

    pub(super) fn refuses_puts(&self) -> bool {
        self.offer.lock().refuses_puts
    }

    pub(super) fn sessions(&self) -> usize {
        self.sessions.load(Ordering::Relaxed)
    }

    pub(super) fn asking(&self) -> usize {
        self.asking.load(Ordering::Relaxed)
    }

    pub(super) fn is_silent(&self) -> bool {
        self.is_silent.load(Ordering::Relaxed)
    }

    /// Notes that the member has refused a session: others are asked first for a while.
    pub(super) fn note_refusal(&self) {
        self.is_refusing.store(true, Ordering::Relaxed);
    }

    /// Whether a session is better carried by another.
    pub(super) fn is_in_trouble(&self) -> bool {
        self.is_silent()
            || self.is_refusing.load(Ordering::Relaxed)
            || since_boot() < self.record.shunned_until
    }

    /// Counts a round of the client's watch. Returns how many there were before.
    pub(super) fn next_round(&self) -> u32 {
        self.is_refusing.store(false, Ordering::Relaxed);
        self.rounds.fetch_add(1, Ordering::Relaxed)
    }

    /// Makes a channel for a session; `None` if the connection has ended.
    pub(super) fn add(&self, session: &Arc<SharedSession>) -> Option<ChannelNumber> {
        let mut channels = self.channels.lock();
        if channels.is_closed {
            return None;
        }
        let channel = channels.next_number();
        channels.by_number.insert(channel, Arc::clone(session));
        self.sessions.store(channels.by_number.len(), Ordering::Relaxed);
        self.asking.fetch_add(1, Ordering::Relaxed);
        Some(channel)
    }

    /// Removes the channel of a session.
    pub(super) fn remove(&self, channel: ChannelNumber) {
        let mut channels = self.channels.lock();
        channels.by_number.remove(&channel);
        self.sessions.store(channels.by_number.len(), Ordering::Relaxed);
    }

    /// Notes that a session does not wait any more for the member's answer whether it carries it.
    pub(super) fn stop_asking(&self) {
        self.asking.fetch_sub(1, Ordering::Relaxed);
    }

    /// Up to `count` of the sessions that it carries.
    pub(super) fn some_sessions(&self, count: usize) -> Vec<Arc<SharedSession>> {
        self.channels.lock().by_number.values().take(count).cloned().collect()
    }

    /// Takes no more sessions. Returns those that it carried.
    pub(super) fn close(&self) -> Vec<Arc<SharedSession>> {
        let mut channels = self.channels.lock();
        channels.is_closed = true;
        self.sessions.store(0, Ordering::Relaxed);
        let orphans = std::mem::take(&mut channels.by_number).into_values().collect();
        drop(channels);
        self.output.lock().waiting.clear();
        orphans
    }

    /// Whether a session may send one more frame. If not, [`SharedSession::send_more`] is called when it may.
    pub(super) fn has_room(&self, session: &Arc<SharedSession>) -> bool {
        let mut output = self.output.lock();
        if output.buffer.len() < OUTPUT_BYTES_MAX {
            return true;
        }
        output.waiting.push(Arc::clone(session));
        false
    }

    /// Appends a frame to the output; [`Self::flush`] sends it.
    pub(super) fn push(&self, frame: &ClientFrame) {
        if !matches!(frame, ClientFrame::Ping(_)) {
            self.activity.notify_one();
        }
        let mut output = self.output.lock();
        output.is_lazy = false;
        frame.encode(&mut output.buffer);
    }

    /// Appends a frame that is not worth a packet of its own. It leaves with the next other one, at the latest a ping.
    /// It is dropped if the output is full.
    pub(super) fn push_lazily(&self, frame: &ClientFrame) {
        let mut output = self.output.lock();
        let bytes = output.buffer.len();
        output.is_lazy = (output.is_lazy || bytes == 0) && bytes < LAZY_BYTES_MAX;
        if bytes < OUTPUT_BYTES_MAX {
            frame.encode(&mut output.buffer);
        }
    }

    /// Sends what there is, as far as the socket takes it; the connection's task sends the rest,
    /// and finds out when it cannot.
    pub(super) fn flush(&self) {
        let is_all = matches!(self.write_some(), Ok(true));
        if !is_all || !self.output.lock().waiting.is_empty() {
            self.writer.notify_one();
        }
    }

    /// Like [`Self::serve`], but also ends when the `security` with which it was dialled no longer allows it.
    pub(super) async fn serve_while_trusted(
        self: &Arc<Self>,
        members: &Arc<Members>,
        rest: BytesMut,
        mut security: watch::Receiver<Security>,
    ) -> TrunkEnd {
        let dialled_with = security.borrow().clone();
        tokio::select! {
            biased;
            () = dialled_with.superseded(&self.stream) => TrunkEnd::Superseded,
            _ = security.changed() => TrunkEnd::NewCredentials,
            () = members.outage.until_failing(), if members.outage.fail_after.is_some() => TrunkEnd::Silent,
            end = self.serve(members, rest) => end,
        }
    }

    /// Carries sessions until the connection ends.
    async fn serve(self: &Arc<Self>, members: &Arc<Members>, rest: BytesMut) -> TrunkEnd {
        tokio::select! {
            end = self.read(members, rest) => end,
            end = self.write() => end,
            () = self.until_silent(members) => TrunkEnd::Silent,
        }
    }

    async fn read(self: &Arc<Self>, members: &Arc<Members>, mut input: BytesMut) -> TrunkEnd {
        let mut decoder = MemberFrameDecoder::with_views(PAYLOAD_BYTES_MAX);
        loop {
            if let Err(error) = self.take_frames(members, &mut decoder, &mut input) {
                return error.into();
            }
            input.reserve(READ_BYTES);
            match self.stream.read_buf(&mut input).await {
                Ok(0) => return TrunkEnd::Left,
                Ok(_) if decoder.is_inside_payload() => self.note_piece(),
                Ok(_) => {}
                Err(error) => return error.into(),
            }
        }
    }

    fn take_frames(
        self: &Arc<Self>,
        members: &Arc<Members>,
        decoder: &mut MemberFrameDecoder,
        input: &mut BytesMut,
    ) -> Result<(), FrameError> {
        while let Some(incoming) = decoder.next_incoming(input)? {
            match incoming {
                Incoming::Frame(frame) => self.take(members, frame),
                Incoming::Offer(offer) => {
                    let term = offer.term;
                    let last = std::mem::replace(&mut *self.offer.lock(), Arc::new(offer));
                    if term > last.term {
                        members.wake_keepalives();
                    }
                }
                Incoming::Stats(stats) => {
                    let Some(session) = self.session(stats.channel) else { continue };
                    session.keep_stats(stats);
                }
            }
        }
        self.take_view(members, decoder.take_view());
        self.flush();
        Ok(())
    }

    fn take_view(&self, members: &Members, view: Option<ClusterView>) {
        let Some(view) = view else { return };
        self.crowd.store(view.trunks, Ordering::Relaxed);
        members.learn(view);
    }

    fn take(self: &Arc<Self>, members: &Arc<Members>, frame: MemberFrame) {
        let channel = match &frame {
            MemberFrame::Pong(number) => return self.last_pong.store(*number, Ordering::Relaxed),
            MemberFrame::Opened { channel }
            | MemberFrame::Resumed { channel, .. }
            | MemberFrame::Lapsed { channel }
            | MemberFrame::Refused { channel }
            | MemberFrame::Moved { channel }
            | MemberFrame::Closed { channel }
            | MemberFrame::Reply { channel, .. }
            | MemberFrame::Later { channel, .. } => *channel,
        };
        if let Some(session) = self.session(channel) {
            session.receive(members, self, channel, frame);
        }
    }

    /// The session on a channel; `None` if it has moved away before a frame about it came.
    fn session(&self, channel: ChannelNumber) -> Option<Arc<SharedSession>> {
        self.channels.lock().by_number.get(&channel).cloned()
    }

    async fn write(&self) -> TrunkEnd {
        loop {
            self.writer.notified().await;
            if let Err(error) = self.write_all().await {
                return error.into();
            }
        }
    }

    /// Writes all there is, and what sessions have to send for which there was no room.
    async fn write_all(&self) -> io::Result<()> {
        loop {
            while !self.write_some()? {
                self.stream.ready(Interest::WRITABLE).await?;
            }
            let waiting = std::mem::take(&mut self.output.lock().waiting);
            if waiting.is_empty() {
                return Ok(());
            }
            for session in waiting {
                session.send_more(self);
            }
        }
    }

    /// Writes what the socket takes. Returns whether that is all.
    fn write_some(&self) -> io::Result<bool> {
        let mut output = self.output.lock();
        let mut is_taken = false;
        while !output.buffer.is_empty() && !output.is_lazy {
            match self.stream.try_write(&output.buffer) {
                Ok(bytes) => {
                    output.buffer.advance(bytes);
                    is_taken = true;
                }
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                    if is_taken {
                        self.note_piece();
                    }
                    return Ok(false);
                }
                Err(error) => return Err(error),
            }
        }
        if output.buffer.is_empty() && output.buffer.capacity() > OUTPUT_BYTES_KEPT_MAX {
            output.buffer = BytesMut::new();
        }
        Ok(!self.stream.has_unsent())
    }

    /// Notes progress in a large transfer, which proves that the member lives: pings wait behind it. A frozen
    /// member takes no more than its kernel has room for.
    fn note_piece(&self) {
        self.pieces.fetch_add(1, Ordering::Relaxed);
    }
}

impl Channels {
    /// The next number that is not in use. After the largest comes 1. Sessions take memory, so most are always free.
    fn next_number(&mut self) -> ChannelNumber {
        loop {
            self.last = self.last.checked_add(1).unwrap_or(1);
            if !self.by_number.contains_key(&ChannelNumber(self.last)) {
                return ChannelNumber(self.last);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn channel_numbers_start_over_and_skip_those_in_use() {
        let mut channels = Channels { last: u32::MAX - 1, ..Channels::default() };
        for number in [1, 3] {
            let (session, _) = SharedSession::new(1000, None);
            channels.by_number.insert(ChannelNumber(number), session);
        }
        assert_eq!([(); 3].map(|()| channels.next_number().0), [u32::MAX, 2, 4]);
    }
}
