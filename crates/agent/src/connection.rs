//! One connection of a client library: passes its commands to a session, and the replies back in order.

use std::io;
use std::net::SocketAddr;
use std::pin::pin;
use std::time::Duration;

use beanpole_protocol::{Command, CommandDecoder, Request};
use bytes::{Bytes, BytesMut};
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use super::account::Account;
use super::agent::{Agent, Mark, Phase, SHORT_CONNECTION_MAX};
use super::library::Library;
use super::replies::{Replies, Source, reserves};
use beanpole_client::{ClientError, Session};
use beanpole_system::clock::since_boot;
use beanpole_system::net::{READ_BYTES_MAX, Socket};

const DRAINING: Bytes = Bytes::from_static(b"DRAINING\r\n");
const OUT_OF_MEMORY: Bytes = Bytes::from_static(b"OUT_OF_MEMORY\r\n");
const INTERNAL_ERROR: Bytes = Bytes::from_static(b"INTERNAL_ERROR\r\n");

/// The first bytes of each reply with a list of tubes.
const LIST_BEGINS: &[u8] = b"OK ";

/// How long a drain waits for a member to end a reserve. That takes longer only in an outage.
const CANCEL_MAX: Duration = Duration::from_secs(5);

/// How often an agent that stops checks whether a session waits.
const CHECK_INTERVAL: Duration = Duration::from_millis(50);

/// The largest body that any member accepts, bytes. It applies if none has told its limit, which the session checks later.
const JOB_SIZE_MAX: u32 = 64 << 20;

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

/// A connection that has just been accepted.
pub(super) struct Arrival {
    peer: SocketAddr,
    at: Duration,
    unfinished: Mark,
    phase: watch::Receiver<Phase>,
}

impl Arrival {
    pub(super) fn new(agent: &Agent, peer: SocketAddr) -> Self {
        let mut unfinished = Mark::default();
        agent.unfinished.set(&mut unfinished, true);
        Self { peer, at: since_boot(), unfinished, phase: agent.phase.subscribe() }
    }

    /// Completes when a connection that has sent nothing must be closed.
    async fn until_stopped(&mut self) {
        drop(self.phase.wait_for(|it| *it != Phase::Serving).await);
        let left = (self.at + SHORT_CONNECTION_MAX).saturating_sub(since_boot());
        drop(timeout(left, self.phase.wait_for(|it| *it == Phase::Stopping)).await);
        self.unfinished = Mark::default();
        drop(self.phase.wait_for(|it| *it == Phase::Stopping).await);
    }
}

/// Serves a library until it leaves, its session ends, or the agent stops. Accepted commands are answered
/// before the agent stops, except for one that waits.
pub(super) async fn serve(socket: &Socket, agent: &Agent, mut arrival: Arrival) -> End {
    let (library, session) = match open(socket, agent, &mut arrival).await {
        Ok(opened) => opened,
        Err(end) => return end,
    };
    let size_max = match agent.client.job_size_max() {
        0 => JOB_SIZE_MAX,
        known => known,
    };
    let mut connection = Connection {
        agent,
        session: &session,
        decoder: CommandDecoder::new(size_max),
        library,
        account: Account::new(agent, arrival.at),
        arrival,
        is_draining: false,
        cancelled_by: Duration::ZERO,
        replies: Replies::default(),
        unaccepted: None,
    };
    let (Ok(end) | Err(end)) = connection.serve().await;
    if matches!(end, End::Socket(_)) {
        connection.complete_changes().await;
    }
    connection.report_unreceived(&end);
    // Otherwise the member would take the drain's cancellation for a worker that has left, whose jobs have failed.
    if matches!(end, End::Stopped)
        && !connection.cancelled_by.is_zero()
        && !connection.account.holdings.is_empty()
    {
        session.reopen_input();
    }
    drop(connection);
    match end {
        End::Stopped => session.hand_back().await,
        _ => session.close().await,
    }
    end
}

/// Waits for the first input, because a connection without a command needs no session, and then for the session.
async fn open<'a>(
    socket: &'a Socket,
    agent: &Agent,
    arrival: &mut Arrival,
) -> Result<(Library<'a>, Session), End> {
    let mut library = tokio::select! {
        biased;
        first = Library::greet(socket) => first?.ok_or(End::Left)?,
        () = arrival.until_stopped() => return Err(End::Stopped),
    };
    let session = library.read_until(None, agent.client.proxy_session()).await??;
    if let Some(address) = socket.peer_address() {
        session.set_peer(address);
    }
    if library.is_ending {
        session.end_input();
    }
    Ok((library, session))
}

