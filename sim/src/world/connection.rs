//! A TCP connection as Linux shows it: ordered bytes, bounded buffers, half-close and reset.

use std::collections::{BTreeMap, VecDeque};
use std::io::{self, ErrorKind};
use std::net::{Shutdown, SocketAddr};
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use beanpole_system::simulated::Connection;
use bytes::{Buf, Bytes, BytesMut};
use parking_lot::Mutex;
use tokio::io::{Interest, Ready};
use tokio::sync::Notify;

use super::observer;
use super::process::{Ending, Process};
use super::random::{once_in, shuffle, within};
use super::time::{millis, sleep};
use super::usage;
use super::ways::{self, Way};

/// The most bytes of one direction that are written and not read.
const WINDOW_BYTES: usize = 256 << 10;
/// One read or write in this many is short.
const SHORT_ONCE_IN: u64 = 32;
/// The time until a lost segment is sent again, milliseconds.
const RETRANSMISSION: std::ops::Range<u64> = 20..300;
/// Linux repeats a single lost segment after this time and a round trip, milliseconds. Each further loss doubles that.
const RETRANSMISSION_MIN: u64 = 200;
const RETRANSMISSIONS_MAX: u32 = 4;
/// The kernel gives up a closed socket whose segment has been lost for this long, milliseconds.
const ORPHAN_LIFE: u64 = 10_000;
/// A link begins with this, and its dialler sends the purpose after the greeting.
const LINK_MAGIC: &[u8] = b"bnpl";
const PURPOSE_OFFSET: usize = 40;

/// A connection, and the side whose next segment is due.
type Call = (Arc<Pair>, usize);

static CALLS: Mutex<BTreeMap<u64, Vec<Call>>> = Mutex::new(BTreeMap::new());
static EARLIER_CALL: Notify = Notify::const_new();

pub(super) struct Pair(Mutex<[End; 2]>);

struct End {
    process: Arc<Process>,
    address: SocketAddr,
    inbox: BytesMut,
    is_input_ended: bool,
    /// Segments on their way to the other end, with their times of arrival.
    outbox: VecDeque<(u64, Segment)>,
    outbox_bytes: usize,
    is_output_ended: bool,
    /// The socket is closed: what arrives now is answered with a reset.
    is_closed: bool,
    error: Option<ErrorKind>,
    silence_limit: Option<u64>,
    heard_at: u64,
    /// The first bytes that it has sent.
    head: Vec<u8>,
    wakers: Vec<Waker>,
}

enum Segment {
    Data(Bytes),
    Fin,
    Reset,
}

pub(super) struct Socket {
    pair: Arc<Pair>,
    side: usize,
    process: Arc<Process>,
}

impl End {
    fn new((process, address): (Arc<Process>, SocketAddr)) -> Self {
        Self {
            process,
            address,
            inbox: BytesMut::new(),
            is_input_ended: false,
            outbox: VecDeque::new(),
            outbox_bytes: 0,
            is_output_ended: false,
            is_closed: false,
            error: None,
            silence_limit: None,
            heard_at: millis(),
            head: Vec::new(),
            wakers: Vec::new(),
        }
    }

    fn wake(&mut self) {
        self.wakers.drain(..).for_each(Waker::wake);
    }

    /// The kernel forgets the connection, and tells the other end nothing.
    fn fail(&mut self, error: ErrorKind) {
        self.error.get_or_insert(error);
        (self.is_closed, self.is_output_ended, self.outbox_bytes) = (true, true, 0);
        self.outbox.clear();
        self.wake();
    }
}

fn call_at(due: u64, pair: Arc<Pair>, from: usize) {
    let mut calls = CALLS.lock();
    if calls.first_key_value().is_none_or(|(first, _)| due < *first) {
        EARLIER_CALL.notify_one();
    }
    calls.entry(due).or_default().push((pair, from));
}

