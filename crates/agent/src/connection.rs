//! One connection of a client library: passes its commands to a session, and the replies back in order.

use std::collections::VecDeque;
use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use beanpole_protocol::{Command, CommandDecoder, Request};
use bytes::{Bytes, BytesMut};
use tokio::io::Interest;
use tokio::sync::watch;
use tokio::task::coop::consume_budget;
use tokio::time::timeout;

use super::ends::Ends;
use beanpole_client::{Client, ClientError, Pending, Session};
use beanpole_metrics::RefusalCounters;
use beanpole_system::net::{READ_BYTES_MAX, Socket, append_read};

/// The most unanswered commands of one connection.
const PENDING_MAX: usize = 64;

/// The first bytes of each reply with a list of tubes.
const LIST_BEGINS: &[u8] = b"OK ";

/// How often an agent that stops checks whether a session waits.
const CHECK_INTERVAL: Duration = Duration::from_millis(50);

/// The largest body as long as no member has told its limit, bytes.
const JOB_SIZE_MAX_DEFAULT: u32 = 65_535;

/// Why a connection has ended.
#[derive(Debug, thiserror::Error)]
pub(super) enum End {
    /// The library has left.
    #[error("the client disconnected")]
    Left,
    /// The agent ends.
    #[error("the agent is shutting down")]
    Stopped,
    /// The socket has failed.
    #[error(transparent)]
    Socket(#[from] io::Error),
    /// The session has ended. The library has to connect again.
    #[error(transparent)]
    Session(#[from] ClientError),
}

/// Serves a library until it leaves, its session ends, or the agent stops. Accepted commands are answered
/// before the agent stops, except for one that waits.
pub(super) async fn serve(
    socket: &Socket,
    client: Client,
    ends: Arc<Ends>,
    mut stops: watch::Receiver<bool>,
    refusals: &RefusalCounters,
) -> End {
    let mut input = BytesMut::new();
    let first = tokio::select! {
        first = read(socket, &mut input) => first,
        _ = stops.wait_for(|stops| *stops) => return End::Stopped,
    };
    match first {
        Ok(true) => {}
        Ok(false) => return End::Left,
        Err(error) => return error.into(),
    }
    // A connection without a command needs no session.
    let session = tokio::select! {
        session = client.session() => session,
        _ = socket.ready(Interest::ERROR) => return End::Left,
    };
    let session = match session {
        Ok(session) => session,
        Err(error) => return error.into(),
    };
    ends.settled().await;
    let size_max = match client.job_size_max() {
        0 => JOB_SIZE_MAX_DEFAULT,
        known => known,
    };
    let decoder = CommandDecoder::new(size_max);
    let pending = VecDeque::new();
    let input =
        Input { bytes: input, reader: socket, is_over: false, is_ending: false, has_ended: false };
    let mut connection =
        Connection { session, ends, decoder, input, writer: socket, stops, pending, refusals };
    let end = match connection.serve().await {
        Ok(end) | Err(end) => end,
    };
    match end {
        End::Stopped => connection.ends.end(connection.session.hand_back()).await,
        _ => connection.ends.end(connection.session.close()).await,
    }
    end
}

struct Connection<'a> {
    refusals: &'a RefusalCounters,
    session: Session,
    /// The sessions of this agent that are being closed.
    ends: Arc<Ends>,
    decoder: CommandDecoder,
    input: Input<'a>,
    writer: &'a Socket,
    /// Whether the agent stops.
    stops: watch::Receiver<bool>,
    /// Unanswered commands, in order.
    pending: VecDeque<Unanswered>,
}

/// A command that was passed to the session.
struct Unanswered {
    reply: Pending,
    /// The reply is a list of tubes, which may take long.
    brings_list: bool,
}

/// The input of a connection.
struct Input<'a> {
    /// Input that is not decoded yet.
    bytes: BytesMut,
    reader: &'a Socket,
    /// The library has sent `quit`: further input is thrown away.
    is_over: bool,
    /// The library will send no more, and the session was told. Some input may not be read yet.
    is_ending: bool,
    /// All input is read.
    has_ended: bool,
}

/// How much of the input was accepted.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Accepted {
    /// All of it.
    All,
    /// As many commands as may be unanswered.
    Some,
    /// Up to `quit`.
    Quit,
}

