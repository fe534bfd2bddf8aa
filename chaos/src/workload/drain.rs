//! The end of a run, when all clients have left: reads the statistics of every member, and then takes out all
//! jobs.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::mpsc::SyncSender;
use std::time::Duration;

use thiserror::Error;

use crate::history::{Command, Line, Reply};
use beanpole_testbed::clock::{Clock, Moment};

use super::REPLY_LIMIT;
use super::connection::{Connection, Ended, Place};
use super::host::{Host, complete};
use super::tally::Recorder;

/// How long it may take to read the statistics of one member.
const LOOK_LIMIT: Duration = Duration::from_secs(20);
/// The pause between two attempts to connect.
const RETRY_AFTER: Duration = Duration::from_millis(100);
/// The timeout of the first reserve from a tube that is not empty, seconds.
const RESERVE_SECONDS: u32 = 1;
/// The numbers of these clients begin here. Those of a workload are lower.
const CLIENT_FIRST: u32 = 1 << 20;

/// The number of the next client that belongs to no workload. Each look and each drain has its own.
static NEXT_CLIENT: AtomicU32 = AtomicU32::new(CLIENT_FIRST);

/// The number of a new client that belongs to no workload.
pub(super) fn next_client() -> u32 {
    NEXT_CLIENT.fetch_add(1, Ordering::Relaxed)
}

/// Why the tubes may not be empty.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
pub enum DrainError {
    /// A member does not answer.
    #[error("no answer from the member at {address}, place {place}, within {limit:?}")]
    NoAnswer {
        /// The index of the member.
        place: usize,
        /// Its address.
        address: SocketAddr,
        /// How long it had.
        limit: Duration,
    },
    /// Jobs are left.
    #[error("not empty within {limit:?}: {figures:?}")]
    NotEmpty {
        /// How long the drain had.
        limit: Duration,
        /// What was done, and what is left.
        figures: DrainFigures,
    },
    /// The records cannot be written.
    #[error("the history takes no records any more")]
    HistoryGone,
}

/// What a drain has done.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DrainFigures {
    /// How long it took.
    pub duration: Duration,
    /// Buried jobs that were kicked.
    pub kicked: u64,
    /// Jobs that were reserved.
    pub reserved: u64,
    /// Jobs that were deleted.
    pub deleted: u64,
    /// Connections that were opened.
    pub connections: u32,
    /// The remaining jobs, according to the last statistics. `None` if there are none.
    pub left: Option<JobCounts>,
}

/// How many jobs there are in all tubes, by state.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct JobCounts {
    /// Ready jobs.
    pub ready: u64,
    /// Reserved jobs.
    pub reserved: u64,
    /// Delayed jobs.
    pub delayed: u64,
    /// Buried jobs.
    pub buried: u64,
}

impl JobCounts {
    fn is_empty(self) -> bool {
        self == Self::default()
    }

    fn add(&mut self, other: Self) {
        self.ready += other.ready;
        self.reserved += other.reserved;
        self.delayed += other.delayed;
        self.buried += other.buried;
    }
}

/// Reads the statistics of every member and each tube, and records them.
///
/// # Errors
///
/// A member did not answer for 20 seconds. The others are still read.
pub fn look(
    addresses: &[SocketAddr],
    tubes: &[String],
    clock: Clock,
    lines: &SyncSender<Line>,
) -> Result<(), DrainError> {
    complete(look_on(Arc::new(clock), addresses, tubes, lines))
}

/// Like [`look`], on any host.
///
/// # Errors
///
/// As [`look`].
pub async fn look_on(
    host: Arc<dyn Host>,
    addresses: &[SocketAddr],
    tubes: &[String],
    lines: &SyncSender<Line>,
) -> Result<(), DrainError> {
    let mut visitor = Visitor::new(&host, lines);
    let mut silent = None;
    for (place, &address) in addresses.iter().enumerate() {
        let deadline = host.now().after(LOOK_LIMIT);
        while visitor.look_at(place, address, tubes).await.is_err() {
            visitor.check_history()?;
            if host.now() >= deadline {
                silent.get_or_insert(DrainError::NoAnswer { place, address, limit: LOOK_LIMIT });
                break;
            }
            host.sleep(RETRY_AFTER).await;
        }
    }
    visitor.check_history()?;
    silent.map_or(Ok(()), Err)
}

