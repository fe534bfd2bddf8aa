//! One visit to a server: a client that connects for a single job, its commands, and the checks of their
//! replies.

use std::{
    io,
    sync::{Mutex, MutexGuard},
    time::Instant,
};

use thiserror::Error;

use super::{
    batch::shown,
    ledger::{Ledger, LedgerError},
};
use crate::common::{client::Client, clock, socket::Socket, wire::Reply};

/// The time to run of jobs, seconds: longer than any measurement, so that no job expires.
const TTR_SECONDS: u32 = 3600;

/// A visit went wrong.
#[derive(Debug, Error)]
pub(crate) enum VisitError {
    /// The connection has failed.
    #[error("a visit broke: {0}")]
    Io(#[from] io::Error),
    /// A reply does not answer its command.
    #[error("{command} was answered with {reply:?}")]
    WrongReply { command: &'static str, reply: String },
    /// A job did not come exactly once.
    #[error(transparent)]
    Ledger(#[from] LedgerError),
}

/// A job, and when its `put` was sent, or when a worker had it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Seen {
    pub(crate) id: u64,
    pub(crate) at: Instant,
}

/// A new connection. It is closed at the end of the visit.
pub(crate) struct Visit<'a> {
    client: Client,
    ledger: &'a Mutex<Ledger>,
}

impl<'a> Visit<'a> {
    /// Begins a visit on this connection.
    pub(crate) fn new(stream: Socket, ledger: &'a Mutex<Ledger>) -> Result<Self, VisitError> {
        Ok(Self { client: Client::over(stream)?, ledger })
    }

    /// Puts a job, as a web request does.
    pub(crate) fn produce(mut self, body: &str) -> Result<Seen, VisitError> {
        match self.ask("use visits")? {
            Reply::Line(b"USING visits") => {}
            reply => return Err(wrong("use", reply)),
        }
        let at = clock::now();
        let id = match self.ask(&format!("put 0 0 {TTR_SECONDS} {}\r\n{body}", body.len()))? {
            Reply::Inserted(id) => id,
            reply => return Err(wrong("put", reply)),
        };
        self.ledger().put(id)?;
        Ok(Seen { id, at })
    }

    /// Reserves a job, looks at it and deletes it. Returns `None` if there was no job.
    pub(crate) fn work(mut self, body: &str) -> Result<Option<Seen>, VisitError> {
        match self.ask("watch visits")? {
            Reply::Line(b"WATCHING 2") => {}
            reply => return Err(wrong("watch", reply)),
        }
        let put_before = self.ledger().put_jobs();
        let id = match self.ask("reserve-with-timeout 1")? {
            Reply::Reserved { id, body: got } if got == body.as_bytes() => id,
            Reply::Line(b"TIMED_OUT") => {
                self.ledger().timed_out(put_before)?;
                return Ok(None);
            }
            reply => return Err(wrong("reserve-with-timeout", reply)),
        };
        let at = clock::now();
        self.ledger().reserved(id)?;
        match self.ask(&format!("stats-job {id}"))? {
            Reply::Ok(stats) if is_reserved(id, stats) => {}
            reply => return Err(wrong("stats-job", reply)),
        }
        match self.ask(&format!("delete {id}"))? {
            Reply::Deleted => {}
            reply => return Err(wrong("delete", reply)),
        }
        self.ledger().deleted(id)?;
        Ok(Some(Seen { id, at }))
    }

    /// Sends a command, which is without its last CR LF, and waits for the reply.
    fn ask(&mut self, command: &str) -> io::Result<Reply<'_>> {
        self.client.send(format!("{command}\r\n").as_bytes())?;
        self.client.receive()
    }

    fn ledger(&self) -> MutexGuard<'_, Ledger> {
        self.ledger.lock().expect("nobody panics with the ledger")
    }
}

/// Whether the reply to `stats-job` is about this job, and says that it is reserved.
fn is_reserved(id: u64, stats: &[u8]) -> bool {
    let stats = String::from_utf8_lossy(stats);
    let has = |line: &str| stats.lines().any(|found| found == line);
    has(&format!("id: {id}")) && has("state: reserved")
}

fn wrong(command: &'static str, reply: Reply<'_>) -> VisitError {
    VisitError::WrongReply { command, reply: shown(reply) }
}
