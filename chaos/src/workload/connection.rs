//! One connection to a member, which records each command.
//!
//! A command without a complete reply in time has [`Outcome::Unknown`]: its bytes may have arrived, or may
//! arrive later. Only a command that was not sent has [`Outcome::NoEffect`]. A wrong reply ends the
//! connection, because the bytes after it could belong to any command.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use crate::history::{Command, Outcome, Record, Reply};
use beanpole_testbed::clock::Moment;

use super::encode::bytes_of;
use super::host::Wire;
use super::reply::{Parsed, Watched, parse, shown};
use super::tally::Recorder;

/// How long connecting may take: a partitioned member does not answer.
const CONNECT_LIMIT: Duration = Duration::from_secs(2);
/// The most that one read takes.
const READ_BYTES: usize = 16 * 1024;
const FIRST_TUBE: &str = "default";

/// The connection has ended, and that was recorded. The client may connect to another member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Ended;

/// A connection, as records name it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Place {
    /// The number of the client.
    pub(super) client: u32,
    /// The number of the client's connection, from 1.
    pub(super) connection: u32,
    /// The index of the member.
    pub(super) member: u32,
}

/// A connection.
#[derive(Debug)]
pub(super) struct Connection {
    place: Place,
    stream: Box<dyn Wire>,
    buffer: Vec<u8>,
    unread: Vec<u8>,
    /// The tubes that the member has acknowledged.
    used: String,
    watched: Vec<String>,
    /// The last moment at which the connection surely existed: when the last answered command was sent. The
    /// reply proves nothing later: while it was on its way, the connection may have ended already, and its
    /// jobs gone to others.
    last_seen: Moment,
    reply_limit: Duration,
    recorder: Arc<Recorder>,
}

impl Connection {
    /// Connects. A reply may come up to `reply_limit` later than the command allows.
    pub(super) async fn open(
        place: Place,
        address: SocketAddr,
        reply_limit: Duration,
        recorder: &Arc<Recorder>,
    ) -> Result<Self, Ended> {
        let invoked = recorder.now();
        let connected = recorder.host.connect(address, CONNECT_LIMIT).await;
        let returned = recorder.now();
        let outcome = match &connected {
            Ok(_) => Outcome::Replied(Reply::Done),
            Err(error) if is_refusal(error) => Outcome::NoEffect { why: error.to_string() },
            Err(error) => Outcome::Unknown { why: error.to_string() },
        };
        let command = Command::Connect;
        recorder.write(record(place, (invoked, returned), command, outcome));
        Ok(Self {
            place,
            stream: connected.map_err(|_| Ended)?,
            buffer: vec![0; READ_BYTES],
            unread: Vec::new(),
            used: FIRST_TUBE.to_owned(),
            watched: vec![FIRST_TUBE.to_owned()],
            last_seen: invoked,
            reply_limit,
            recorder: Arc::clone(recorder),
        })
    }

    pub(super) fn now(&self) -> Moment {
        self.recorder.now()
    }

    /// The tube for puts, kicks and peeks.
    pub(super) fn used(&self) -> &str {
        &self.used
    }

    /// The tubes for reserves.
    pub(super) fn watched(&self) -> &[String] {
        &self.watched
    }

    /// Sends a command, and waits for the reply.
    ///
    /// # Errors
    ///
    /// The connection has ended, and must not be used again.
    ///
    /// # Panics
    ///
    /// The protocol has no such command.
    pub(super) async fn ask(&mut self, command: Command) -> Result<Reply, Ended> {
        Ok(self.ask_all(vec![command]).await?.remove(0))
    }

    /// Sends all commands in one write, and waits for the replies. Only the last one may change the watched
    /// tubes.
    ///
    /// # Errors
    ///
    /// As [`Self::ask`].
    ///
    /// # Panics
    ///
    /// As [`Self::ask`].
    pub(super) async fn ask_all(&mut self, commands: Vec<Command>) -> Result<Vec<Reply>, Ended> {
        if self.unread.is_empty() && self.receive(self.recorder.now()).await.is_err() {
            return Err(self.end());
        }
        let invoked = self.recorder.now();
        let deadline = invoked.after(self.reply_limit);
        // The outcome of all commands after the first that failed.
        let mut wrong = self.send_all(&commands, deadline).await.err();
        let mut replies = Vec::with_capacity(commands.len());
        for command in commands {
            let outcome = match &wrong {
                Some(outcome) => outcome.clone(),
                None => self.reply_to(&command, deadline).await,
            };
            match &outcome {
                Outcome::Replied(Reply::Illegal { .. }) => {
                    self.last_seen = invoked;
                    let why = "the reply before it was none".to_owned();
                    wrong = Some(Outcome::Unknown { why });
                }
                Outcome::Replied(reply) => {
                    self.last_seen = invoked;
                    self.follow(&command, reply);
                    replies.push(reply.clone());
                }
                Outcome::NoEffect { .. } | Outcome::Unknown { .. } => wrong = Some(outcome.clone()),
            }
            let times = (invoked, self.recorder.now());
            self.recorder.write(record(self.place, times, command, outcome));
        }
        if wrong.is_some() { Err(self.end()) } else { Ok(replies) }
    }

