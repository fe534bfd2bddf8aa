//! The simulated machines: everything that `beanpole_system::simulated::World` replaces.
//!
//! The engine is tokio's single-threaded runtime, with a paused clock and a seed. All processes share it, and the
//! clock jumps to the next timer whenever no task can run. `process` decides which tasks may run, `network` and
//! `connection` model TCP, `dns` answers lookups, and `observer` checks what only a member can see.

mod connection;
pub mod dns;
pub mod network;
pub mod observer;
mod process;

use std::io;
use std::net::SocketAddr;
use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use beanpole_chaos::clock::Moment;
use beanpole_chaos::testbed::Random;
use beanpole_system::simulated::{self, Boxed, Connection, Event, Port, Static, World};
use parking_lot::Mutex;
use tokio::runtime::{Builder, RngSeed};
use tokio::task::LocalSet;
use tokio::time::Instant;

pub use self::process::{Ending, MACHINES, Machine, OUTSIDE, Process};

/// Each reading of the clock takes this long, so that no two moments of a history are equal.
const READING_NANOS: u64 = 20;

/// The wall clock when a run begins: 8 seconds before a full minute, so that schedules come due during faults.
const WALL_BEGIN_NANOS: u64 = (1_800_000_000 - 8) * 1_000_000_000;

static BEGAN: OnceLock<Instant> = OnceLock::new();
static LAST_READING: AtomicU64 = AtomicU64::new(0);
static RANDOM: Mutex<Option<Random>> = Mutex::new(None);

/// Runs `main` in a new world. There can be only one in a process.
pub fn run<T>(seed: u64, main: impl Future<Output = T>) -> T {
    *RANDOM.lock() = Some(Random::new(seed));
    let mut builder = Builder::new_current_thread();
    builder.enable_time().start_paused(true).rng_seed(RngSeed::from_bytes(&seed.to_le_bytes()));
    let runtime = builder.build().expect("a runtime without I/O needs nothing of the system");
    let clients = LocalSet::new();
    let result = clients.block_on(&runtime, async {
        BEGAN.set(Instant::now()).expect("there is one world in a process");
        simulated::install(&Simulated);
        tokio::spawn(network::deliver());
        tokio::spawn(network::probe());
        main.await
    });
    // Destructors would write to disks and sockets that nobody looks at any more.
    std::mem::forget((clients, runtime));
    result
}

/// The time of timers: whole milliseconds since the run began.
pub fn millis() -> u64 {
    BEGAN.get().map_or(0, |began| began.elapsed().as_millis() as u64)
}

/// The time since the run began. It is later than any earlier reading.
pub fn now() -> Moment {
    let nanos = (millis() * 1_000_000).max(LAST_READING.load(Relaxed) + READING_NANOS);
    LAST_READING.store(nanos, Relaxed);
    Moment(nanos)
}

/// The wall clock of a machine that was never set, nanoseconds since 1970.
pub fn wall_nanos() -> u64 {
    WALL_BEGIN_NANOS + now().0
}

pub async fn sleep(millis: u64) {
    if millis > 0 {
        tokio::time::sleep(Duration::from_millis(millis)).await;
    }
}

fn draw<T>(draw: impl FnOnce(&mut Random) -> T) -> T {
    draw(RANDOM.lock().as_mut().expect("the world has a seed"))
}

pub fn within(range: Range<u64>) -> u64 {
    draw(|random| random.within(range))
}

pub fn once_in(count: u64) -> bool {
    draw(|random| random.once_in(count))
}

pub fn pick<T: Copy>(choices: &[T]) -> T {
    draw(|random| random.pick(choices))
}

pub fn shuffle<T>(items: &mut [T]) {
    for last in (1..items.len()).rev() {
        items.swap(last, draw(|random| random.index(last + 1)));
    }
}

struct Simulated;

impl World for Simulated {
    fn boot_nanos(&self) -> u64 {
        now().0.wrapping_add(Process::current().machine.state.lock().boot_offset)
    }

    fn wall_nanos(&self) -> u64 {
        wall_nanos().saturating_add_signed(Process::current().machine.state.lock().wall_offset)
    }

    fn fill(&self, bytes: &mut [u8]) {
        draw(|random| bytes.fill_with(|| random.bits() as u8));
    }

    fn resident_bytes(&self) -> u64 {
        Process::current().machine.state.lock().resident_bytes
    }

    fn local(&self, key: usize, make: &dyn Fn() -> Static) -> Static {
        Process::current().local(key, make)
    }

    fn adopt(&self, task: Boxed<()>) -> Boxed<()> {
        Process::current().adopt(task)
    }

    fn start_worker(&self, work: Boxed<()>) -> Box<dyn FnOnce() + Send + Sync> {
        Process::current().start_worker(work)
    }

    fn run_workers(&self) {
        Process::current().run_workers();
    }

    fn is_hurried(&self) -> bool {
        process::take_hurry()
    }

    fn disk_time(&self) -> Boxed<()> {
        let machine = Arc::clone(&Process::current().machine);
        Box::pin(async move {
            let range = machine.state.lock().fsync_millis.clone();
            sleep(within(range)).await;
            while machine.state.lock().is_disk_hung {
                sleep(50).await;
            }
        })
    }

    fn connect(&self, address: SocketAddr) -> Boxed<io::Result<Box<dyn Connection>>> {
        Box::pin(network::connect(Process::current(), address))
    }

    fn bind(&self, address: &str) -> io::Result<Arc<dyn Port>> {
        network::bind(Process::current(), address.parse().map_err(io::Error::other)?)
    }

    fn resolve(&self, name: &str) -> Boxed<io::Result<Vec<SocketAddr>>> {
        Box::pin(dns::resolve(name.to_owned()))
    }

    fn abort(&self) -> ! {
        Process::current().abort()
    }

    fn observe(&self, event: Event) {
        let process = Process::current();
        if process.is_alive() {
            observer::observe(&process.machine, event);
        }
    }
}
