//! Follows the jobs of one connection: whether a drain must still wait for them, and whether their worker's host is alive.
//!
//! Both run beside the connection, so that they go on while it is blocked, as in a write to a frozen worker. They must be
//! polled after it and in its task, because nothing else wakes them when it gets a job.

use std::collections::BTreeMap;
use std::future::{pending, poll_fn};
use std::task::Poll;
use std::time::Duration;

use beanpole_protocol::{Command, Request};
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};

use super::agent::{Agent, Mark, Phase};
use beanpole_client::{ClientError, Session};
use beanpole_system::clock::since_boot;
use beanpole_system::liveness::{CHECK_INTERVAL, Liveness};
use beanpole_system::net::Socket;

/// How long a drain waits for a member to end a reserve. That takes longer only in an outage.
pub(super) const CANCEL_MAX: Duration = Duration::from_secs(5);

/// The pause between two checks of all jobs. It is well below the second in which a `reserve` gets `DEADLINE_SOON`.
const CHECK_PAUSE: Duration = Duration::from_millis(300);

/// How long a drain waits for a cluster that does not answer, even beyond the TTR: `overrun` may still keep the job.
const SILENCE_MIN: Duration = Duration::from_secs(60);

/// The TTR that is assumed until a member has told the real one.
const UNKNOWN_TTR: Duration = Duration::from_secs(3600);

/// A reserve that cannot bring a job, because ids begin at 1. Like any other, it gives up the session's overdue jobs.
const EMPTY_RESERVE: Request = Request::Command(Command::ReserveJob(0));

/// What a connection shares with the checks of its jobs.
#[derive(Default)]
pub(super) struct Holdings {
    state: Mutex<State>,
    /// A job has become due, or its time is up.
    pub(super) changed: Notify,
}

#[derive(Default)]
struct State {
    /// Whether a drain waits for the connection.
    holder: Mark,
    /// The boot time of its last reservation or touch.
    renewed_at: Duration,
    /// The boot time at which the drain began, or the cluster last answered one of its checks.
    answered_at: Duration,
    /// A job that was found due, and of which the worker has not been warned since.
    unwarned: Option<u64>,
    /// A job was found due since the cluster was last told of a reserve.
    may_be_overdue: bool,
}

/// One reservation of a job. `stats-job` does not name the holder, but its counters identify it.
#[derive(Clone, Copy)]
struct Delivery {
    reserves: u64,
    /// A kick can reset `reserves`.
    kicks: u64,
    ttr: Duration,
}

/// What a reply to `stats-job` says about a reservation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Standing {
    Held,
    /// It is in the last second of its TTR, or overdue.
    Due,
    Lost,
}

impl Holdings {
    pub(super) fn is_holder(&self) -> bool {
        self.state.lock().holder.counts()
    }

    pub(super) fn set_holder(&self, agent: &Agent, counts: bool) {
        agent.holders.set(&mut self.state.lock().holder, counts);
    }

    /// Records that the TTR of a job has begun.
    pub(super) fn note_renewed(&self, job: u64) {
        let mut state = self.state.lock();
        state.renewed_at = since_boot();
        state.unwarned.take_if(|it| *it == job);
    }

    /// Whether a withheld reserve is to get `DEADLINE_SOON`, which the cluster cannot send for it.
    pub(super) fn take_warning(&self, session: &Session) -> bool {
        let job = self.state.lock().unwarned.take();
        job.is_some_and(|job| session.held_jobs().contains(&job))
    }

    /// Tells the cluster of a withheld reserve, if that may give up an overdue job.
    pub(super) async fn pass_on_reserve(&self, session: &Session) -> Result<(), ClientError> {
        if std::mem::take(&mut self.state.lock().may_be_overdue) {
            drop(session.request(EMPTY_RESERVE).await?);
        }
        Ok(())
    }

    /// Once a drain has begun, makes the session forget each job whose time is up, and then releases the drain.
    pub(super) async fn follow_drain(&self, agent: &Agent, session: &Session) -> ! {
        drop(agent.phase.subscribe().wait_for(|it| *it == Phase::Draining).await);
        // Boxed, so that its timers take no memory in the usual case.
        Box::pin(async {
            let (began, mut deliveries) = (since_boot(), BTreeMap::new());
            self.state.lock().answered_at = began;
            loop {
                until(|| self.is_holder()).await;
                for job in session.held_jobs() {
                    self.check(session, job, &mut deliveries).await;
                }
                if !session.holds_jobs() && since_boot() >= began + CANCEL_MAX {
                    self.set_holder(agent, false);
                }
                sleep(CHECK_PAUSE).await;
            }
        })
        .await
    }

