//! The load generator: one thread with one epoll set. Each connection has one batch of commands of one kind
//! in flight, and sends the next when all are answered.
//!
//! A run has a warm-up, a measured window, and an end in which each connection finishes its round, so that
//! all jobs can be counted. Replies outside the window are checked, but not measured.

use std::{os::fd::OwnedFd, time::Duration, time::Instant};

use hdrhistogram::Histogram;
use rustix::{
    buffer::spare_capacity,
    event::{Timespec, epoll},
};

use super::{
    batch::Step,
    cell::{Cell, Workload},
    connection::{Connection, LoadError, Requests},
    ledger::Ledger,
    visit::VisitError,
};
use crate::common::{
    clock,
    server::{Server, ServerError},
};

const SCRATCH_BYTES: usize = 256 * 1024;
const EVENTS_MAX: usize = 1024;
const STALL_SECONDS: u64 = 30;
const LATENCY_NS_MAX: u64 = 120_000_000_000;
/// The least number of rounds of each connection in the window, on average. Otherwise, with many commands in
/// flight, a slow server would be measured with only one kind of command.
const ROUNDS_MIN: u64 = 2;
/// The window is extended to at most this many times its length.
const STRETCH_MAX: u32 = 6;

/// How long to run.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Times {
    pub(crate) warmup: Duration,
    pub(crate) window: Duration,
}

/// The result of one cell on one server.
#[derive(Clone)]
pub(crate) struct Measure {
    /// Commands answered inside the window. For visits, jobs deleted.
    pub(crate) commands: u64,
    /// The actual length of the window.
    pub(crate) elapsed: Duration,
    /// The time from the start of its batch to the reply, for every command in the window, nanoseconds. For
    /// visits, the time of each visit of a producer, and that of each hand-over of a job.
    pub(crate) latencies: Vec<Histogram<u64>>,
    /// The server's processor time inside the window.
    pub(crate) server_cpu: Duration,
    /// The generator's processor time inside the window.
    pub(crate) generator_cpu: Duration,
    /// The server's resident memory at the end of the window.
    pub(crate) server_resident_bytes: u64,
}

