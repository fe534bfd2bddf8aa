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
use tokio::time::timeout;

use super::library::Library;
use beanpole_client::{Client, ClientError, Pending, Session};
use beanpole_metrics::RefusalCounters;
use beanpole_system::net::{READ_BYTES_MAX, Socket};
use beanpole_system::receipts::Resets;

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
    resets: Arc<Resets>,
    mut stops: watch::Receiver<bool>,
    refusals: &RefusalCounters,
) -> End {
    let first = tokio::select! {
        first = Library::greet(socket) => first,
        _ = stops.wait_for(|stops| *stops) => return End::Stopped,
    };
    let library = match first {
        Ok(Some(library)) => library,
        Ok(None) => return End::Left,
        Err(error) => return error.into(),
    };
    // A connection without a command needs no session.
    let session = tokio::select! {
        session = client.proxy_session() => session,
        _ = socket.ready(Interest::ERROR) => return End::Left,
    };
    let session = match session {
        Ok(session) => session,
        Err(error) => return error.into(),
    };
    let size_max = match client.job_size_max() {
        0 => JOB_SIZE_MAX_DEFAULT,
        known => known,
    };
    let decoder = CommandDecoder::new(size_max);
    let pending = VecDeque::new();
    let mut connection = Connection {
        session,
        resets,
        decoder,
        library,
        stops,
        pending,
        refusals,
        unaccepted: None,
    };
    let end = match connection.serve().await {
        Ok(end) | Err(end) => end,
    };
    if matches!(end, End::Socket(_)) {
        connection.complete_changes().await;
    }
    connection.report_unreceived(&end);
    match end {
        End::Stopped => connection.session.hand_back().await,
        _ => connection.session.close().await,
    }
    end
}

struct Connection<'a> {
    refusals: &'a RefusalCounters,
    session: Session,
    /// The jobs after whose replies connections of this agent were reset.
    resets: Arc<Resets>,
    decoder: CommandDecoder,
    library: Library<'a>,
    /// Whether the agent stops.
    stops: watch::Receiver<bool>,
    /// Unanswered commands, in order.
    pending: VecDeque<Unanswered>,
    /// The decoded command that waits for the session. If the connection fails meanwhile, no later one may overtake it.
    unaccepted: Option<Request>,
}

/// A command that was passed to the session.
struct Unanswered {
    reply: Pending,
    /// The reply is a list of tubes, which may take long.
    brings_list: bool,
    effect: Effect,
}

/// What a command does, as far as that matters when its library has gone.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Effect {
    /// It makes a change that outlasts the session.
    Lasting,
    /// It needs its library, and so does everything behind it.
    Interactive,
    Passing,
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

impl Effect {
    fn of(request: &Request) -> Self {
        use Command::{Bury, Delete, Kick, KickJob, PauseTube, Put, Release};
        use Command::{Quit, Reserve, ReserveJob, ReserveWithTimeout};
        let Request::Command(command) = request else { return Self::Passing };
        match command {
            Put { .. } | Delete(_) | Release { .. } | Bury { .. } => Self::Lasting,
            Kick(_) | KickJob(_) | PauseTube { .. } => Self::Lasting,
            Reserve | ReserveWithTimeout(_) | ReserveJob(_) | Quit => Self::Interactive,
            _ => Self::Passing,
        }
    }
}

