//! The unanswered commands of one connection, and where their replies come from.

use std::collections::VecDeque;
use std::time::Duration;

use beanpole_protocol::{Command, Request};
use bytes::Bytes;
use futures_util::FutureExt;
use tokio::task::coop::unconstrained;
use tokio::time::sleep;

use super::abandoned::BODY_BYTES_MAX;
use beanpole_client::{ClientError, Pending};
use beanpole_system::clock::since_boot;

/// The most unanswered commands of one connection.
const PENDING_MAX: usize = 64;

const TIMED_OUT: Bytes = Bytes::from_static(b"TIMED_OUT\r\n");
const DEADLINE_SOON: Bytes = Bytes::from_static(b"DEADLINE_SOON\r\n");

/// Unanswered commands, in order. `P` is a session's future reply.
pub(super) struct Replies<P = Pending> {
    pending: VecDeque<Unanswered<P>>,
    /// The boot time when a drain ended the session's reserves, whose `TIMED_OUT` then comes too early for the library.
    pub(super) cancelled_at: Option<Duration>,
}

struct Unanswered<P> {
    /// A large put has lost its body.
    request: Request,
    /// The length of its body, which the session keeps.
    put_bytes: usize,
    source: Source<P>,
    /// When a reserve times out, as a boot time.
    deadline: Option<Duration>,
}

/// Where a reply comes from.
pub(super) enum Source<P = Pending> {
    Session(P),
    /// A reserve during a drain. It waits in the agent as it would at an empty tube.
    Withheld,
    Known(Bytes),
}

/// A command with its reply.
pub(super) struct Answered {
    pub(super) request: Request,
    pub(super) reply: Bytes,
}

/// Whether the command can bring a job.
pub(super) fn reserves(command: &Command) -> bool {
    matches!(command, Command::Reserve | Command::ReserveWithTimeout(_) | Command::ReserveJob(_))
}

/// Whether it makes a change that outlasts the session.
fn lasts(command: &Command) -> bool {
    use Command::{Bury, Delete, Kick, KickJob, PauseTube, Put, Release};
    matches!(
        command,
        Put { .. }
            | Delete(_)
            | Release { .. }
            | Bury { .. }
            | Kick(_)
            | KickJob(_)
            | PauseTube { .. }
    )
}

impl<P> Unanswered<P> {
    fn command(&self) -> Option<&Command> {
        if let Request::Command(command) = &self.request { Some(command) } else { None }
    }

    fn reserves(&self) -> bool {
        self.command().is_some_and(reserves)
    }
}

impl<P: Future<Output = Result<Bytes, ClientError>> + Unpin> Replies<P> {
    pub(super) fn new() -> Self {
        Self { pending: VecDeque::new(), cancelled_at: None }
    }

    pub(super) fn push(&mut self, mut request: Request, source: Source<P>) {
        let (mut deadline, mut put_bytes) = (None, 0);
        match &mut request {
            Request::Command(Command::Put { body, .. }) => {
                put_bytes = body.len();
                if put_bytes > BODY_BYTES_MAX {
                    *body = Bytes::new();
                }
            }
            Request::Command(Command::ReserveWithTimeout(seconds)) => {
                deadline = Some(since_boot() + Duration::from_secs((*seconds).into()))
            }
            _ => {}
        }
        self.pending.push_back(Unanswered { request, put_bytes, source, deadline });
    }

    pub(super) fn is_empty(&self) -> bool {
        self.pending.is_empty()
    }

    /// Whether another command may be accepted. None may overtake a withheld reserve.
    pub(super) fn has_room(&self) -> bool {
        self.pending.len() < PENDING_MAX
            && !self.pending.back().is_some_and(|it| matches!(it.source, Source::Withheld))
    }

    /// The bytes of the unanswered puts, and how many commands can get a reply with a body.
    pub(super) fn bodies(&self) -> (usize, usize) {
        let commands = self.pending.iter().filter_map(Unanswered::command);
        let replies = commands.filter(|command| command.name().rules().has_body).count();
        (self.pending.iter().map(|it| it.put_bytes).sum(), replies)
    }