/// Takes out all jobs, and records that: kicks buried ones, waits for delayed and reserved ones, and reserves
/// and deletes all, until the statistics of all tubes show none. Uses the next member when a connection ends.
///
/// # Errors
///
/// Jobs are left after `limit`.
pub fn drain(
    addresses: &[SocketAddr],
    tubes: &[String],
    clock: Clock,
    lines: &SyncSender<Line>,
    limit: Duration,
) -> Result<DrainFigures, DrainError> {
    complete(drain_on(Arc::new(clock), addresses, tubes, lines, limit))
}

/// Like [`drain`], on any host.
///
/// # Errors
///
/// As [`drain`].
pub async fn drain_on(
    host: Arc<dyn Host>,
    addresses: &[SocketAddr],
    tubes: &[String],
    lines: &SyncSender<Line>,
    limit: Duration,
) -> Result<DrainFigures, DrainError> {
    let (began, mut figures) = (host.now(), DrainFigures::default());
    let deadline = began.after(limit);
    let mut visitor = Visitor::new(&host, lines);
    for (place, &address) in addresses.iter().enumerate().cycle() {
        let ended = visitor
            .visit(place, address, async |connection| {
                empty(connection, tubes, deadline, &mut figures).await
            })
            .await;
        figures.duration = host.now().since(began);
        figures.connections = visitor.connections;
        visitor.check_history()?;
        match ended {
            Ok(()) if figures.left.is_some_and(|left| left.is_empty()) => return Ok(figures),
            _ if host.now() >= deadline => break,
            _ => host.sleep(RETRY_AFTER).await,
        }
    }
    Err(DrainError::NotEmpty { limit, figures })
}

/// Deletes a job at the first member, and records that. Returns whether it has got a reply.
pub async fn delete_on(
    host: Arc<dyn Host>,
    address: SocketAddr,
    id: u64,
    lines: &SyncSender<Line>,
) -> bool {
    let delete = async |connection: &mut Connection| {
        connection.ask(Command::Delete { id }).await?;
        Ok(())
    };
    Visitor::new(&host, lines).visit(0, address, delete).await.is_ok()
}

/// Why a visit ended too early.
enum Stopped {
    /// The connection has ended.
    Ended,
    /// The member gives no statistics, but the connection exists.
    NoFigures,
}

impl From<Ended> for Stopped {
    fn from(_: Ended) -> Self {
        Self::Ended
    }
}

/// A client that reads statistics or takes out jobs.
struct Visitor {
    recorder: Arc<Recorder>,
    client: u32,
    connections: u32,
}

impl Visitor {
    fn new(host: &Arc<dyn Host>, lines: &SyncSender<Line>) -> Self {
        let recorder = Arc::new(Recorder::on(Arc::clone(host), lines.clone()));
        Self { recorder, client: next_client(), connections: 0 }
    }

    fn check_history(&self) -> Result<(), DrainError> {
        if self.recorder.is_gone() { Err(DrainError::HistoryGone) } else { Ok(()) }
    }

    async fn connect(&mut self, member: usize, address: SocketAddr) -> Result<Connection, Ended> {
        self.connections += 1;
        let place = Place {
            client: self.client,
            connection: self.connections,
            member: u32::try_from(member).expect("few members"),
        };
        Connection::open(place, address, REPLY_LIMIT, &self.recorder).await
    }

