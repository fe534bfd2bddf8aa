//! The simulated machines: everything that `beanpole_system::simulated::World` replaces.
//!
//! The engine is tokio's single-threaded runtime, with a paused clock and a seed. All processes share it, and the
//! clock jumps to the next timer whenever no task can run. `time` and `random` are the base of all other files.
//! `machine` has what outlasts a process, `process` decides which tasks may run, `ways`, `connection` and `network`
//! model TCP, `dns` answers lookups, `usage` counts what a process holds, and `observer` checks what only a member can
//! see.

mod connection;
pub mod dns;
mod machine;
pub mod network;
pub mod observer;
mod process;
mod random;
mod time;
mod usage;
mod ways;

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use beanpole_system::simulated::{self, Boxed, Connection, Event, Port, Static, World};
use tokio::runtime::{Builder, RngSeed};
use tokio::task::LocalSet;

pub use self::machine::{Machine, OUTSIDE};
pub use self::process::{Ending, Process};
pub use self::random::{once_in, pick, shuffle, within};
pub use self::time::{millis, now, sleep, timeout, wall_nanos};
pub use self::usage::{Usage, size_of};

/// Runs `main` in a new world. There can be only one in a process.
pub fn run<T>(seed: u64, main: impl Future<Output = T>) -> T {
    random::seed(seed);
    process::on_end(network::process_ended);
    let mut builder = Builder::new_current_thread();
    builder.enable_time().start_paused(true).rng_seed(RngSeed::from_bytes(&seed.to_le_bytes()));
    let runtime = builder.build().expect("a runtime without I/O needs nothing of the system");
    let clients = LocalSet::new();
    let result = clients.block_on(&runtime, async {
        time::begin();
        simulated::install(&Simulated);
        tokio::spawn(connection::deliver());
        tokio::spawn(network::probe());
        main.await
    });
    // Destructors would write to disks and sockets that nobody looks at any more.
    std::mem::forget((clients, runtime));
    result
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
        random::draw(|random| bytes.fill_with(|| random.bits() as u8));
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