impl Unanswered {
    /// Passes a command to the session.
    async fn of(session: &Session, request: Request) -> Result<Self, ClientError> {
        let brings_list =
            matches!(request, Request::Command(Command::ListTubes | Command::ListTubesWatched));
        let effect = Effect::of(&request);
        Ok(Self { reply: session.request(request).await?, brings_list, effect })
    }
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
                    self.library.is_over = true;
                    self.answer_rest().await?;
                    return Ok(End::Left);
                }
                Accepted::All if self.library.has_ended => {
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
                more = self.library.more(&self.session) => more?,
                changed = self.stops.changed() => {
                    if changed.is_err() {
                        return Ok(End::Stopped);
                    }
                }
            }
        }
    }

    /// Lets the accepted changes of a library that has gone take effect, because closing the session would drop those
    /// that a member has postponed. A library may send `use` and `put`, and close without reading.
    async fn complete_changes(&mut self) {
        let is_interactive = |it: &Unanswered| it.effect == Effect::Interactive;
        if !self.pending.iter().any(is_interactive) {
            self.accept_rest().await;
        }
        let before_reserve = self.pending.iter().take_while(|it| !is_interactive(it)).enumerate();
        let lasting = before_reserve.filter(|(_, it)| it.effect == Effect::Lasting);
        let Some((last, _)) = lasting.last() else { return };
        for _ in 0..=last {
            if next_reply(&mut self.pending).await.is_err() {
                return;
            }
        }
    }

    /// Accepts the commands that arrived before the connection failed, up to one that would reserve a job.
    async fn accept_rest(&mut self) {
        while self.pending.len() < PENDING_MAX && !self.library.is_over {
            let next = self.unaccepted.take();
            let request = match next.or_else(|| self.decoder.next_request(&mut self.library.bytes))
            {
                Some(request) if Effect::of(&request) == Effect::Interactive => return,
                Some(request) => request,
                None if self.library.read_rest() => continue,
                None => return,
            };
            let Ok(unanswered) = Unanswered::of(&self.session, request).await else { return };
            self.pending.push_back(unanswered);
        }
    }

    /// Tells the session, which is about to be closed, which jobs have not reached the library.
    fn report_unreceived(&mut self, end: &End) {
        while let Ok(Some(_)) = self.take_ready() {}
        let receipts = &mut self.library.receipts;
        match end {
            End::Left => {}
            End::Socket(error) => receipts.closed(Some(error.kind())),
            End::Stopped | End::Session(_) => receipts.closed(None),
        }
        self.session.set_unreceived(receipts.unreceived(&self.resets), receipts.may_be_read());
    }

    /// Accepts the commands that have arrived, as far as there is room.
    async fn accept_commands(&mut self) -> Result<Accepted, End> {
        while self.pending.len() < PENDING_MAX {
            let Some(request) = self.decoder.next_request(&mut self.library.bytes) else {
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
        let Self { session, library, pending, unaccepted, .. } = self;
        *unaccepted = Some(request.clone());
        let mut asked = pin!(Unanswered::of(session, request));
        loop {
            tokio::select! {
                biased;
                unanswered = &mut asked => {
                    *unaccepted = None;
                    return Ok(unanswered?);
                }
                reply = next_reply(pending) => library.answer(&reply?).await?,
                more = library.more(session) => more?,
            }
        }
    }

    /// Sends a reply, and those after it that have arrived.
    async fn write(&mut self, first: Bytes) -> Result<(), End> {
        self.library.note(&first);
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
        Ok(self.library.write(&replies).await?)
    }

    /// Takes and notes the next reply, if it has arrived.
    fn take_ready(&mut self) -> Result<Option<Bytes>, End> {
        let Some(Unanswered { reply, brings_list, effect }) = self.pending.pop_front() else {
            return Ok(None);
        };
        match reply.take() {
            Ok(reply) => Ok(Some(reply.inspect(|reply| self.library.note(reply))?)),
            Err(reply) => {
                self.pending.push_front(Unanswered { reply, brings_list, effect });
                Ok(None)
            }
        }
    }

    /// Sends all further replies to a library that sends no more commands. The first bytes of a list are sent
    /// before the list has arrived: whether such a library is gone shows only when the agent sends something.
    async fn answer_rest(&mut self) -> Result<(), End> {
        while let Some(first) = self.pending.front() {
            let begun = if first.brings_list { LIST_BEGINS } else { &[] };
            self.library.socket.write_all(begun).await?;
            let reply = self.next_reply_or_end().await?;
            let rest = reply.strip_prefix(begun).ok_or(io::ErrorKind::InvalidData);
            self.library.answer(rest.map_err(io::Error::from)?).await?;
        }
        Ok(())
    }

    async fn next_reply_or_end(&mut self) -> Result<Bytes, End> {
        loop {
            tokio::select! {
                biased;
                reply = next_reply(&mut self.pending) => return Ok(reply?),
                more = self.library.more(&self.session) => more?,
            }
        }
    }

    /// Sends all further replies, except for those of commands that wait.
    async fn answer_rest_but_waits(&mut self) -> Result<(), End> {
        loop {
            while let Some(reply) = self.take_ready()? {
                self.library.write(&reply).await?;
            }
            if self.pending.is_empty() || self.session.waits() {
                return Ok(());
            }
            // While a session moves to another member, `waits` is false even if its command waits again soon.
            // So this checks again after a moment.
            if let Ok(reply) = timeout(CHECK_INTERVAL, next_reply(&mut self.pending)).await {
                self.library.answer(&reply?).await?;
            }
        }
    }
}

/// The next reply. Never completes if no command is unanswered. Cancel-safe.
async fn next_reply(pending: &mut VecDeque<Unanswered>) -> Result<Bytes, ClientError> {
    let Some(first) = pending.front_mut() else { return std::future::pending().await };
    let reply = (&mut first.reply).await;
    pending.pop_front();
    reply
}
