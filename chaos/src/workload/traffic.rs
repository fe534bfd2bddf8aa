//! A load as fast as the server answers. Its history stays in memory.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{SyncSender, sync_channel};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use crate::history::{Body, Command, Head, History, Line, Phase, PhaseName, Record, Reply};
use beanpole_testbed::PATIENCE;
use beanpole_testbed::clock::{self, Clock, Moment};

use super::body::{BODY_BYTES_MIN, new_key};
use super::connection::{Connection, Ended, Place};
use super::drain::drain;
use super::host::complete;
use super::own_jobs::OwnJobs;
use super::tally::Recorder;

const SHARED_TUBE: &str = "tube-load";
/// The time to run of all jobs, seconds. It is longer than any load, so that no job is reserved twice.
const TTR: u32 = 1000;
/// The pause before a client connects to another member.
const RECONNECT_AFTER: Duration = Duration::from_millis(10);
/// How often a client tries to connect to take out its jobs when the load is over.
const ATTEMPTS_TO_END: u32 = 1000;
/// The most records on their way into the history.
const LINES_MAX: usize = 1024;

/// The options of a load.
#[derive(Clone, Debug)]
pub struct Load {
    /// The addresses of the members, which clients use in turn.
    pub addresses: Vec<SocketAddr>,
    /// How many clients there are; each has a thread.
    pub connections: u32,
    /// What they do.
    pub work: Work,
}

/// What clients do.
#[derive(Clone, Copy, Debug)]
pub enum Work {
    /// Each client sends `depth` puts in one write, reads the replies, then sends as many reserves, and then
    /// deletes those jobs. All share a tube. Since each client puts as many jobs as it reserves, every
    /// reserve gets one in the end.
    PassOn {
        /// How many commands a client sends at once.
        depth: usize,
    },
    /// Each client uses all commands with a job id on its own jobs, in its own tube.
    OwnJobs {
        /// The seed of all random choices.
        seed: u64,
        /// The server forgets `reserve`, and `release` without a delay, when it crashes, as beanstalkd does.
        is_forgetful: bool,
    },
}

impl Load {
    /// A load on these members: eight clients that pass on jobs, one command at a time.
    pub fn on(addresses: Vec<SocketAddr>) -> Self {
        Self { addresses, connections: 8, work: Work::PassOn { depth: 1 } }
    }

    fn tubes(&self) -> Vec<String> {
        match self.work {
            Work::PassOn { .. } => vec![SHARED_TUBE.to_owned()],
            Work::OwnJobs { .. } => (0..self.connections).map(OwnJobs::tube).collect(),
        }
    }
}

/// A running load. Its clients stop when this is dropped.
#[derive(Debug)]
pub struct Traffic {
    stop: Stop,
    load: Load,
    clock: Clock,
    recorder: Arc<Recorder>,
    threads: Vec<JoinHandle<()>>,
    lines: SyncSender<Line>,
    records: JoinHandle<Vec<Record>>,
}

/// Tells the clients to stop when dropped.
#[derive(Debug)]
struct Stop(Arc<AtomicBool>);

impl Drop for Stop {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

impl Traffic {
    /// Starts the clients.
    pub fn start(load: &Load) -> Self {
        let clock = Clock::start();
        let (lines, received) = sync_channel(LINES_MAX);
        let records = thread::spawn(move || received.into_iter().filter_map(record).collect());
        let recorder = Arc::new(Recorder::new(clock, lines.clone()));
        let stop = Arc::new(AtomicBool::new(false));
        let client = |number| Client {
            load: load.clone(),
            number,
            recorder: Arc::clone(&recorder),
            stop: Arc::clone(&stop),
            puts: 0,
            connections: 0,
        };
        let clients = (0..load.connections).map(client);
        let threads = clients.map(|client| thread::spawn(|| complete(client.run()))).collect();
        Self { stop: Stop(stop), load: load.clone(), clock, recorder, threads, lines, records }
    }

    /// The time on the clock of the history.
    pub fn now(&self) -> Moment {
        self.clock.now()
    }

    /// Writes acknowledged so far.
    pub fn writes(&self) -> u64 {
        let totals = self.recorder.totals();
        totals.puts + totals.deletes
    }

    /// Waits until `more` further writes are acknowledged.
    ///
    /// # Errors
    ///
    /// They are not within `limit`.
    pub fn wait_for_writes(&self, more: u64, limit: Duration) -> Result<(), String> {
        let (start, deadline) = (self.writes(), clock::now() + limit);
        while self.writes() < start + more {
            if clock::now() >= deadline {
                let done = self.writes() - start;
                return Err(format!("{done} of {more} writes within {limit:?}"));
            }
            thread::sleep(Duration::from_millis(1));
        }
        Ok(())
    }

