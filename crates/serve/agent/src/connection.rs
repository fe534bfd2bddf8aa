//! One connection of a client library: passes its commands to a session, and the replies back in order.

use std::io;
use std::net::Shutdown;
use std::pin::pin;
use std::time::Duration;

use beanpole_planted::{self as planted, Bug};
use beanpole_protocol::{Command, CommandDecoder, Request};
use bytes::{Bytes, BytesMut};
use tokio::time::{sleep, timeout};

use super::account::Account;
use super::agent::{Agent, Phase};
use super::arrival::Arrival;
use super::buffers::Buffers;
use super::holdings::{CANCEL_MAX, Holdings, watch_host};
use super::library::Library;
use super::replies::{Replies, Source, reserves};
use beanpole_client::{ClientError, Session};
use beanpole_system::clock::since_boot;
use beanpole_system::net::{READ_BYTES_MAX, Socket};

const OUT_OF_MEMORY: Bytes = Bytes::from_static(b"OUT_OF_MEMORY\r\n");
const DRAINING: Bytes = Bytes::from_static(b"DRAINING\r\n");
const INTERNAL_ERROR: Bytes = Bytes::from_static(b"INTERNAL_ERROR\r\n");

/// The first bytes of each reply with a list of tubes.
const LIST_BEGINS: &[u8] = b"OK ";

/// How long a drain withholds one reserve of a worker that holds jobs. It may be collecting a batch, which will never be full.
const PROMPT_AFTER: Duration = Duration::from_secs(3);

/// How often an agent that stops checks whether a session waits.
const CHECK_INTERVAL: Duration = Duration::from_millis(50);

/// The largest body that any member accepts, bytes. It applies while the members' limit is unknown, which the session checks later.
const JOB_SIZE_MAX: u32 = 64 << 20;