    /// The command that is answered next.
    pub(super) fn first(&self) -> Option<&Command> {
        self.pending.front()?.command()
    }

    pub(super) fn has_reserve(&self) -> bool {
        self.pending.iter().any(Unanswered::reserves)
    }

    /// Whether a member can still answer with a job.
    pub(super) fn may_bring_job(&self) -> bool {
        self.pending.iter().any(|it| it.reserves() && matches!(it.source, Source::Session(_)))
    }

    /// Whether the library waits only for a reserve that a drain withholds.
    pub(super) fn is_withholding(&self) -> bool {
        self.pending.front().is_some_and(|it| matches!(it.source, Source::Withheld))
    }

    /// Whether the last command is the only put, as when a library waits for each put's reply. `next` is about to be added.
    pub(super) fn ends_with_only_put(&self, next: Option<&Command>) -> bool {
        let mut commands = self.pending.iter().map(Unanswered::command).chain(next.map(Some));
        let has_put = commands.any(|it| matches!(it, Some(Command::Put { .. })));
        has_put && commands.next().is_none()
    }

    /// How many replies there are up to that of the last lasting change before any reserve.
    pub(super) fn count_until_last_change(&self) -> usize {
        let before_reserve = self.pending.iter().take_while(|it| !it.reserves()).zip(1..);
        before_reserve
            .filter(|(it, _)| it.command().is_some_and(lasts))
            .last()
            .map_or(0, |(_, count)| count)
    }

    /// Lets a withheld reserve end now. One without a timeout ends only if `is_forced`, because its library expects a job.
    pub(super) fn end_wait(&mut self, is_forced: bool) {
        if let Some(it) = self.withheld().filter(|it| is_forced || it.deadline.is_some()) {
            it.source = Source::Known(TIMED_OUT);
        }
    }

    /// Ends a withheld reserve, because another job of the connection is about to time out.
    pub(super) fn warn_of_deadline(&mut self) {
        if let Some(it) = self.withheld() {
            it.source = Source::Known(DEADLINE_SOON);
        }
    }

    /// Ends a withheld reserve with a reply that its library expects while it holds jobs.
    pub(super) fn prompt(&mut self) {
        if let Some(it) = self.withheld() {
            it.source =
                Source::Known(if it.deadline.is_some() { TIMED_OUT } else { DEADLINE_SOON });
        }
    }

    fn withheld(&mut self) -> Option<&mut Unanswered<P>> {
        self.pending.back_mut().filter(|it| matches!(it.source, Source::Withheld))
    }

    /// The next reply, or `None` if a cancelled reserve has become a withheld one instead. Never completes if no command
    /// is unanswered. Cancel-safe.
    pub(super) async fn next(&mut self) -> Result<Option<Answered>, ClientError> {
        let is_last = self.pending.len() == 1;
        let Some(first) = self.pending.front_mut() else { return std::future::pending().await };
        let reply = match &mut first.source {
            Source::Session(reply) => match reply.await {
                Ok(reply) if self.cancelled_at.is_some() && is_last && reply == TIMED_OUT => {
                    first.source = Source::Withheld;
                    return Ok(None);
                }
                reply => reply,
            },
            Source::Withheld => {
                match first.deadline {
                    _ if !is_last => {}
                    // Boxed, because few connections ever need this timer.
                    Some(deadline) => Box::pin(sleep(deadline.saturating_sub(since_boot()))).await,
                    None => std::future::pending().await,
                }
                Ok(TIMED_OUT)
            }
            Source::Known(reply) => Ok(reply.clone()),
        };
        let request = self.pending.pop_front().expect("it was just answered").request;
        Ok(Some(Answered { request, reply: reply? }))
    }

    /// The next reply, if it has arrived.
    pub(super) fn take(&mut self) -> Result<Option<Answered>, ClientError> {
        unconstrained(self.next()).now_or_never().unwrap_or(Ok(None))
    }
}

#[cfg(test)]
mod tests;