struct Connection<'a> {
    agent: &'a Agent,
    session: &'a Session,
    decoder: CommandDecoder,
    library: Library<'a>,
    account: Account<'a>,
    arrival: Arrival,
    is_draining: bool,
    /// Until this boot time, a drain waits for the end of the reserves that it has cancelled. Zero if there were none.
    cancelled_by: Duration,
    replies: Replies,
    /// The decoded command that waits for the session. If the connection fails meanwhile, no later one may overtake it.
    unaccepted: Option<Request>,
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
            if self.follow_phase() == Phase::Stopping {
                self.answer_rest_but_waits().await?;
                return Ok(End::Stopped);
            }
            match self.accept_commands().await? {
                Accepted::Quit => {
                    self.library.is_over = true;
                    return self.answer_rest().await;
                }
                Accepted::All if self.library.has_ended => return self.answer_rest().await,
                Accepted::All | Accepted::Some => {}
            }
            if let Some(reply) = self.next_event().await? {
                self.write(reply).await?;
            }
        }
    }

    /// Waits for input, a reply, or the progress of a stop. Returns the reply, if it was one.
    async fn next_event(&mut self) -> Result<Option<Bytes>, End> {
        if self.is_draining {
            // Boxed, so that its timers take no memory in the usual case.
            return Box::pin(self.next_event_of_drain()).await;
        }
        tokio::select! {
            biased;
            answered = self.replies.next() => return Ok(answered?.map(|it| self.account.record(it))),
            more = self.library.more(Some(self.session)) => more?,
            _ = self.arrival.phase.changed() => {}
        }
        Ok(None)
    }

    async fn next_event_of_drain(&mut self) -> Result<Option<Bytes>, End> {
        let Self { agent, session, library, account, arrival, replies, .. } = self;
        // A worker's next command may be the one that finishes its job.
        if library.is_ending || !library.bytes.is_empty() && !account.holdings.is_empty() {
            replies.end_wait(true);
        }
        let busy_for = account.busy_until.saturating_sub(since_boot());
        let is_busy = !busy_for.is_zero() && !replies.has_reserve();
        let cancelling_for = self.cancelled_by.saturating_sub(since_boot());
        let may_get_job =
            replies.may_bring_job() && !cancelling_for.is_zero() && !agent.client.is_failing_fast();
        account.holdings.set_expecting(may_get_job);
        agent.unfinished.set(&mut arrival.unfinished, is_busy || !self.decoder.is_idle());
        tokio::select! {
            biased;
            answered = replies.next() => {
                // It counts until the reply is written, and the next look at it.
                agent.unfinished.set(&mut arrival.unfinished, true);
                return Ok(answered?.map(|it| account.record(it)));
            }
            more = library.more(Some(session)) => more?,
            _ = arrival.phase.changed() => {}
            is_deadline_near = account.holdings.check_next(session) => {
                if is_deadline_near? {
                    replies.warn_of_deadline();
                }
            }
            () = sleep(busy_for), if is_busy => {}
            () = sleep(cancelling_for), if may_get_job => {}
        }
        Ok(None)
    }

    /// Returns the agent's phase. At the start of a drain, ends the reserves that wait at a member.
    fn follow_phase(&mut self) -> Phase {
        let phase = *self.arrival.phase.borrow_and_update();
        if phase == Phase::Draining && !std::mem::replace(&mut self.is_draining, true) {
            if self.replies.may_bring_job() {
                self.replies.note_cancelled_reserves();
                self.cancelled_by = since_boot() + CANCEL_MAX;
                self.session.end_input();
            }
            if !self.account.holdings.is_empty() {
                let (peer, jobs) = (self.arrival.peer, self.account.holdings.named());
                tracing::info!(target: "beanpole", %peer, jobs, "waiting for a worker");
            }
        }
        phase
    }

    /// Lets the accepted changes of a library that has gone take effect, because closing the session would drop those
    /// that a member has postponed. A library may send `use` and `put`, and close without reading.
    async fn complete_changes(&mut self) {
        if !self.replies.has_reserve() {
            self.accept_rest().await;
        }
        for _ in 0..self.replies.count_until_last_change() {
            if self.replies.next().await.is_err() {
                return;
            }
        }
    }

    /// Accepts the commands that arrived before the connection failed, up to one that would reserve a job.
    async fn accept_rest(&mut self) {
        while self.replies.has_room() && !self.library.is_over {
            let next = self.unaccepted.take();
            let request = match next.or_else(|| self.decoder.next_request(&mut self.library.bytes))
            {
                Some(Request::Command(command)) if reserves(&command) => return,
                Some(request) => request,
                None if self.library.read_rest() => continue,
                None => return,
            };
            // The session also refuses `quit`.
            let Ok(reply) = self.session.request(request.clone()).await else { return };
            self.replies.push(request, Source::Session(reply));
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
        self.session
            .set_unreceived(receipts.unreceived(&self.agent.resets), receipts.may_be_read());
    }

    /// Accepts the commands that have arrived, as far as there is room.
    async fn accept_commands(&mut self) -> Result<Accepted, End> {
        while self.replies.has_room() {
            let Some(request) = self.decoder.next_request(&mut self.library.bytes) else {
                return Ok(Accepted::All);
            };
            let own_reply = match &request {
                Request::Command(Command::Quit) => return Ok(Accepted::Quit),
                Request::Command(command) if reserves(command) => {
                    self.account.busy_until = Duration::ZERO;
                    self.account.holdings.note_reserve(!self.is_draining);
                    self.is_draining.then(|| match command {
                        // It never waits, and `NOT_FOUND` would be untrue.
                        Command::ReserveJob(_) => Source::Known(OUT_OF_MEMORY),
                        _ => Source::Withheld,
                    })
                }
                Request::Command(put @ Command::Put { .. }) if !self.account.has_put => {
                    let original = self.reply_to_original(put).await?;
                    let is_abandoned = self.library.has_timed_out
                        && self.library.bytes.is_empty()
                        && !self.replies.has_put();
                    original.or(is_abandoned.then_some(DRAINING)).map(Source::Known)
                }
                Request::Command(_) => None,
                Request::Refused(refusal) => {
                    self.agent.libraries.refusals.report_input(*refusal);
                    None
                }
            };
            match own_reply {
                Some(source) => self.replies.push(request, source),
                None => self.ask(request).await?,
            }
        }
        Ok(Accepted::Some)
    }

    /// The result of the abandoned put that this one repeats. `None` if there is none, or it has made no job.
    async fn reply_to_original(&mut self, put: &Command) -> Result<Option<Bytes>, End> {
        let may_repeat = self.replies.is_empty() && !self.account.has_keys;
        let original =
            may_repeat.then(|| self.agent.abandoned.take(&self.account.used, put, self.arrival.at));
        let Some(original) = original.flatten() else { return Ok(None) };
        let reply = self.library.read_until(Some(self.session), original).await?;
        Ok(Some(reply.unwrap_or(INTERNAL_ERROR))
            .filter(|it| it.starts_with(b"INSERTED ") || *it == INTERNAL_ERROR))
    }

    /// Passes a command to the session. While the session has no room for it, sends replies to the library.
    async fn ask(&mut self, request: Request) -> Result<(), End> {
        let Self { session, library, replies, account, unaccepted, .. } = self;
        *unaccepted = Some(request.clone());
        let mut asked = pin!(session.request(request));
        loop {
            tokio::select! {
                biased;
                reply = &mut asked => {
                    replies.push(unaccepted.take().expect("it was just set"), Source::Session(reply?));
                    return Ok(());
                }
                answered = replies.next() => {
                    let Some(answered) = answered? else { continue };
                    library.answer(&account.record(answered)).await?;
                }
                more = library.more(Some(session)) => more?,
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
        let reply = self.replies.take()?.map(|it| self.account.record(it));
        Ok(reply.inspect(|reply| self.library.note(reply)))
    }

    /// Sends all further replies to a library that sends no more commands. The first bytes of a list are sent
    /// before the list has arrived: whether such a library is gone shows only when the agent sends something.
    async fn answer_rest(&mut self) -> Result<End, End> {
        if self.library.has_timed_out && !self.library.is_over && self.replies.ends_with_only_put()
        {
            Box::pin(self.abandon_put()).await?;
        }
        while !self.replies.is_empty() {
            let brings_list = matches!(
                self.replies.first(),
                Some(Command::ListTubes | Command::ListTubesWatched)
            );
            let begun = if brings_list { LIST_BEGINS } else { &[] };
            self.library.socket.write_all(begun).await?;
            let reply = loop {
                self.follow_phase();
                if let Some(reply) = self.next_event().await? {
                    break reply;
                }
            };
            let rest = reply.strip_prefix(begun).ok_or(io::ErrorKind::InvalidData);
            self.library.answer(rest.map_err(io::Error::from)?).await?;
        }
        Ok(End::Left)
    }

    /// Withdraws the put for which the library has stopped waiting. Its reply goes to a repetition. If there is none, the
    /// library gets it after all, because it may only have half-closed its connection.
    async fn abandon_put(&mut self) -> Result<(), End> {
        self.session.withdraw_puts();
        let put = match self.replies.first() {
            Some(put @ Command::Put { body, .. }) if !body.is_empty() && !self.account.has_keys => {
                put.clone()
            }
            _ => return Ok(()),
        };
        let reply = async { Some(self.replies.next().await.ok()??.reply) };
        match self.agent.abandoned.offer(&self.account.used, put, reply).await {
            Some(reply) => Ok(self.library.answer(&reply).await?),
            None => Ok(()),
        }
    }

    /// Sends all further replies, except for those of commands that wait.
    async fn answer_rest_but_waits(&mut self) -> Result<(), End> {
        loop {
            self.replies.end_wait(false);
            // After a drain, no job may be handed out.
            if self.is_draining
                && self.replies.may_bring_job()
                && self.replies.first().is_some_and(reserves)
            {
                return Ok(());
            }
            if let Some(reply) = self.take_ready()? {
                self.library.write(&reply).await?;
                continue;
            }
            let is_withheld = self.is_draining && self.replies.first().is_some_and(reserves);
            if self.replies.is_empty() || self.session.waits() || is_withheld {
                return Ok(());
            }
            // While a session moves to another member, `waits` is false even if its command waits again soon.
            // So this checks again after a moment.
            if let Ok(answered) = timeout(CHECK_INTERVAL, self.replies.next()).await
                && let Some(answered) = answered?
            {
                self.library.answer(&self.account.record(answered)).await?;
            }
        }
    }
}
