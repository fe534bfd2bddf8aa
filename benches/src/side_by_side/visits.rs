//! The load of applications that connect for each job: web requests that put one, and workers that finish one.
//!
//! Each client has a thread and waits for each reply, as the processes of such an application do.

use std::{
    collections::HashMap,
    io, mem,
    net::{Ipv4Addr, SocketAddr},
    sync::{
        Arc, Mutex, MutexGuard,
        atomic::{AtomicBool, Ordering},
        mpsc::{Receiver, SyncSender, sync_channel},
    },
    thread,
    time::Instant,
};

use hdrhistogram::Histogram;
use socket2::{Domain, Socket, Type};

use super::{
    cell::Shape,
    ledger::Ledger,
    load::{Measure, Reading, RunError, Times, empty_histogram},
    visit::{Seen, Visit, VisitError},
};
use crate::common::{clock, server::Server, socket};

/// The most jobs for each worker that are being put, are ready, or are worked on. With more, jobs would wait
/// for workers. With one, workers wait for jobs, as they mostly do in applications.
const JOBS_PER_WORKER_MAX: usize = 1;

/// Runs as many producers as workers with `server`, and counts their jobs in `ledger`.
///
/// # Errors
///
/// A reply is wrong, or none comes for a long time.
pub(crate) fn run(
    server: &Server,
    shape: Shape,
    times: Times,
    ledger: &mut Ledger,
) -> Result<Measure, RunError> {
    let visits = Visits {
        server,
        body: "x".repeat(shape.body_bytes),
        ledger: Mutex::new(mem::take(ledger)),
        tally: Mutex::new(Tally::new()),
        is_over: AtomicBool::new(false),
    };
    // A producer fills a place before it puts a job, and a worker empties one when it has deleted a job.
    let (places, filled) = sync_channel(JOBS_PER_WORKER_MAX * shape.connections);
    let filled = Arc::new(Mutex::new(filled));
    let measure = thread::scope(|scope| {
        let visits = &visits;
        let mut clients = Vec::new();
        for number in 0..shape.connections {
            let (places, filled) = (places.clone(), Arc::clone(&filled));
            clients.push(scope.spawn(move || visits.produce(number, &places)));
            clients.push(scope.spawn(move || visits.work(number, &filled)));
        }
        // Producers end when the last worker has.
        drop(filled);
        let measure = visits.measure(times);
        visits.is_over.store(true, Ordering::Relaxed);
        let mut clients = clients.into_iter();
        clients.try_for_each(|client| client.join().expect("a client does not panic"))?;
        measure
    });
    *ledger = visits.ledger.into_inner().expect("nobody panics with the ledger");
    measure
}

struct Visits<'a> {
    server: &'a Server,
    body: String,
    ledger: Mutex<Ledger>,
    tally: Mutex<Tally>,
    /// Workers finish their visit, and come no more.
    is_over: AtomicBool,
}

impl Visits<'_> {
    fn produce(&self, mut number: usize, places: &SyncSender<()>) -> Result<(), VisitError> {
        while places.send(()).is_ok() {
            let began = clock::now();
            let put = Visit::new(self.connect(number)?, &self.ledger)?.produce(&self.body)?;
            let took = clock::now() - began;
            let mut tally = self.tally();
            tally.visits.saturating_record(clock::nanoseconds(took));
            tally.see(put);
            number += 1;
        }
        Ok(())
    }

    fn work(&self, mut number: usize, places: &Mutex<Receiver<()>>) -> Result<(), VisitError> {
        while !self.is_over.load(Ordering::Relaxed) {
            let visit = Visit::new(self.connect(number)?, &self.ledger)?;
            if let Some(reserved) = visit.work(&self.body)? {
                let mut tally = self.tally();
                tally.jobs += 1;
                tally.see(reserved);
                drop(tally);
                let places = places.lock().expect("nobody panics with the places");
                places.recv().expect("the job has a place");
            }
            number += 1;
        }
        Ok(())
    }

    /// Connects for the visit with this number. The client closes first, so its port cannot be used again for
    /// a minute. Each of 256 source addresses has its own ports, so that they suffice at any speed.
    fn connect(&self, number: usize) -> io::Result<socket::Socket> {
        let [last, ..] = number.to_le_bytes();
        let source = SocketAddr::from((Ipv4Addr::new(127, 0, 1, last), 0));
        let tcp = Socket::new(Domain::IPV4, Type::STREAM, None)?;
        tcp.bind(&source.into())?;
        tcp.connect(&self.server.address_for(number).into())?;
        socket::Socket::over(tcp.into(), self.server.tls())
    }

    fn measure(&self, times: Times) -> Result<Measure, RunError> {
        thread::sleep(times.warmup);
        let before = Reading::take(self.server)?;
        *self.tally() = Tally::new();
        thread::sleep(times.window);
        let Tally { jobs, visits, hand_overs, .. } = mem::replace(&mut *self.tally(), Tally::new());
        Ok(before.measure(self.server, jobs, vec![visits, hand_overs])?)
    }

    fn tally(&self) -> MutexGuard<'_, Tally> {
        self.tally.lock().expect("nobody panics while counting")
    }
}

struct Tally {
    /// Jobs that were deleted.
    jobs: u64,
    /// The time from connecting to closing, for each put, nanoseconds.
    visits: Histogram<u64>,
    /// The time from sending a put until a worker has the job, nanoseconds.
    hand_overs: Histogram<u64>,
    /// Jobs that only the producer or only the worker has seen.
    seen_once: HashMap<u64, Instant>,
}

impl Tally {
    fn new() -> Self {
        Self {
            jobs: 0,
            visits: empty_histogram(),
            hand_overs: empty_histogram(),
            seen_once: HashMap::new(),
        }
    }

    /// Counts the hand-over when both its producer and its worker have seen a job, in any order.
    fn see(&mut self, Seen { id, at }: Seen) {
        match self.seen_once.remove(&id) {
            None => drop(self.seen_once.insert(id, at)),
            Some(other) => {
                let took = at.max(other) - at.min(other);
                self.hand_overs.saturating_record(clock::nanoseconds(took));
            }
        }
    }
}
