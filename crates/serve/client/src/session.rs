//! [`Session`] and the types that its methods take and return.

mod commands;

use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use beanpole_protocol::{CommandName, Reply, ReplyDecoder, Request};
use bytes::{Bytes, BytesMut};
use tokio::sync::oneshot;
use tokio::sync::oneshot::error::TryRecvError;

use super::core::{Ask, SessionCore};
use super::error::{ClientError, End};
use super::members::Tasks;
use super::state::SharedSession;

/// A session with the cluster: the equivalent of a beanstalkd connection, but not bound to one
/// member.
///
/// Commands are executed in the order in which they are submitted. Several tasks may share a
/// session, but a blocked [`reserve`](Self::reserve) delays every command behind it. The number and
/// size of unanswered commands are bounded, and methods wait while that bound is reached.
///
/// Dropping the session closes it, and its reserved jobs become ready again immediately.
///
/// # Cancellation
///
/// Dropping a command's future does not withdraw the command. An abandoned `reserve` may still
/// reserve a job, which then stays reserved until its TTR expires.
///
/// # Errors
///
/// In addition to the errors that its method lists, every command can fail with
/// [`ClientError::Ended`], [`ClientError::UnexpectedReply`] or [`ClientError::UnreadableReply`].
#[derive(Debug)]
pub struct Session {
    pub(super) shared: Arc<SharedSession>,
    /// Keeps the client's connections open.
    pub(super) tasks: Arc<Tasks>,
}

/// A job, as returned by a reserve or a peek.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Job {
    /// The job's id.
    pub id: u64,
    /// The job's body.
    pub body: Bytes,
}

/// The arguments of a put, for [`Session::put_with_key`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NewJob {
    /// The priority. Lower values are reserved first.
    pub priority: u32,
    /// The delay in seconds before the job becomes ready.
    pub delay: u32,
    /// The time to run (TTR): how many seconds a worker may keep the job reserved. 0 is treated as
    /// 1.
    pub ttr: u32,
    /// The job's body.
    pub body: Bytes,
}

/// The future reply to a command that was submitted with [`Session::request`].
#[derive(Debug)]
pub struct Pending(oneshot::Receiver<Result<Bytes, End>>);

impl Session {
    /// Submits a parsed request, as a proxy would. Returns once the command is queued, without
    /// waiting for its reply, so that commands can be pipelined.
    ///
    /// A request that the parser has already refused, and a put whose body is too large, are
    /// answered locally.
    ///
    /// # Errors
    ///
    /// [`ClientError::Ended`] if the session has ended, or [`ClientError::Quit`] for `quit`.
    pub async fn request(&self, request: Request) -> Result<Pending, ClientError> {
        let ask = Ask::of(request).ok_or(ClientError::Quit)?;
        Ok(Pending(self.shared.ask(ask).await?))
    }

    /// Sets the address of a proxy's client, by which operators can tell its workers apart. Call it before the first command.
    pub fn set_peer(&self, address: std::net::SocketAddr) {
        self.shared.state.lock().proxy.iter_mut().for_each(|proxy| proxy.peer = Some(address));
    }

    /// Signals the end of input, like half-closing a connection.
    ///
    /// A blocked `reserve` is answered with `TIMED_OUT`. So is a later one that finds no job, such
    /// as one that a proxy had received but not yet submitted.
    pub fn end_input(&self) {
        self.shared.change(SessionCore::end_input);
    }

    /// Undoes [`Self::end_input`]. A member cannot forget that for one channel, so the session is resumed on another.
    pub fn reopen_input(&self) {
        if self.shared.reopen_input() {
            self.tasks.members.carry(Arc::clone(&self.shared));
        }
    }

    /// Sends no put from now on, because a proxy's client has given up waiting, and may repeat it. Each is answered
    /// with `DRAINING`, unless a member has carried it out already. No other command may follow.
    pub fn withdraw_puts(&self) {
        self.shared.change(SessionCore::withdraw_puts);
    }

    /// True if the oldest unanswered command is a reserve that has been sent to a member.
    pub fn waits(&self) -> bool {
        self.shared.state.lock().core.waits()
    }

    /// The ids of the last 1,024 jobs that the session has reserved, and has not deleted, released or buried, oldest
    /// first. Their TTRs may have expired.
    pub fn held_jobs(&self) -> Vec<u64> {
        self.shared.state.lock().core.held.to_vec()
    }