impl Connection<'_> {
    async fn serve(&mut self) -> Result<End, End> {
        loop {
            if *self.stops.borrow() {
                self.answer_rest_but_waits().await?;
                return Ok(End::Stopped);
            }
            match self.accept_commands().await? {
                Accepted::Quit => {
                    self.input.is_over = true;
                    self.answer_rest().await?;
                    return Ok(End::Left);
                }
                Accepted::All if self.input.has_ended => {
                    self.answer_rest().await?;
                    return Ok(End::Left);
                }
                Accepted::All | Accepted::Some => {}
            }
            tokio::select! {
                biased;
                reply = next_reply(&mut self.pending) => {
                    let reply = reply?;
                    self.write(reply).await?;
                }
                more = self.input.more(&self.session) => more?,
                changed = self.stops.changed() => {
                    if changed.is_err() {
                        return Ok(End::Stopped);
                    }
                }
            }
        }
    }

    /// Accepts the commands that have arrived, as far as there is room.
    async fn accept_commands(&mut self) -> Result<Accepted, End> {
        while self.pending.len() < PENDING_MAX {
            let Some(request) = self.decoder.next_request(&mut self.input.bytes) else {
                return Ok(Accepted::All);
            };
            if matches!(request, Request::Command(Command::Quit)) {
                return Ok(Accepted::Quit);
            }
            if let Request::Refused(refusal) = &request {
                self.refusals.report_input(*refusal);
            }
            let pending = self.ask(request).await?;
            self.pending.push_back(pending);
        }
        Ok(Accepted::Some)
    }

    /// Passes a command to the session. While the session has no room for it, sends replies to the library.
    async fn ask(&mut self, request: Request) -> Result<Unanswered, End> {
        let Self { session, ends, input, pending, writer, .. } = self;
        let brings_list =
            matches!(request, Request::Command(Command::ListTubes | Command::ListTubesWatched));
        let is_read = matches!(&request, Request::Command(command) if command.is_read());
        let mut asked = pin!(async {
            if is_read {
                ends.settled().await;
            }
            session.request(request).await
        });
        loop {
            tokio::select! {
                biased;
                reply = &mut asked => return Ok(Unanswered { reply: reply?, brings_list }),
                reply = next_reply(pending) => writer.write_all(&reply?).await?,
                more = input.more(session) => more?,
            }
        }
    }

    /// Sends a reply, and those after it that have arrived.
    async fn write(&mut self, first: Bytes) -> Result<(), End> {
        let mut replies = first;
        if let Some(second) = self.take_ready()? {
            let mut more = BytesMut::from(&replies[..]);
            more.extend_from_slice(&second);
            while more.len() < READ_BYTES_MAX
                && let Some(next) = self.take_ready()?
            {
                more.extend_from_slice(&next);
            }
            replies = more.freeze();
        }
        Ok(self.writer.write_all(&replies).await?)
    }

    /// The next reply, if it has arrived.
    fn take_ready(&mut self) -> Result<Option<Bytes>, End> {
        let Some(Unanswered { reply, brings_list }) = self.pending.pop_front() else {
            return Ok(None);
        };
        match reply.take() {
            Ok(reply) => Ok(Some(reply?)),
            Err(reply) => {
                self.pending.push_front(Unanswered { reply, brings_list });
                Ok(None)
            }
        }
    }

    /// Sends all further replies to a library that sends no more commands. The first bytes of a list are sent
    /// before the list has arrived: whether such a library is gone shows only when the agent sends something.
    async fn answer_rest(&mut self) -> Result<(), End> {
        while let Some(first) = self.pending.front() {
            let begun = if first.brings_list { LIST_BEGINS } else { &[] };
            self.writer.write_all(begun).await?;
            let reply = self.next_reply_or_end().await?;
            let rest = reply.strip_prefix(begun).ok_or(io::ErrorKind::InvalidData);
            self.writer.write_all(rest.map_err(io::Error::from)?).await?;
        }
        Ok(())
    }

    async fn next_reply_or_end(&mut self) -> Result<Bytes, End> {
        loop {
            tokio::select! {
                biased;
                reply = next_reply(&mut self.pending) => return Ok(reply?),
                more = self.input.more(&self.session) => more?,
            }
        }
    }

    /// Sends all further replies, except for those of commands that wait.
    async fn answer_rest_but_waits(&mut self) -> Result<(), End> {
        loop {
            while let Some(reply) = self.take_ready()? {
                self.writer.write_all(&reply).await?;
            }
            if self.pending.is_empty() || self.session.waits() {
                return Ok(());
            }
            // While a session moves to another member, `waits` is false even if its command waits again soon.
            // So this checks again after a moment.
            if let Ok(reply) = timeout(CHECK_INTERVAL, next_reply(&mut self.pending)).await {
                self.writer.write_all(&reply?).await?;
            }
        }
    }
}

impl Input<'_> {
    /// Reads more input, and tells the session when the library will send no more: otherwise the `reserve` of a
    /// library that is gone would wait for ever. If the buffer is full, waits only for the end of the input.
    /// Cancel-safe.
    async fn more(&mut self, session: &Session) -> io::Result<()> {
        if self.is_over {
            self.bytes.clear();
        }
        if self.has_ended || self.bytes.len() >= READ_BYTES_MAX {
            self.leaves().await?;
        } else if read(self.reader, &mut self.bytes).await? {
            return Ok(());
        } else {
            self.has_ended = true;
        }
        self.is_ending = true;
        session.end_input();
        Ok(())
    }

    /// Completes when the library will send no more, unless that is known already.
    ///
    /// # Errors
    ///
    /// The library is gone.
    async fn leaves(&self) -> io::Result<()> {
        // With `PRIORITY`, tokio also reports the end of the input.
        let interest = match self.is_ending {
            true => Interest::ERROR,
            false => Interest::PRIORITY | Interest::ERROR,
        };
        self.reader.ready(interest).await.map(drop)
    }
}

/// The next reply. Never completes if no command is unanswered. Cancel-safe.
async fn next_reply(pending: &mut VecDeque<Unanswered>) -> Result<Bytes, ClientError> {
    let Some(first) = pending.front_mut() else { return std::future::pending().await };
    let reply = (&mut first.reply).await;
    pending.pop_front();
    reply
}

/// Reads some input. Returns false at its end. Cancel-safe.
async fn read(socket: &Socket, input: &mut BytesMut) -> io::Result<bool> {
    // A library that sends without a pause must not starve the others.
    consume_budget().await;
    loop {
        socket.ready(Interest::READABLE).await?;
        // An empty buffer is freed, because most connections are idle most of the time.
        if input.is_empty() {
            *input = BytesMut::new();
        }
        match append_read(input, READ_BYTES_MAX, |scratch| socket.try_read(scratch)) {
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
            read => return Ok(read? > 0),
        }
    }
}