/// Delivers all segments of a millisecond in one poll, as one call of `epoll_wait` reports them.
pub(super) async fn deliver() {
    loop {
        let next = CALLS.lock().first_key_value().map(|(due, _)| due.saturating_sub(millis()));
        match next {
            None => EARLIER_CALL.notified().await,
            Some(0) => {
                let (_, mut calls) = CALLS.lock().pop_first().expect("it has just been seen");
                shuffle(&mut calls);
                calls.iter().for_each(|(pair, from)| pair.deliver(*from));
            }
            Some(millis) => tokio::select! {
                biased;
                () = sleep(millis) => {}
                () = EARLIER_CALL.notified() => {}
            },
        }
    }
}

fn way(ends: &[End; 2], from: usize) -> Way {
    ways::way(ends[from].process.machine.index, ends[1 - from].process.machine.index)
}

/// Whether the next segment of a side cannot pass, although the way is not cut.
fn is_dropped(ends: &[End; 2], from: usize) -> bool {
    let purpose = ends[0].head.get(PURPOSE_OFFSET).filter(|_| ends[0].head.starts_with(LINK_MAGIC));
    let is_lost_kind = way(ends, 0).losses.kind.is_some_and(|kind| purpose == Some(&(kind as u8)));
    let bytes_max = way(ends, from).losses.bytes_max;
    is_lost_kind
        || matches!(ends[from].outbox.front(), Some((_, Segment::Data(it))) if it.len() > bytes_max)
}

/// The time that a segment takes, with its retransmissions.
fn travel_time(way: Way) -> u64 {
    let losses = (0..RETRANSMISSIONS_MAX).take_while(|_| way.losses.drops_at_random()).count();
    way.latency() + (RETRANSMISSION_MIN + 2 * way.millis.1) * ((1 << losses) - 1)
}

fn room(ends: &[End; 2], from: usize) -> usize {
    WINDOW_BYTES.saturating_sub(ends[from].outbox_bytes + ends[1 - from].inbox.len())
}

fn shortened(count: usize) -> usize {
    if count > 1 && once_in(SHORT_ONCE_IN) { within(1..count as u64) as usize } else { count }
}

impl Pair {
    pub(super) fn open(ends: [(Arc<Process>, SocketAddr); 2]) -> (Arc<Self>, [Socket; 2]) {
        let pair = Arc::new(Self(Mutex::new(ends.clone().map(End::new))));
        ends.iter().for_each(|(process, _)| process.usage.lock().sockets += 1);
        let socket =
            |side: usize| Socket { pair: Arc::clone(&pair), side, process: ends[side].0.clone() };
        (Arc::clone(&pair), [socket(0), socket(1)])
    }

    fn send(self: &Arc<Self>, ends: &mut [End; 2], from: usize, segment: Segment) {
        let due = millis() + travel_time(way(ends, from));
        if let Segment::Data(bytes) = &segment {
            let end = &mut ends[from];
            end.outbox_bytes += bytes.len();
            end.head.extend(bytes.iter().take(PURPOSE_OFFSET + 1 - end.head.len()));
        }
        ends[from].outbox.push_back((due, segment));
        if ends[from].outbox.len() == 1 {
            self.advance(ends, from);
        }
    }

    fn deliver(self: &Arc<Self>, from: usize) {
        self.advance(&mut self.0.lock(), from);
    }

    /// Delivers the segments that are due, and asks to be called again for the next one.
    fn advance(self: &Arc<Self>, ends: &mut [End; 2], from: usize) {
        let now = millis();
        while let Some(&(due, _)) = ends[from].outbox.front() {
            let way = way(ends, from);
            let is_dropped = is_dropped(ends, from);
            if is_dropped && ends[from].is_closed && now > due + ORPHAN_LIFE {
                return ends[from].fail(ErrorKind::TimedOut);
            }
            if due > now || way.is_cut || is_dropped {
                let due = if due > now { due } else { now + within(RETRANSMISSION) };
                return call_at(due, Arc::clone(self), from);
            }
            if way.is_refusing {
                return ends[from].fail(ErrorKind::ConnectionReset);
            }
            let (_, segment) = ends[from].outbox.pop_front().expect("it has a front");
            self.arrive(ends, from, segment);
        }
    }