    /// Whether there are any [`Self::held_jobs`].
    pub fn holds_jobs(&self) -> bool {
        !self.shared.state.lock().core.held.is_empty()
    }

    /// The body of `stats-job` for one of [`Self::held_jobs`], from the moment of its reservation. Only the session of a
    /// proxy keeps it, and a member may have sent none.
    pub fn stats_at_reservation(&self, job: u64) -> Option<Bytes> {
        self.shared.state.lock().core.held.stats(job).filter(|it| !it.is_empty()).cloned()
    }

    /// Removes a job whose reservation is known to have ended from [`Self::held_jobs`]. It sends nothing.
    pub fn forget_job(&self, job: u64) {
        self.shared.state.lock().core.held.remove(job);
    }

    /// Completes when the session has ended, even if no command is unanswered. Cancel-safe.
    pub async fn ended(&self) -> End {
        self.shared.until_ended().await
    }

    /// Names reserved jobs that a proxy could not pass on, because its client had gone. When the
    /// session is then closed, they count neither as attempts nor as failures. The same holds
    /// without this call for jobs whose replies have not arrived.
    ///
    /// `may_be_read` means that the client has half-closed its connection, and may have read the
    /// jobs without being able to finish them.
    pub fn set_unreceived(&self, jobs: Vec<u64>, may_be_read: bool) {
        self.shared.state.lock().core.set_unreceived(jobs, may_be_read);
    }

    /// Closes the session like a client that disconnects, which releases its reserved jobs. Waits
    /// until a member has confirmed that, the session has ended for another reason, or no member
    /// has been reachable for [`Options::patience`](super::Options::patience).
    pub async fn close(self) {
        self.end_input();
        self.hand_back().await;
    }

    /// Like [`close`](Self::close), but the reserved jobs do not count as failures toward a tube's
    /// `max_failures`. Meant for a proxy that is shutting down.
    pub async fn hand_back(self) {
        // An error also means that the session has ended.
        let _ended = self.shared.close().await;
    }

    async fn reply_to(&self, ask: Ask) -> Result<Reply, ClientError> {
        let payload = Pending(self.shared.ask(ask).await?).await?;
        let mut bytes = BytesMut::from(&payload[..]);
        let reply = ReplyDecoder::default().next_reply(&mut bytes)?;
        let cut_short = || std::io::Error::from(std::io::ErrorKind::UnexpectedEof);
        reply.ok_or_else(|| ClientError::UnreadableReply(cut_short().into()))
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        self.end_input();
        // Nobody waits for the end.
        let _ended = self.shared.close();
    }
}

impl Pending {
    /// Returns the reply without waiting, if it has arrived. The inner result is the same as from
    /// awaiting.
    ///
    /// # Errors
    ///
    /// Returns `self` if the reply has not arrived yet, so that it can still be awaited.
    pub fn take(mut self) -> Result<Result<Bytes, ClientError>, Self> {
        match self.0.try_recv() {
            Ok(reply) => Ok(reply.map_err(ClientError::from)),
            Err(TryRecvError::Empty) => Err(self),
            Err(TryRecvError::Closed) => Ok(Err(End::Closed.into())),
        }
    }
}

impl Future for Pending {
    /// The reply in the beanstalkd wire format: a line with CR LF, followed for some replies by a
    /// body with CR LF.
    type Output = Result<Bytes, ClientError>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let reply = Pin::new(&mut self.0).poll(context);
        reply.map(|reply| Ok(reply.unwrap_or(Err(End::Closed))?))
    }
}

/// The error for a reply that is not a successful result of `command`.
fn failure(command: CommandName, reply: &Reply) -> ClientError {
    match reply {
        Reply::NotFound => ClientError::NotFound,
        Reply::DeadlineSoon => ClientError::DeadlineSoon,
        Reply::NotIgnored => ClientError::NotIgnored,
        Reply::KeyInUse => ClientError::KeyInUse,
        Reply::JobTooBig => ClientError::JobTooBig,
        Reply::Draining => ClientError::Draining,
        Reply::OutOfMemory => ClientError::OutOfMemory,
        other => {
            let mut line = BytesMut::new();
            other.encode_line(&mut line);
            let reply = String::from_utf8_lossy(&line).trim_end().to_owned();
            ClientError::UnexpectedReply { command, reply }
        }
    }
}
