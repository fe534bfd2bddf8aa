//! The jobs that one connection has reserved, for which a drain waits.

use std::collections::VecDeque;
use std::time::Duration;

use beanpole_planted::{self as planted, Bug};
use beanpole_protocol::{Command, Request};
use tokio::time::sleep;

use super::agent::{Agent, Mark};
use beanpole_client::{ClientError, Pending, Session};
use beanpole_system::clock::since_boot;

/// The most jobs that are tracked. The oldest is forgotten first, because a worker finishes it first.
const JOBS_MAX: usize = 1024;

/// The most jobs that a log line names.
const LOGGED_JOBS_MAX: usize = 10;

/// The time in which each job is checked once. It is well below the second in which a `reserve` gets `DEADLINE_SOON`.
const CHECK_PAUSE: Duration = Duration::from_millis(300);

/// `stats-job` shows no time left in the last second of a TTR. A job that shows none for this long is overdue.
const OVERDUE_AFTER: Duration = Duration::from_millis(1500);

/// A reserved job. Times are boot times.
struct Held {
    id: u64,
    /// Its last reserve or touch.
    renewed_at: Duration,
    /// The first check since then that has found no time left.
    due_since: Option<Duration>,
}

impl Held {
    fn new(id: u64) -> Self {
        Self { id, renewed_at: since_boot(), due_since: None }
    }
}

pub(super) struct Holdings<'a> {
    agent: &'a Agent,
    /// Oldest first, until the checks rotate them.
    jobs: VecDeque<Held>,
    mark: Mark,
    /// A member may be about to send it a job.
    is_expecting: bool,
    /// It has asked for a job since it got its last one. Until then it is working, even beyond a TTR.
    has_asked_again: bool,
    check: Option<(u64, Pending)>,
    check_at: Duration,
}

impl<'a> Holdings<'a> {
    pub(super) fn new(agent: &'a Agent) -> Self {
        Self {
            agent,
            jobs: VecDeque::new(),
            mark: Mark::default(),
            is_expecting: false,
            has_asked_again: false,
            check: None,
            check_at: Duration::ZERO,
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.jobs.is_empty()
    }

    pub(super) fn add(&mut self, job: u64) {
        self.jobs.retain(|it| it.id != job);
        if self.jobs.len() == JOBS_MAX {
            self.jobs.pop_front();
        }
        self.jobs.push_back(Held::new(job));
        self.has_asked_again = false;
        self.count();
    }

    pub(super) fn remove(&mut self, job: u64) {
        self.jobs.retain(|it| it.id != job);
        self.count();
    }

    pub(super) fn note_touch(&mut self, job: u64) {
        self.jobs.iter_mut().filter(|it| it.id == job).for_each(|it| *it = Held::new(job));
    }

    pub(super) fn note_reserve(&mut self, is_sent: bool) {
        self.has_asked_again = true;
        self.set_expecting(self.is_expecting || is_sent);
    }

    pub(super) fn set_expecting(&mut self, is_expecting: bool) {
        self.is_expecting = is_expecting;
        self.count();
    }

    fn count(&mut self) {
        let holds = !self.jobs.is_empty() && !planted::is(Bug::DrainEndsEarly);
        self.agent.holders.set(&mut self.mark, holds || self.is_expecting);
    }

    /// The first few ids, for the log.
    pub(super) fn named(&self) -> String {
        Vec::from_iter(self.jobs.iter().take(LOGGED_JOBS_MAX).map(|it| it.id.to_string())).join(",")
    }

    /// Asks the cluster for the next job in turn, and forgets it unless it is still reserved: its TTR may have expired, or an
    /// operator may have taken it. Returns whether its deadline is near. Never completes while the worker is busy. Cancel-safe.
    pub(super) async fn check_next(&mut self, session: &Session) -> Result<bool, ClientError> {
        let (job, reply) = match &mut self.check {
            Some(check) => check,
            None => {
                let Some(&Held { id: job, .. }) =
                    self.jobs.front().filter(|_| self.has_asked_again)
                else {
                    return std::future::pending().await;
                };
                sleep(self.check_at.saturating_sub(since_boot())).await;
                // In an outage, a put would wait behind the check.
                while !self.agent.client.is_served() {
                    sleep(CHECK_PAUSE).await;
                }
                self.jobs.rotate_left(1);
                self.check
                    .insert((job, session.request(Request::Command(Command::StatsJob(job))).await?))
            }
        };
        let (job, reply) = (*job, reply.await);
        self.check = None;
        let reply = reply?;
        let stats = String::from_utf8_lossy(&reply);
        let Some(held) = self.jobs.iter_mut().find(|it| it.id == job) else {
            return Ok(false);
        };
        let (now, is_due) = (since_boot(), stats.contains("\ntime-left: 0\n"));
        held.due_since = is_due.then(|| held.due_since.unwrap_or(now));
        // The worker has given up an overdue job by its reserve, which a drain keeps from the cluster.
        let is_overdue = held.due_since.is_some_and(|since| now >= since + OVERDUE_AFTER);
        if is_overdue || is_lost(&stats, now.saturating_sub(held.renewed_at)) {
            self.remove(job);
            return Ok(false);
        }
        self.check_at = since_boot() + CHECK_PAUSE / self.jobs.len().max(1) as u32;
        Ok(is_due)
    }
}

/// Whether a reply to `stats-job` shows that a worker no longer holds the job that it has reserved or touched this long ago.
fn is_lost(stats: &str, age: Duration) -> bool {
    let number = |key: &str| stats.lines().find_map(|it| it.strip_prefix(key)?.parse::<u64>().ok());
    // The reply does not name the holder. The age alone proves nothing, because a TTR stands still during an outage.
    let is_taken_over = number("reserves: ") > Some(1) && number("ttr: ") <= Some(age.as_secs());
    stats.starts_with("NOT_FOUND")
        || stats.starts_with("OK ") && (is_taken_over || !stats.contains("\nstate: reserved\n"))
}
