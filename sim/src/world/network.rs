//! The network between the machines: its ways, its ports, and the tasks that deliver segments.
//!
//! The difference between refusal and silence matters, because a member takes a refusal as proof that a process is
//! dead. A killed process refuses, a machine without power or behind a cut is silent, and a frozen process accepts.

use std::collections::{BTreeMap, VecDeque};
use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Weak};
use std::task::{Context, Poll, Waker};

use beanpole_system::simulated::{Connection, Port};
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::connection::{Pair, Socket};
use super::{Ending, MACHINES, Machine, OUTSIDE, Process, millis, shuffle, sleep, within};

/// The pause before the kernel repeats the first packet of a connection, milliseconds.
const SYN_PAUSE: u64 = 1_000;
/// The interval of keepalive probes, milliseconds.
const PROBE_INTERVAL: u64 = 500;

/// One direction between two machines.
#[derive(Clone, Copy, Debug)]
pub struct Way {
    /// Packets are dropped.
    pub is_cut: bool,
    /// Packets are answered with a reset, as by a firewall.
    pub is_refusing: bool,
    /// The least and the most milliseconds that a packet takes.
    pub millis: (u64, u64),
}

impl Way {
    const DIRECT: Self = Self { is_cut: false, is_refusing: false, millis: (0, 0) };

    pub(super) fn latency(self) -> u64 {
        let (least, most) = self.millis;
        if least == most { least } else { within(least..most + 1) }
    }
}

type Call = (Arc<Pair>, usize);

static WAYS: Mutex<[[Way; MACHINES]; MACHINES]> = Mutex::new([[Way::DIRECT; MACHINES]; MACHINES]);
static IS_OFF: [AtomicBool; MACHINES] = [const { AtomicBool::new(false) }; MACHINES];
static PORTS: Mutex<BTreeMap<SocketAddr, Weak<Listener>>> = Mutex::new(BTreeMap::new());
static PAIRS: Mutex<Vec<Arc<Pair>>> = Mutex::new(Vec::new());
static OPENED: AtomicU64 = AtomicU64::new(0);
static CALLS: Mutex<BTreeMap<u64, Vec<Call>>> = Mutex::new(BTreeMap::new());
static EARLIER_CALL: Notify = Notify::const_new();

pub(super) fn way(from: usize, to: usize) -> Way {
    let way = WAYS.lock()[from][to];
    Way { is_cut: way.is_cut || IS_OFF[to].load(Relaxed), ..way }
}

/// Changes the ways for which `is_meant(from, to)` holds. Those of [`OUTSIDE`] never change.
pub fn change(is_meant: impl Fn(usize, usize) -> bool, change: impl Fn(&mut Way)) {
    for (from, ways) in WAYS.lock().iter_mut().enumerate().take(OUTSIDE) {
        let ways = ways.iter_mut().enumerate().take(OUTSIDE);
        ways.filter(|(to, _)| is_meant(from, *to)).for_each(|(_, way)| change(way));
    }
}

/// Ends all cuts and refusals.
pub fn heal() {
    change(|_, _| true, |way| (way.is_cut, way.is_refusing) = (false, false));
}

/// Resets all connections of a machine.
pub fn reset(machine: usize) {
    PAIRS.lock().iter().for_each(|pair| pair.reset_at(machine));
}

pub(super) fn set_power(machine: usize, is_on: bool) {
    IS_OFF[machine].store(!is_on, Relaxed);
}

pub(super) fn process_ended(process: &Process, ending: Ending) {
    let machine = process.machine.index;
    set_power(machine, ending == Ending::Kill);
    PORTS.lock().retain(|address, _| Machine::index_of(*address) != machine);
    PAIRS.lock().iter().for_each(|pair| pair.process_ended(process, ending));
}

pub(super) fn call_at(due: u64, pair: Arc<Pair>, from: usize) {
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

pub(super) async fn probe() {
    loop {
        sleep(PROBE_INTERVAL).await;
        PAIRS.lock().retain(|pair| pair.probe());
    }
}

pub(super) async fn connect(
    process: Arc<Process>,
    address: SocketAddr,
) -> io::Result<Box<dyn Connection>> {
    let (from, to) = (process.machine.index, Machine::index_of(address));
    loop {
        sleep(way(from, to).latency() + way(to, from).latency()).await;
        if process.is_alive() && !way(from, to).is_cut && !way(to, from).is_cut {
            break;
        }
        sleep(SYN_PAUSE).await;
    }
    let listener = PORTS.lock().get(&address).and_then(Weak::upgrade);
    let listener = listener.filter(|it| it.state.lock().is_listening && !way(from, to).is_refusing);
    let listener = listener.ok_or(ErrorKind::ConnectionRefused)?;
    let own = Machine::address(from, 20_000 + (OPENED.fetch_add(1, Relaxed) % 40_000) as u16);
    let (pair, [ours, theirs]) = Pair::open([(process, own), (listener.process.clone(), address)]);
    PAIRS.lock().push(pair);
    let mut state = listener.state.lock();
    state.backlog.push_back(theirs);
    state.waker.take().into_iter().for_each(Waker::wake);
    Ok(Box::new(ours))
}

pub(super) fn bind(process: Arc<Process>, address: SocketAddr) -> io::Result<Arc<dyn Port>> {
    let mut ports = PORTS.lock();
    if ports.get(&address).is_some_and(|port| port.strong_count() > 0) {
        return Err(ErrorKind::AddrInUse.into());
    }
    let listener = Arc::new(Listener { process, address, state: Mutex::default() });
    ports.insert(address, Arc::downgrade(&listener));
    Ok(listener)
}

struct Listener {
    process: Arc<Process>,
    address: SocketAddr,
    state: Mutex<ListenerState>,
}

#[derive(Default)]
struct ListenerState {
    is_listening: bool,
    backlog: VecDeque<Socket>,
    waker: Option<Waker>,
}

impl Port for Listener {
    fn address(&self) -> SocketAddr {
        self.address
    }

    fn set_listening(&self, is_listening: bool) {
        let mut state = self.state.lock();
        state.is_listening = is_listening;
        if !is_listening {
            state.backlog.drain(..).for_each(Socket::reject);
        }
    }

    fn poll_accept(&self, context: &mut Context<'_>) -> Poll<Box<dyn Connection>> {
        let mut state = self.state.lock();
        state.waker = Some(context.waker().clone());
        state.backlog.pop_front().map_or(Poll::Pending, |socket| Poll::Ready(Box::new(socket) as _))
    }
}

impl Drop for Listener {
    fn drop(&mut self) {
        self.set_listening(false);
    }
}

impl std::fmt::Debug for Listener {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(out, "a listener at {}", self.address)
    }
}