    fn arrive(self: &Arc<Self>, ends: &mut [End; 2], from: usize, segment: Segment) {
        let to = 1 - from;
        match segment {
            Segment::Data(bytes) => {
                ends[from].outbox_bytes -= bytes.len();
                if ends[to].is_closed {
                    return self.send(ends, to, Segment::Reset);
                }
                let checksum = crc32fast::hash(&bytes).into();
                observer::trace(&[millis(), ends[to].address.port().into(), checksum]);
                ends[to].inbox.extend_from_slice(&bytes);
            }
            Segment::Fin => ends[to].is_input_ended = true,
            Segment::Reset => ends[to].fail(ErrorKind::ConnectionReset),
        }
        ends[to].wake();
    }

    fn end_output(self: &Arc<Self>, ends: &mut [End; 2], side: usize) {
        if !std::mem::replace(&mut ends[side].is_output_ended, true) {
            self.send(ends, side, Segment::Fin);
        }
    }

    fn close(self: &Arc<Self>, ends: &mut [End; 2], side: usize) {
        if std::mem::replace(&mut ends[side].is_closed, true) {
            return;
        }
        if ends[side].inbox.is_empty() {
            return self.end_output(ends, side);
        }
        self.send(ends, side, Segment::Reset);
    }

    pub(super) fn process_ended(self: &Arc<Self>, process: &Process, ending: Ending) {
        let mut ends = self.0.lock();
        for side in 0..2 {
            match ending {
                _ if !std::ptr::eq(&*ends[side].process, process) => {}
                Ending::Kill => self.close(&mut ends, side),
                Ending::PowerLoss => ends[side].fail(ErrorKind::ConnectionReset),
            }
        }
    }

    /// Resets it if one end is on this machine.
    pub(super) fn reset_at(&self, machine: usize) {
        let mut ends = self.0.lock();
        if ends.iter().any(|end| end.process.machine.index == machine) {
            ends.iter_mut().for_each(|end| end.fail(ErrorKind::ConnectionReset));
        }
    }

    /// Sends keepalive probes. Returns false if the connection is over.
    pub(super) fn probe(&self) -> bool {
        let mut ends = self.0.lock();
        for side in 0..2 {
            let Some(limit) = ends[side].silence_limit.filter(|_| !ends[side].is_closed) else {
                continue;
            };
            let is_cut = way(&ends, side).is_cut || way(&ends, 1 - side).is_cut;
            let is_heard = !is_cut && !is_dropped(&ends, side);
            if is_heard && ends[1 - side].error.is_some() {
                ends[side].fail(ErrorKind::ConnectionReset);
            } else if is_heard {
                ends[side].heard_at = millis();
            } else if millis() >= ends[side].heard_at + limit {
                observer::count("link timed out");
                ends[side].fail(ErrorKind::TimedOut);
            }
        }
        ends.iter().any(|end| !end.is_closed)
    }
}

impl Connection for Socket {
    fn try_read(&self, buffer: &mut [u8]) -> io::Result<usize> {
        if !self.process.is_alive() {
            return Err(ErrorKind::WouldBlock.into());
        }
        let mut ends = self.pair.0.lock();
        let was_full = room(&ends, 1 - self.side) == 0;
        let end = &mut ends[self.side];
        if end.inbox.is_empty() {
            let was_ended = end.is_input_ended;
            end.is_input_ended |= end.error.is_some();
            return if was_ended {
                Ok(0)
            } else {
                Err(end.error.unwrap_or(ErrorKind::WouldBlock).into())
            };
        }
        let count = shortened(buffer.len().min(end.inbox.len()));
        end.inbox.copy_to_slice(&mut buffer[..count]);
        if was_full {
            ends[1 - self.side].wake();
        }
        Ok(count)
    }

