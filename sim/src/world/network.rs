//! The network between the machines: its ports, and the opening and the end of connections.
//!
//! The difference between refusal and silence matters, because a member takes a refusal as proof that a process is
//! dead. A killed process refuses, a machine without power or behind a cut is silent, and a frozen process accepts.

use std::collections::{BTreeMap, VecDeque};
use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Weak};
use std::task::{Context, Poll, Waker};

use beanpole_system::simulated::{Connection, Port};
use parking_lot::Mutex;

use super::connection::{Pair, Socket};
use super::machine::Machine;
use super::process::{Ending, Process};
use super::time::sleep;
pub use super::ways::{Losses, Way, change, heal};
use super::ways::{set_power, way};

/// The pause before the kernel repeats the first packet of a connection, milliseconds.
const SYN_PAUSE: u64 = 1_000;
/// The interval of keepalive probes, milliseconds.
const PROBE_INTERVAL: u64 = 500;

static PORTS: Mutex<BTreeMap<SocketAddr, Weak<Listener>>> = Mutex::new(BTreeMap::new());
static PAIRS: Mutex<Vec<Arc<Pair>>> = Mutex::new(Vec::new());
static OPENED: AtomicU64 = AtomicU64::new(0);
static RESETS: AtomicU64 = AtomicU64::new(0);

/// Resets all connections of a machine.
pub fn reset(machine: usize) {
    PAIRS.lock().iter().for_each(|pair| pair.reset_at(machine));
    RESETS.fetch_add(1, Relaxed);
}

/// How often [`reset`] was called.
pub fn resets() -> u64 {
    RESETS.load(Relaxed)
}

pub(super) fn process_ended(process: &Process, ending: Ending) {
    let machine = process.machine.index;
    set_power(machine, ending == Ending::Kill);
    PORTS.lock().retain(|address, _| Machine::index_of(*address) != machine);
    PAIRS.lock().iter().for_each(|pair| pair.process_ended(process, ending));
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
        let is_lost = |way: Way| way.is_cut || way.losses.drops_at_random();
        let is_dropped = way(from, to).losses.openings
            || [way(from, to), way(to, from)].into_iter().any(is_lost);
        if process.is_alive() && !is_dropped {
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