/// The most jobs that a log line names.
const LOGGED_JOBS_MAX: usize = 10;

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
pub(super) async fn serve(socket: &Socket, agent: &Agent, mut arrival: Arrival) -> End {
    let (library, session) = match open(socket, agent, &mut arrival).await {
        Ok(opened) => opened,
        Err(end) => {
            socket.shutdown(Shutdown::Write);
            return end;
        }
    };
    let holdings = Holdings::default();
    let mut connection = Connection {
        agent,
        session: &session,
        decoder: CommandDecoder::new(JOB_SIZE_MAX),
        library,
        account: Account::new(agent, &holdings, arrival.at),
        arrival,
        holdings: &holdings,
        is_draining: false,
        prompt_at: None,
        replies: Replies::new(),
        unaccepted: None,
    };
    let end = tokio::select! {
        biased;
        end = connection.serve_to_end() => end,
        never = holdings.follow_drain(agent, &session) => match never {},
        never = watch_host(socket, &session) => match never {},
    };
    connection.report_unreceived(&end);
    // Otherwise the member would take the drain's cancellation for a worker that has left, whose jobs have failed.
    if matches!(end, End::Stopped)
        && connection.replies.cancelled_at.is_some()
        && session.holds_jobs()
    {
        session.reopen_input();
    }
    let has_lost_worker = matches!(end, End::Session(_)) && connection.account.has_reserved;
    drop(connection);
    drop(holdings);
    match end {
        End::Stopped => session.hand_back().await,
        _ => session.close().await,
    }
    match socket.options().filter(|_| has_lost_worker) {
        // This makes the close a reset. Once a signal has interrupted a read, as Laravel's timeout does during a long
        // outage, pheanstalk 8 takes an orderly close for another interruption, and loops forever.
        Some(options) => drop(options.set_linger(Some(Duration::ZERO))),
        None => socket.shutdown(Shutdown::Write),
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
        first = Library::greet(socket, Buffers::new(&agent.transit)) => first?.ok_or(End::Left)?,
        () = arrival.until_stopped() => return Err(End::Stopped),
    };
    if arrival.turn_away(socket, &library.bytes, agent).await? {
        return Err(End::Left);
    }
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
    holdings: &'a Holdings,
    /// It has noticed a drain.
    is_draining: bool,
    /// The boot time at which the drain ends its withheld reserve.
    prompt_at: Option<Duration>,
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
    async fn serve_to_end(&mut self) -> End {
        let (Ok(end) | Err(end)) = self.serve().await;
        if matches!(end, End::Socket(_)) {
            self.complete_changes().await;
        }
        end
    }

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
        let is_idle = self.replies.is_empty();
        tokio::select! {
            biased;
            answered = self.replies.next() => return Ok(answered?.map(|it| self.account.record(it))),
            more = self.library.more(Some(self.session)) => more?,
            _ = self.arrival.phase.changed() => {}
            // A busy worker has no other way to learn that its job may be running elsewhere.
            end = self.session.ended(), if is_idle => return Err(End::Session(end.into())),
        }
        Ok(None)
    }

    async fn next_event_of_drain(&mut self) -> Result<Option<Bytes>, End> {
        let look_again_in = self.review_drain();
        let Self { agent, session, library, account, arrival, replies, holdings, .. } = self;
        tokio::select! {
            biased;
            answered = replies.next() => {
                // The agent must not stop before the reply is written.
                agent.unfinished.set(&mut arrival.unfinished, true);
                return Ok(answered?.map(|it| account.record(it)));
            }
            more = library.more(Some(session)) => more?,
            _ = arrival.phase.changed() => {}
            () = holdings.changed.notified() => {}
            end = session.ended() => return Err(End::Session(end.into())),
            () = sleep(look_again_in.unwrap_or_default()), if look_again_in.is_some() => {}
        }
        Ok(None)
    }

    /// Ends a withheld reserve if that is due, and tells the drain whether to wait for this connection. Returns the
    /// time after which either may change without an event.
    fn review_drain(&mut self) -> Option<Duration> {
        let (now, holds_jobs) = (since_boot(), self.session.holds_jobs());
        // A worker's next command may be the one that finishes its job.
        let has_next_command = holds_jobs && !self.library.bytes.is_empty();
        if self.library.is_ending || has_next_command {
            self.replies.end_wait(true);
        }
        let holder_waits = holds_jobs && self.replies.is_withholding();
        self.prompt_at = holder_waits.then(|| self.prompt_at.unwrap_or(now + PROMPT_AFTER));
        if holder_waits && self.holdings.take_warning(self.session) {
            self.replies.warn_of_deadline();
        } else if self.prompt_at.take_if(|at| now >= *at).is_some() {
            self.replies.prompt();
        }
        let time_until = |end: Duration| end.checked_sub(now).filter(|it| !it.is_zero());
        let busy_for = time_until(self.account.busy_until).filter(|_| !self.replies.has_reserve());
        let may_get_job = self.replies.may_bring_job() && !self.agent.client.is_failing_fast();
        let cancelled_at = self.replies.cancelled_at.filter(|_| may_get_job);
        let cancelling_for = cancelled_at.and_then(|at| time_until(at + CANCEL_MAX));
        self.count_as_holder(cancelling_for.is_some());
        let is_unfinished = busy_for.is_some() || !self.decoder.is_idle();
        self.agent.unfinished.set(&mut self.arrival.unfinished, is_unfinished);
        [self.prompt_at.and_then(time_until), busy_for, cancelling_for].into_iter().flatten().min()
    }

    fn count_as_holder(&self, may_get_job: bool) {
        let has_work = || self.session.holds_jobs() && !planted::is(Bug::DrainEndsEarly);
        self.holdings.set_holder(self.agent, may_get_job || has_work());
    }

    /// Returns the agent's phase. At the start of a drain, ends the reserves that wait at a member.
    fn follow_phase(&mut self) -> Phase {
        let phase = *self.arrival.phase.borrow_and_update();
        if phase == Phase::Draining && !self.is_draining {
            self.is_draining = true;
            if self.replies.may_bring_job() {
                self.replies.cancelled_at = Some(since_boot());
                self.session.end_input();
            }
            if self.session.holds_jobs() {
                let jobs = self.logged_jobs();
                tracing::info!(target: "beanpole", peer = %self.arrival.peer, jobs, "waiting for a worker");
            }
        }
        phase
    }

    fn logged_jobs(&self) -> String {
        let held = self.session.held_jobs();
        Vec::from_iter(held.iter().take(LOGGED_JOBS_MAX).map(u64::to_string)).join(",")
    }

    /// Lets the accepted changes of a library that has gone take effect, because closing the session would drop those
    /// that a member has postponed. A library may send `use` and `put`, and close without reading.
    async fn complete_changes(&mut self) {
        if !self.replies.has_reserve() {
            self.accept_rest().await;
        }
        for _ in 0..self.replies.count_until_last_change() {
            let Ok(answered) = self.replies.next().await else { return };
            drop(answered.map(|it| self.account.record(it)));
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
            if let Request::Command(command) = &request {
                if self.is_late_keyed_put(command) {
                    return;
                }
                self.account.note_command(command);
            }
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
        if !self.library.bytes.is_empty() {
            self.decoder.set_job_size_max(self.job_size_max());
        }
        while self.count() && self.replies.has_room() {
            let Some(request) = self.decoder.next_request(&mut self.library.bytes) else {
                self.count();
                return Ok(Accepted::All);
            };
            self.library.buffers.end_body();
            let own_reply = match &request {
                Request::Command(Command::Quit) => return Ok(Accepted::Quit),
                Request::Command(command) => self.own_reply(command).await?,
                Request::Refused(_) => None,
            };
            match own_reply {
                Some(source) => self.replies.push(request, source),
                None => self.ask(request).await?,
            }
        }
        Ok(Accepted::Some)
    }

    /// Updates the count of its memory. Returns whether there is enough for another command, as always for the first.
    fn count(&mut self) -> bool {
        let (put_bytes, bodies) = self.replies.bodies();
        let reply_bytes = if bodies > 0 { self.decoder.job_size_max().into() } else { 0 };
        let held = (put_bytes + self.decoder.held_bytes()) as u64;
        let missing = self.replies.is_empty().then(|| self.decoder.missing_bytes());
        let buffers = &mut self.library.buffers;
        buffers.set_commands(held + bodies.saturating_sub(1) as u64 * reply_bytes, missing);
        missing.is_some() || buffers.can_spare(reply_bytes)
    }

    /// A put that waits for the end of an outage is judged by the limit after it, which a restart may have raised.
    fn job_size_max(&self) -> u32 {
        let client = &self.agent.client;
        let is_answered_now = || client.is_failing_fast() && !self.session.holds_jobs();
        let last_known = || Some(client.job_size_max()).filter(|it| *it > 0 && is_answered_now());
        client.largest_job_size().or_else(last_known).unwrap_or(JOB_SIZE_MAX)
    }

    /// Notes a command. Returns the source of its reply, unless that is the session.
    async fn own_reply(&mut self, command: &Command) -> Result<Option<Source>, End> {
        // It is not noted, because the session keeps its key for the next put.
        if self.is_late_keyed_put(command) {
            self.account.has_withdrawn_put = true;
            return Ok(Some(Source::Known(DRAINING)));
        }
        self.account.note_command(command);
        match (command, self.is_draining) {
            (Command::Put { .. }, _) if !self.account.has_put => {
                let original = self.reply_to_original(command).await?;
                self.withdraw_abandoned_put(Some(command));
                Ok(original.map(Source::Known))
            }
            _ if !reserves(command) => Ok(None),
            (_, false) => {
                self.count_as_holder(true);
                Ok(None)
            }
            // It never waits, and `NOT_FOUND` would be untrue.
            (Command::ReserveJob(_), true) => Ok(Some(Source::Known(OUT_OF_MEMORY))),
            (_, true) => {
                Box::pin(self.holdings.pass_on_reserve(self.session)).await?;
                Ok(Some(Source::Withheld))
            }
        }
    }

    /// Whether the library may have repeated this put elsewhere during a freeze, so long ago that its key is forgotten.
    fn is_late_keyed_put(&self, command: &Command) -> bool {
        matches!(command, Command::Put { .. })
            && self.account.is_keyed
            && self.agent.client.may_have_been_frozen(self.library.heard_at)
            && (self.library.is_ending || self.library.socket.has_input_ended())
    }

    /// Keeps a put from being sent if its library has stopped waiting for it, and returns whether it has. `next` is a
    /// command that is about to be accepted.
    fn withdraw_abandoned_put(&mut self, next: Option<&Command>) -> bool {
        let Library { has_timed_out, is_over, bytes, .. } = &self.library;
        let has_left_waiting = *has_timed_out && !*is_over && bytes.is_empty();
        let is_abandoned = has_left_waiting && self.replies.ends_with_only_put(next);
        if is_abandoned {
            self.account.has_withdrawn_put = true;
            self.session.withdraw_puts();
        }
        is_abandoned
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
        // A library that has stopped reading blocks the write, and must not hold up a drain without a job.
        if self.holdings.is_holder() {
            self.count_as_holder(self.replies.may_bring_job());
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
        if self.withdraw_abandoned_put(None) {
            Box::pin(self.offer_abandoned_put()).await?;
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

    /// Gives the reply of an abandoned put to a repetition. If there is none, the library gets it after all, because it may
    /// only have half-closed its connection.
    async fn offer_abandoned_put(&mut self) -> Result<(), End> {
        let put = match self.replies.first() {
            Some(put @ Command::Put { body, .. }) if !body.is_empty() && !self.account.has_keys => {
                put.clone()
            }
            _ => return Ok(()),
        };
        let used = self.account.used.clone();
        let reply = async { Some(self.account.record(self.replies.next().await.ok()??)) };
        match self.agent.abandoned.offer(&used, put, reply).await {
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