    fn try_peek(&self) -> io::Result<Option<u8>> {
        let end = &self.pair.0.lock()[self.side];
        match (end.inbox.first(), end.error) {
            (None, Some(error)) if !end.is_input_ended => Err(error.into()),
            (first, _) => Ok(first.copied()),
        }
    }

    fn try_write(&self, bytes: &[u8]) -> io::Result<usize> {
        if !self.process.is_alive() {
            return Err(ErrorKind::WouldBlock.into());
        }
        let mut ends = self.pair.0.lock();
        if ends[self.side].is_output_ended {
            return Err(ends[self.side].error.unwrap_or(ErrorKind::BrokenPipe).into());
        }
        let count = shortened(bytes.len().min(room(&ends, self.side)));
        if count == 0 && !bytes.is_empty() {
            return Err(ErrorKind::WouldBlock.into());
        }
        let segment = || Segment::Data(Bytes::copy_from_slice(&bytes[..count]));
        usage::in_kernel(|| self.pair.send(&mut ends, self.side, segment()));
        Ok(count)
    }

    fn poll_ready(&self, context: &mut Context<'_>, interest: Interest) -> Poll<io::Result<Ready>> {
        if !self.process.is_alive() {
            return Poll::Pending;
        }
        let mut ends = self.pair.0.lock();
        let has_room = room(&ends, self.side) > 0;
        let end = &mut ends[self.side];
        if let Some(error) = end.error.filter(|_| interest.is_error()) {
            // Linux reports an error once. After that, reads find the end of the input.
            end.is_input_ended = true;
            return Poll::Ready(Err(error.into()));
        }
        let is_over = end.is_input_ended || end.error.is_some();
        let mut ready = Ready::EMPTY;
        if interest.is_readable() && (is_over || !end.inbox.is_empty()) {
            ready |= Ready::READABLE;
        }
        if is_over && (interest.is_readable() || interest.is_priority()) {
            ready |= Ready::READ_CLOSED;
        }
        if interest.is_writable() && (has_room || end.is_output_ended) {
            ready |= Ready::WRITABLE;
        }
        if !ready.is_empty() {
            return Poll::Ready(Ok(ready));
        }
        if !end.wakers.iter().any(|waker| waker.will_wake(context.waker())) {
            end.wakers.push(context.waker().clone());
        }
        Poll::Pending
    }

    fn shutdown(&self, how: Shutdown) {
        if !self.process.is_alive() {
            return;
        }
        let mut ends = self.pair.0.lock();
        ends[self.side].is_input_ended |= how != Shutdown::Write;
        if how != Shutdown::Read {
            self.pair.end_output(&mut ends, self.side);
        }
        ends[self.side].wake();
    }

    fn limit_silence(&self, limit: Duration) {
        self.pair.0.lock()[self.side].silence_limit = Some(limit.as_millis() as u64);
    }

    fn local_address(&self) -> SocketAddr {
        self.pair.0.lock()[self.side].address
    }

    fn peer_address(&self) -> SocketAddr {
        self.pair.0.lock()[1 - self.side].address
    }
}

impl Drop for Socket {
    fn drop(&mut self) {
        self.process.usage.lock().sockets -= 1;
        if self.process.is_alive() {
            self.pair.close(&mut self.pair.0.lock(), self.side);
        }
    }
}

impl Socket {
    /// Ends a connection that its listener never accepted.
    pub(super) fn reject(self) {
        let mut ends = self.pair.0.lock();
        if !std::mem::replace(&mut ends[self.side].is_closed, true) {
            self.pair.send(&mut ends, self.side, Segment::Reset);
        }
    }
}

impl std::fmt::Debug for Socket {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(out, "a socket at {}", self.local_address())
    }
}