    /// Reads all statistics of one member.
    async fn look_at(
        &mut self,
        place: usize,
        address: SocketAddr,
        tubes: &[String],
    ) -> Result<(), Stopped> {
        self.visit(place, address, async |connection| {
            if !matches!(connection.ask(Command::Stats).await?, Reply::Stats { .. }) {
                return Err(Stopped::NoFigures);
            }
            jobs_in(connection, tubes).await.map(drop)
        })
        .await
    }

    /// Calls `work` with a new connection, and closes that unless it has ended.
    async fn visit(
        &mut self,
        place: usize,
        address: SocketAddr,
        work: impl AsyncFnOnce(&mut Connection) -> Result<(), Stopped>,
    ) -> Result<(), Stopped> {
        let mut connection = self.connect(place, address).await?;
        let result = work(&mut connection).await;
        if !matches!(result, Err(Stopped::Ended)) {
            connection.close();
        }
        result
    }
}

/// Empties all tubes. Updates `figures`, also with the jobs that are left.
async fn empty(
    connection: &mut Connection,
    tubes: &[String],
    deadline: Moment,
    figures: &mut DrainFigures,
) -> Result<(), Stopped> {
    for tube in tubes {
        connection.ask(Command::Watch { tube: tube.clone() }).await?;
    }
    loop {
        let left = jobs_in(connection, tubes).await?;
        figures.left = Some(left);
        if left.is_empty() || connection.now() >= deadline {
            return Ok(());
        }
        if left.buried > 0 {
            figures.kicked += kick_buried(connection, tubes).await?;
        }
        take_ready(connection, deadline, figures).await?;
    }
}

/// How many jobs there are in all tubes.
async fn jobs_in(connection: &mut Connection, tubes: &[String]) -> Result<JobCounts, Stopped> {
    let mut jobs = JobCounts::default();
    for tube in tubes {
        jobs.add(jobs_of(connection, tube).await?);
    }
    Ok(jobs)
}

/// How many jobs there are in a tube. A tube that does not exist has none.
async fn jobs_of(connection: &mut Connection, tube: &str) -> Result<JobCounts, Stopped> {
    let values = match connection.ask(Command::StatsTube { tube: tube.to_owned() }).await? {
        Reply::Stats { values } => values,
        Reply::NotFound => return Ok(JobCounts::default()),
        _ => return Err(Stopped::NoFigures),
    };
    let count = |state: &str| {
        let value = values.get(&format!("current-jobs-{state}"));
        value.and_then(|value| value.parse().ok()).unwrap_or_default()
    };
    Ok(JobCounts {
        ready: count("ready"),
        reserved: count("reserved"),
        delayed: count("delayed"),
        buried: count("buried"),
    })
}

/// Kicks as many jobs of each tube as are buried. A kick of a tube without buried jobs would take delayed ones.
async fn kick_buried(connection: &mut Connection, tubes: &[String]) -> Result<u64, Stopped> {
    let mut kicked = 0;
    for tube in tubes {
        let bound = jobs_of(connection, tube).await?.buried;
        if bound == 0 {
            continue;
        }
        connection.ask(Command::Use { tube: tube.clone() }).await?;
        let reply = connection.ask(Command::Kick { tube: tube.clone(), bound }).await?;
        if let Reply::Kicked { count: Some(count) } = reply {
            kicked += count;
        }
    }
    Ok(kicked)
}

/// Waits up to a second for a job, then reserves and deletes all that are ready.
async fn take_ready(
    connection: &mut Connection,
    deadline: Moment,
    figures: &mut DrainFigures,
) -> Result<(), Stopped> {
    let mut timeout = RESERVE_SECONDS;
    while connection.now() < deadline {
        let tubes = connection.watched().to_vec();
        let reserve = Command::Reserve { tubes, timeout: Some(timeout) };
        timeout = 0;
        let Reply::Reserved { id, .. } = connection.ask(reserve).await? else { break };
        figures.reserved += 1;
        if connection.ask(Command::Delete { id }).await? == Reply::Deleted {
            figures.deleted += 1;
        }
    }
    Ok(())
}

#[cfg(test)]
#[path = "drain_tests.rs"]
mod tests;