    /// Closes the connection, after all replies were read.
    pub(super) fn close(self) {
        let invoked = self.recorder.now();
        self.stream.close();
        drop(self.stream);
        let times = (invoked, self.recorder.now());
        let done = Outcome::Replied(Reply::Done);
        self.recorder.write(record(self.place, times, Command::Close, done));
    }

    /// Records that the connection has ended.
    fn end(&self) -> Ended {
        // When a frozen member goes on, it must get no further bytes on this connection.
        self.stream.close();
        let times = (self.last_seen, self.recorder.now());
        let done = Outcome::Replied(Reply::Done);
        self.recorder.write(record(self.place, times, Command::Broken, done));
        Ended
    }

    /// Sends commands. Returns their outcome if that fails.
    async fn send_all(&mut self, commands: &[Command], deadline: Moment) -> Result<(), Outcome> {
        if !self.unread.is_empty() {
            let text = format!("not asked for: {}", shown(&self.unread));
            return Err(Outcome::Replied(Reply::Illegal { text }));
        }
        let bytes_of = |command| bytes_of(command).expect("a command of the protocol");
        let bytes: Vec<u8> = commands.iter().flat_map(bytes_of).collect();
        self.send(&bytes, deadline).await.map_err(|(sent, error)| {
            let why = format!("{sent} of {} bytes sent: {error}", bytes.len());
            if sent == 0 { Outcome::NoEffect { why } } else { Outcome::Unknown { why } }
        })
    }

    /// Reads the reply to a command.
    async fn reply_to(&mut self, command: &Command, deadline: Moment) -> Outcome {
        let deadline = deadline.after(waiting_time(command));
        loop {
            if let Parsed::Whole(reply, length) =
                parse(command, self.watches(command), &self.unread)
            {
                self.unread.drain(..length);
                return Outcome::Replied(reply);
            }
            let why = match self.receive(deadline).await {
                Ok(true) => continue,
                Ok(false) => "no reply in time".to_owned(),
                Err(error) => error.to_string(),
            };
            return Outcome::Unknown { why };
        }
    }

    fn watches(&self, command: &Command) -> Watched {
        let tube = match command {
            Command::Watch { tube } | Command::Ignore { tube } => Some(tube),
            _ => None,
        };
        let has_tube = tube.is_some_and(|tube| self.watched.contains(tube));
        Watched { count: self.watched.len(), has_tube }
    }

    /// Updates the used and watched tubes.
    fn follow(&mut self, command: &Command, reply: &Reply) {
        match (command, reply) {
            (Command::Use { tube }, Reply::Using) => self.used.clone_from(tube),
            (Command::Watch { tube }, Reply::Watching) if !self.watched.contains(tube) => {
                self.watched.push(tube.clone());
            }
            (Command::Ignore { tube }, Reply::Watching) => {
                self.watched.retain(|watched| watched != tube);
            }
            _ => {}
        }
    }

    /// Sends all bytes. If that fails, returns how many were sent.
    async fn send(&mut self, bytes: &[u8], deadline: Moment) -> Result<(), (usize, io::Error)> {
        let mut sent = 0;
        while sent < bytes.len() {
            match self.stream.write(&bytes[sent..]) {
                Ok(0) => return Err((sent, io::ErrorKind::WriteZero.into())),
                Ok(count) => sent += count,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                    match self.wait(false, deadline).await {
                        Ok(true) => {}
                        Ok(false) => return Err((sent, io::ErrorKind::TimedOut.into())),
                        Err(error) => return Err((sent, error)),
                    }
                }
                Err(error) => return Err((sent, error)),
            }
        }
        Ok(())
    }

    /// Receives what has arrived, or arrives before `deadline`. Returns false if nothing does.
    async fn receive(&mut self, deadline: Moment) -> io::Result<bool> {
        loop {
            match self.stream.read(&mut self.buffer) {
                Ok(0) => return Err(io::Error::other("closed by the member")),
                Ok(count) => {
                    self.unread.extend_from_slice(&self.buffer[..count]);
                    return Ok(true);
                }
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                    if !self.wait(true, deadline).await? {
                        return Ok(false);
                    }
                }
                Err(error) => return Err(error),
            }
        }
    }

    /// Waits until the socket is ready. Returns false if it is not before `deadline`.
    async fn wait(&self, reads: bool, deadline: Moment) -> io::Result<bool> {
        let left = deadline.since(self.recorder.now());
        if left.is_zero() { Ok(false) } else { self.stream.wait(reads, left).await }
    }
}

/// Whether the connection was refused, so that no member has noticed it.
fn is_refusal(error: &io::Error) -> bool {
    let kinds = [
        io::ErrorKind::ConnectionRefused,
        io::ErrorKind::HostUnreachable,
        io::ErrorKind::NetworkUnreachable,
    ];
    kinds.contains(&error.kind())
}

/// How long the command allows the member to wait.
fn waiting_time(command: &Command) -> Duration {
    match command {
        Command::Reserve { timeout: Some(seconds), .. } => Duration::from_secs((*seconds).into()),
        _ => Duration::ZERO,
    }
}

fn record(place: Place, times: (Moment, Moment), command: Command, outcome: Outcome) -> Record {
    let Place { client, connection, member } = place;
    let (invoked, returned) = times;
    Record { client, connection, member, invoked, returned, command, outcome }
}

#[cfg(test)]
#[path = "connection_tests.rs"]
mod tests;