    async fn check(&self, session: &Session, job: u64, deliveries: &mut BTreeMap<u64, Delivery>) {
        let first = || Delivery::of(&String::from_utf8_lossy(&session.stats_at_reservation(job)?));
        let known = deliveries.get(&job).copied().or_else(first);
        let ttr_ends_at = self.state.lock().renewed_at + known.map_or(UNKNOWN_TTR, |it| it.ttr);
        let silence_ends_at = self.state.lock().answered_at + SILENCE_MIN;
        let limit = ttr_ends_at.max(silence_ends_at).saturating_sub(since_boot());
        let asked =
            async { session.request(Request::Command(Command::StatsJob(job))).await?.await };
        let standing = match timeout(limit, asked).await {
            Ok(Ok(stats)) => {
                self.state.lock().answered_at = since_boot();
                let stats = String::from_utf8_lossy(&stats);
                deliveries.extend(known.or_else(|| Delivery::of(&stats)).map(|it| (job, it)));
                Standing::of(&stats, known)
            }
            Ok(Err(_)) | Err(_) => Standing::Lost,
        };
        match standing {
            Standing::Held => return,
            Standing::Due => {
                let mut state = self.state.lock();
                (state.unwarned, state.may_be_overdue) = (Some(job), true);
            }
            Standing::Lost => session.forget_job(job),
        }
        self.changed.notify_one();
    }
}

impl Delivery {
    fn of(stats: &str) -> Option<Self> {
        let ttr = Duration::from_secs(number(stats, "ttr: ")?);
        Some(Self { reserves: number(stats, "reserves: ")?, kicks: number(stats, "kicks: ")?, ttr })
    }
}

impl Standing {
    fn of(stats: &str, own: Option<Delivery>) -> Self {
        let has_other_state = stats.starts_with("OK ") && !stats.contains("\nstate: reserved\n");
        let is_taken_over = own
            .zip(Delivery::of(stats))
            .is_some_and(|(own, last)| last.reserves > own.reserves || last.kicks != own.kicks);
        match number(stats, "time-left: ") {
            _ if has_other_state || is_taken_over || stats.starts_with("NOT_FOUND") => Self::Lost,
            Some(0) => Self::Due,
            _ => Self::Held,
        }
    }
}

/// Gives up the overdue jobs of a worker while its host is silent.
pub(super) async fn watch_host(socket: &Socket, session: &Session) -> ! {
    if !Liveness::applies_to(socket) {
        pending::<!>().await;
    }
    loop {
        until(|| session.holds_jobs()).await;
        // Boxed, so that its timer takes no memory in other connections.
        Box::pin(probe_while_holding(socket, session)).await;
    }
}

async fn probe_while_holding(socket: &Socket, session: &Session) {
    let mut liveness = Liveness::default();
    loop {
        sleep(CHECK_INTERVAL).await;
        if !session.holds_jobs() {
            return liveness.stop(socket);
        }
        // A session that waits in `reserve` has no overdue job. The connection notices if the session has ended.
        if liveness.is_silent(socket)
            && !session.waits()
            && let Ok(reply) = session.request(EMPTY_RESERVE).await
        {
            drop(reply.await);
        }
    }
}

/// Completes when the connection has made `condition` true.
async fn until(condition: impl Fn() -> bool) {
    poll_fn(|_| if condition() { Poll::Ready(()) } else { Poll::Pending }).await;
}

fn number(stats: &str, key: &str) -> Option<u64> {
    stats.lines().find_map(|it| it.strip_prefix(key)?.parse().ok())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn statistics_show_whether_a_job_is_still_held() {
        let own = Delivery::of("ttr: 10\nreserves: 2\nkicks: 0\n");
        for (state, left, reserves, expected) in [
            ("reserved", 5, 2, Standing::Held),
            ("reserved", 5, 1, Standing::Held),
            ("reserved", 5, 3, Standing::Lost),
            ("reserved", 0, 2, Standing::Due),
            ("reserved", 0, 3, Standing::Lost),
            ("ready", 0, 2, Standing::Lost),
            ("delayed", 5, 2, Standing::Lost),
            ("buried", 0, 2, Standing::Lost),
        ] {
            let stats = format!(
                "OK 1\r\nstate: {state}\nttr: 10\ntime-left: {left}\nreserves: {reserves}\nkicks: 0\n"
            );
            assert_eq!(Standing::of(&stats, own), expected, "{stats}");
        }
        assert_eq!(Standing::of("OK 1\r\nstate: reserved\nreserves: 9\n", None), Standing::Held);
        let kicked = "OK 1\r\nstate: reserved\nttr: 10\ntime-left: 5\nreserves: 1\nkicks: 1\n";
        assert_eq!(Standing::of(kicked, own), Standing::Lost);
        assert_eq!(Standing::of("NOT_FOUND\r\n", own), Standing::Lost);
        assert_eq!(Standing::of("OUT_OF_MEMORY\r\n", own), Standing::Held);
    }
}
