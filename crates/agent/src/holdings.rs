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

pub(super) struct Holdings<'a> {
    agent: &'a Agent,
    /// Oldest first, until the checks rotate them. Each has the boot time of its last reserve or touch.
    jobs: VecDeque<(u64, Duration)>,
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
        self.jobs.retain(|it| it.0 != job);
        if self.jobs.len() == JOBS_MAX {
            self.jobs.pop_front();
        }
        self.jobs.push_back((job, since_boot()));
        self.has_asked_again = false;
        self.count();
    }

    pub(super) fn remove(&mut self, job: u64) {
        self.jobs.retain(|it| it.0 != job);
        self.count();
    }

    pub(super) fn note_touch(&mut self, job: u64) {
        self.jobs.iter_mut().filter(|it| it.0 == job).for_each(|it| it.1 = since_boot());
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
        Vec::from_iter(self.jobs.iter().take(LOGGED_JOBS_MAX).map(|it| it.0.to_string())).join(",")
    }

    /// Asks the cluster for the next job in turn, and forgets it unless it is still reserved: its TTR may have expired, or an
    /// operator may have taken it. Returns whether its deadline is near. Never completes while the worker is busy. Cancel-safe.
    pub(super) async fn check_next(&mut self, session: &Session) -> Result<bool, ClientError> {
        let (job, reply) = match &mut self.check {
            Some(check) => check,
            None => {
                let Some(&(job, _)) = self.jobs.front().filter(|_| self.has_asked_again) else {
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
        let Some((_, renewed_at)) = self.jobs.iter().find(|it| it.0 == job) else {
            return Ok(false);
        };
        if is_lost(&stats, since_boot().saturating_sub(*renewed_at)) {
            self.remove(job);
            return Ok(false);
        }
        self.check_at = since_boot() + CHECK_PAUSE / self.jobs.len().max(1) as u32;
        Ok(stats.contains("\ntime-left: 0\n"))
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