    /// Lets each client finish its current commands, takes out the remaining jobs through the server at
    /// `address`, and returns the history.
    ///
    /// # Errors
    ///
    /// The tube does not become empty.
    pub fn finish(self, address: SocketAddr) -> Result<History, String> {
        let Self { stop, load, clock, recorder, threads, lines, records } = self;
        drop(stop);
        for thread in threads {
            thread.join().map_err(|_| "a client has panicked".to_owned())?;
        }
        let mut phases = vec![Phase { name: PhaseName::Drain, at: clock.now() }];
        let drained = drain(&[address], &load.tubes(), clock, &lines, PATIENCE);
        drained.map_err(|error| error.to_string())?;
        phases.push(Phase { name: PhaseName::Over, at: clock.now() });
        drop((recorder, lines));
        let records = records.join().expect("who gathers the records does not panic");
        let members = u32::try_from(load.addresses.len()).expect("few members");
        let head = Head { members, ..Head::default() };
        let mut history = History { head, records, phases, ..History::default() };
        history.sort();
        Ok(history)
    }
}

fn record(line: Line) -> Option<Record> {
    match line {
        Line::Record(record) => Some(record),
        _ => None,
    }
}

/// One client. It connects again when its connection ends.
struct Client {
    load: Load,
    number: u32,
    recorder: Arc<Recorder>,
    stop: Arc<AtomicBool>,
    /// How many jobs were put. That is also the key of the next one.
    puts: u32,
    connections: u32,
}

impl Client {
    async fn run(mut self) {
        match self.load.work {
            Work::PassOn { depth } => {
                while !self.is_over() {
                    let worked = async {
                        let it = self.connect().await?;
                        self.pass_on(it, depth).await
                    }
                    .await;
                    self.pause_if(worked.is_err());
                }
            }
            Work::OwnJobs { seed, is_forgetful } => {
                let mut jobs = OwnJobs::new(self.number, seed, is_forgetful);
                let mut attempts = ATTEMPTS_TO_END;
                // The client has to take out its jobs, even if it has no connection when the load ends.
                while attempts > 0 {
                    let worked = async {
                        let it = self.connect().await?;
                        self.work_on(it, &mut jobs).await
                    }
                    .await;
                    if worked.is_ok() {
                        return;
                    }
                    attempts -= u32::from(self.is_over());
                    self.pause_if(true);
                }
            }
        }
    }

    fn pause_if(&self, is_broken: bool) {
        if is_broken {
            thread::sleep(RECONNECT_AFTER);
        }
    }

    async fn work_on(&self, mut connection: Connection, jobs: &mut OwnJobs) -> Result<(), Ended> {
        jobs.begin(&mut connection).await?;
        while !self.is_over() {
            jobs.step(&mut connection).await?;
        }
        jobs.end(&mut connection).await?;
        connection.close();
        Ok(())
    }

    async fn connect(&mut self) -> Result<Connection, Ended> {
        let members = u32::try_from(self.load.addresses.len()).expect("few members");
        let member = (self.number + self.connections) % members;
        self.connections += 1;
        let place = Place { client: self.number, connection: self.connections, member };
        let address = self.load.addresses[usize::try_from(member).expect("a small number")];
        Connection::open(place, address, PATIENCE, &self.recorder).await
    }

    /// Works until the load is over, or until a reply is not that of a healthy server.
    async fn pass_on(&mut self, mut connection: Connection, depth: usize) -> Result<(), Ended> {
        let tube = || SHARED_TUBE.to_owned();
        connection.ask(Command::Use { tube: tube() }).await?;
        connection.ask(Command::Watch { tube: tube() }).await?;
        connection.ask(Command::Ignore { tube: "default".to_owned() }).await?;
        while !self.is_over() {
            let puts = (0..depth).map(|_| self.next_put()).collect();
            let put = connection.ask_all(puts).await?;
            let reserve = Command::Reserve { tubes: vec![tube()], timeout: None };
            let deletes = match put.iter().all(|reply| matches!(reply, Reply::Inserted { .. })) {
                true => connection.ask_all(vec![reserve; depth]).await?,
                false => Vec::new(),
            };
            let deletes: Vec<_> = deletes.iter().filter_map(delete).collect();
            let is_healthy = deletes.len() == depth;
            let deleted = connection.ask_all(deletes).await?;
            if !is_healthy || deleted.iter().any(|reply| *reply != Reply::Deleted) {
                connection.close();
                return Err(Ended);
            }
        }
        connection.close();
        Ok(())
    }

    fn next_put(&mut self) -> Command {
        self.puts += 1;
        let key = new_key(self.number, 0, self.puts);
        let body = Body { key, bytes: BODY_BYTES_MIN, is_intact: true };
        Command::Put {
            tube: SHARED_TUBE.to_owned(),
            priority: 0,
            delay: 0,
            ttr: TTR,
            body,
            under: None,
        }
    }

    fn is_over(&self) -> bool {
        self.stop.load(Ordering::Relaxed)
    }
}

fn delete(reply: &Reply) -> Option<Command> {
    match reply {
        Reply::Reserved { id, .. } => Some(Command::Delete { id: *id }),
        _ => None,
    }
}