/// The cell could not be measured.
#[derive(Debug, thiserror::Error)]
pub(crate) enum RunError {
    #[error(transparent)]
    Load(#[from] LoadError),
    #[error(transparent)]
    Server(#[from] ServerError),
    #[error(transparent)]
    Visit(#[from] VisitError),
}

impl From<rustix::io::Errno> for RunError {
    fn from(errno: rustix::io::Errno) -> Self {
        Self::Load(LoadError::Io(errno.into()))
    }
}

/// An empty histogram of latencies, nanoseconds.
pub(crate) fn empty_histogram() -> Histogram<u64> {
    Histogram::new_with_bounds(1, LATENCY_NS_MAX, 2)
        .expect("the bounds are in order and the digits few")
}

/// Runs one cell with `server`, and counts its jobs in `ledger`.
///
/// # Errors
///
/// A reply is wrong, or none comes for a long time.
pub(crate) fn run(
    server: &Server,
    cell: Cell,
    times: Times,
    ledger: &mut Ledger,
) -> Result<Measure, RunError> {
    let mut generator = Generator::new(server, cell, ledger)?;
    generator.start()?;
    // A drain needs no warm-up, because the put before it has warmed the server, and its jobs are limited.
    if cell.workload != Workload::Drain {
        generator.run_until(|generator, now| now >= generator.opened + times.warmup)?;
    }
    let before = Reading::take(server)?;
    generator.forget();
    generator.run_until(|generator, now| generator.window_is_over(before.at, now, times.window))?;
    let measure = before.measure(server, generator.commands, vec![generator.latency.clone()])?;
    generator.stopping = true;
    generator.run_until(|_, _| false)?;
    Ok(measure)
}

/// The clocks at the beginning or end of the window.
pub(crate) struct Reading {
    at: Instant,
    server_cpu: Duration,
    generator_cpu: Duration,
}

impl Reading {
    pub(crate) fn take(server: &Server) -> Result<Self, ServerError> {
        Ok(Self { at: clock::now(), server_cpu: server.cpu()?, generator_cpu: clock::own_cpu() })
    }

    /// The result of the window that began with this reading and ends here.
    pub(crate) fn measure(
        &self,
        server: &Server,
        commands: u64,
        latencies: Vec<Histogram<u64>>,
    ) -> Result<Measure, ServerError> {
        let after = Self::take(server)?;
        Ok(Measure {
            commands,
            elapsed: after.at - self.at,
            latencies,
            server_cpu: after.server_cpu.saturating_sub(self.server_cpu),
            generator_cpu: after.generator_cpu - self.generator_cpu,
            server_resident_bytes: server.resident_bytes()?,
        })
    }
}

struct Generator<'a> {
    cell: Cell,
    requests: Requests,
    ledger: &'a mut Ledger,
    epoll: OwnedFd,
    events: Vec<epoll::Event>,
    connections: Vec<Connection>,
    scratch: Vec<u8>,
    opened: Instant,
    /// The number of connections with a batch in flight.
    busy: usize,
    /// The jobs that a drain still has to reserve.
    to_drain: u64,
    /// A connection has no jobs left to drain, so the load is lower than it should be.
    exhausted: bool,
    /// Connections begin no further rounds.
    stopping: bool,
    commands: u64,
    rounds: u64,
    latency: Histogram<u64>,
}

impl<'a> Generator<'a> {
    fn new(server: &Server, cell: Cell, ledger: &'a mut Ledger) -> Result<Self, RunError> {
        let epoll = epoll::create(epoll::CreateFlags::CLOEXEC)?;
        let mut connections = Vec::with_capacity(cell.shape.connections);
        for index in 0..cell.shape.connections {
            let address = server.address_for(index);
            let connection =
                Connection::open(address, server.tls(), cell.shape).map_err(LoadError::Io)?;
            epoll::add(&epoll, &connection, epoll::EventData::new_u64(index as u64), READ)?;
            connections.push(connection);
        }
        Ok(Self {
            cell,
            requests: Requests::new(cell.shape),
            to_drain: if cell.workload == Workload::Drain { ledger.left() } else { 0 },
            ledger,
            epoll,
            events: Vec::with_capacity(EVENTS_MAX),
            connections,
            scratch: vec![0; SCRATCH_BYTES],
            opened: clock::now(),
            busy: 0,
            exhausted: false,
            stopping: false,
            commands: 0,
            rounds: 0,
            latency: empty_histogram(),
        })
    }

    fn start(&mut self) -> Result<(), RunError> {
        for index in 0..self.connections.len() {
            self.begin_round(index)?;
        }
        self.opened = clock::now();
        Ok(())
    }

    /// Drops all measurements so far.
    fn forget(&mut self) {
        self.commands = 0;
        self.rounds = 0;
        self.latency.reset();
    }

    fn window_is_over(&self, start: Instant, now: Instant, window: Duration) -> bool {
        let enough_rounds = self.rounds >= ROUNDS_MIN * self.cell.shape.connections as u64;
        let enough_time = self.exhausted || now >= start + window;
        (enough_time && enough_rounds) || now >= start + window * STRETCH_MAX
    }

    /// Handles events until `done` returns true, or no connection has a batch in flight.
    fn run_until(&mut self, done: impl Fn(&Self, Instant) -> bool) -> Result<(), RunError> {
        while self.busy > 0 && !done(self, clock::now()) {
            let mut events = std::mem::take(&mut self.events);
            events.clear();
            let patience = Timespec { tv_sec: STALL_SECONDS as i64, tv_nsec: 0 };
            epoll::wait(&self.epoll, spare_capacity(&mut events), Some(&patience))?;
            if events.is_empty() {
                return Err(LoadError::Stalled(STALL_SECONDS).into());
            }
            for event in &events {
                let index = usize::try_from(event.data.u64()).expect("an index of ours");
                self.serve(index, event.flags)?;
            }
            self.events = events;
        }
        Ok(())
    }

    fn serve(&mut self, index: usize, ready: epoll::EventFlags) -> Result<(), RunError> {
        if ready.contains(epoll::EventFlags::OUT)
            && self.connections[index].go_on_writing(&self.requests)?
        {
            self.watch(index, READ)?;
        }
        if !ready.intersects(!epoll::EventFlags::OUT) {
            return Ok(());
        }
        let connection = &mut self.connections[index];
        let progress = connection.read(&mut self.scratch, &self.requests, self.ledger)?;
        self.commands += progress.replies;
        self.latency.saturating_record_n(progress.latency_ns, progress.replies);
        if !progress.batch_done {
            return Ok(());
        }
        let commands = connection.batch().commands();
        match self.cell.workload.after(connection.batch().step()) {
            Some(next) => self.begin_batch(index, next, commands),
            None => {
                self.rounds += 1;
                self.busy -= 1;
                self.begin_round(index)
            }
        }
    }

    fn begin_round(&mut self, index: usize) -> Result<(), RunError> {
        let mut count = self.cell.shape.depth;
        if self.cell.workload == Workload::Drain {
            count = count.min(usize::try_from(self.to_drain).unwrap_or(usize::MAX));
            self.exhausted |= count == 0;
        }
        if self.stopping || count == 0 {
            return Ok(());
        }
        self.to_drain = self.to_drain.saturating_sub(count as u64);
        self.busy += 1;
        self.begin_batch(index, self.cell.workload.first(), count)
    }

    fn begin_batch(&mut self, index: usize, step: Step, count: usize) -> Result<(), RunError> {
        if !self.connections[index].begin(step, count, &self.requests)? {
            self.watch(index, READ | epoll::EventFlags::OUT)?;
        }
        Ok(())
    }

    fn watch(&self, index: usize, what: epoll::EventFlags) -> Result<(), RunError> {
        let data = epoll::EventData::new_u64(index as u64);
        Ok(epoll::modify(&self.epoll, &self.connections[index], data, what)?)
    }
}

const READ: epoll::EventFlags = epoll::EventFlags::IN;
