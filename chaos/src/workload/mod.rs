//! Clients that speak the protocol, send random commands, and record the replies.
//!
//! Each client has at any time one connection and one command, on a real or a simulated `host`.
//! `kinds` has what the kinds of
//! clients do, `hand` the commands that they share, `client` the choice of a member, and only `connection`
//! decides about the outcome of a command. The seed determines what each client does next, but not the order
//! in which members get the commands. So a seed repeats a run roughly, and not step by step.
//!
//! [`Traffic`] is another load, as fast as possible, whose history stays in memory. [`drain()`] empties the tubes when all
//! clients have left.

mod body;
mod client;
mod connection;
mod drain;
mod encode;
mod fill;
mod hand;
mod host;
mod keyed;
mod kinds;
mod options;
mod own_jobs;
mod reply;
pub(crate) mod script;
mod shared;
mod tally;
mod traffic;

#[cfg(test)]
mod fake;

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::mpsc::SyncSender;
use std::thread::{self, JoinHandle};

use crate::history::Line;
use beanpole_testbed::clock::Clock;

use self::client::Client;
use self::kinds::Kind;
use self::shared::Shared;
use self::tally::Recorder;
use beanpole_testbed::Random;

pub use self::body::{BODY_BYTES_MIN, body_bytes, read_body};
pub use self::drain::{
    DrainError, DrainFigures, JobCounts, delete_on, drain, drain_on, look, look_on,
};
pub use self::fill::{Backlog, FILL_PARTS, fill, fill_part};
pub use self::host::{Host, Wait, Wire};
pub use self::options::{BACKLOG_MAX, REPLY_LIMIT, TUBES_MAX, WorkloadOptions, tube_names};
pub use self::tally::{Latency, Progress, Totals};
pub(crate) use self::tally::{latency_of, may_wait};
pub use self::traffic::{Load, Traffic, Work};

/// The running clients. They stop when this is dropped.
#[derive(Debug)]
pub struct Workload {
    shared: Arc<Shared>,
    threads: Vec<JoinHandle<()>>,
}

/// The result of a workload.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct StopFigures {
    /// Counts of the whole run.
    pub totals: Totals,
    /// How many clients have panicked, which is a bug of this program.
    pub panicked: u32,
    /// Roughly how many jobs are left.
    pub backlog: u64,
}

impl Workload {
    /// Starts the clients. They send records to `lines`, wait while it is full, and stop when its receiver is
    /// dropped.
    ///
    /// # Panics
    ///
    /// There are no addresses, no tubes, more than [`TUBES_MAX`] tubes, or no threads left.
    pub fn start(options: WorkloadOptions, clock: Clock, lines: SyncSender<Line>) -> Self {
        let (mut workload, clients) = Self::prepare(options, Recorder::new(clock, lines));
        let start = |client: Client| thread::spawn(|| host::complete(client.run()));
        workload.threads = clients.into_iter().map(start).collect();
        workload
    }

    /// Like [`Self::start`], on any host. The caller runs the clients, and waits for them after [`Self::stop`].
    pub fn on(
        host: Arc<dyn Host>,
        options: WorkloadOptions,
        lines: SyncSender<Line>,
    ) -> (Self, Vec<impl Future<Output = ()>>) {
        let (workload, clients) = Self::prepare(options, Recorder::on(host, lines));
        (workload, clients.into_iter().map(Client::run).collect())
    }

    fn prepare(options: WorkloadOptions, recorder: Recorder) -> (Self, Vec<Client>) {
        assert!(!options.addresses.is_empty(), "a workload needs a member");
        let tubes = options.tubes.len();
        assert!((1..=TUBES_MAX).contains(&tubes), "{tubes} tubes are none or too many");
        let mut random = Random::new(options.seed);
        let members = options.members_behind.map_or(options.addresses.len(), usize::from);
        let kinds = Kind::of_all(options.clients, members, &mut random);
        let shared = Arc::new(Shared::new(options, Arc::new(recorder)));
        let clients = (0..).zip(kinds);
        let clients = clients.map(|(number, kind)| Client::new(Arc::clone(&shared), number, kind));
        let clients = clients.collect();
        (Self { shared, threads: Vec::new() }, clients)
    }

    /// The counts since the last call, or since the start.
    pub fn progress(&self) -> Progress {
        self.shared.recorder.look()
    }

    /// The counts since the start.
    pub fn totals(&self) -> Totals {
        self.shared.recorder.totals()
    }

    /// Sets the addresses of the members, by index. A client whose address has changed completes its step, closes its
    /// connection, and follows. Other connections stay.
    ///
    /// # Panics
    ///
    /// There are none.
    pub fn set_addresses(&self, addresses: Vec<SocketAddr>) {
        assert!(!addresses.is_empty(), "a workload needs a member");
        self.shared.set_addresses(addresses);
    }

    /// How many clients are connected to an address, or about to connect.
    pub fn clients_at(&self, address: SocketAddr) -> usize {
        self.shared.clients_at(address)
    }

    /// Waits until all clients have finished their jobs and closed their connections. Takes a few seconds,
    /// and at most as long as a reply may take.
    pub fn stop(mut self) -> StopFigures {
        self.shared.stop();
        let ended = self.threads.drain(..).map(JoinHandle::join);
        let panicked = ended.filter(Result::is_err).count();
        StopFigures {
            totals: self.shared.recorder.totals(),
            panicked: u32::try_from(panicked).unwrap_or(u32::MAX),
            backlog: self.shared.backlog(),
        }
    }
}

impl Drop for Workload {
    fn drop(&mut self) {
        self.shared.stop();
    }
}
