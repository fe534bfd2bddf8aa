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

/// The pause between two checks. It is well below the second in which a `reserve` gets `DEADLINE_SOON`.
const CHECK_PAUSE: Duration = Duration::from_millis(300);

pub(super) struct Holdings<'a> {
    agent: &'a Agent,
    /// Oldest first.
    jobs: VecDeque<u64>,
    mark: Mark,
    check: Option<(u64, Pending)>,
    check_at: Duration,
}

impl<'a> Holdings<'a> {
    pub(super) fn new(agent: &'a Agent) -> Self {
        Self {
            agent,
            jobs: VecDeque::new(),
            mark: Mark::default(),
            check: None,
            check_at: Duration::ZERO,
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.jobs.is_empty()
    }

    pub(super) fn add(&mut self, job: u64) {
        if self.jobs.len() == JOBS_MAX {
            self.jobs.pop_front();
        }
        self.jobs.push_back(job);
        self.agent.holders.set(&mut self.mark, !planted::is(Bug::DrainEndsEarly));
    }

    pub(super) fn remove(&mut self, job: u64) {
        self.jobs.retain(|it| *it != job);
        self.agent.holders.set(&mut self.mark, !self.jobs.is_empty());
    }

    /// The first few ids, for the log.
    pub(super) fn named(&self) -> String {
        Vec::from_iter(self.jobs.iter().take(LOGGED_JOBS_MAX).map(u64::to_string)).join(",")
    }

    /// Asks the cluster for the oldest job, and forgets it unless it is still reserved: its TTR may have expired, or an
    /// operator may have taken it. Returns whether its deadline is near. Never completes without jobs. Cancel-safe.
    pub(super) async fn check_oldest(&mut self, session: &Session) -> Result<bool, ClientError> {
        let (job, reply) = match &mut self.check {
            Some(check) => check,
            None => {
                let Some(&job) = self.jobs.front() else { return std::future::pending().await };
                sleep(self.check_at.saturating_sub(since_boot())).await;
                self.check
                    .insert((job, session.request(Request::Command(Command::StatsJob(job))).await?))
            }
        };
        let (job, reply) = (*job, reply.await);
        self.check = None;
        let reply = reply?;
        let stats = String::from_utf8_lossy(&reply);
        if stats.starts_with("NOT_FOUND")
            || stats.starts_with("OK ") && !stats.contains("\nstate: reserved\n")
        {
            self.remove(job);
            return Ok(false);
        }
        self.check_at = since_boot() + CHECK_PAUSE;
        Ok(stats.contains("\ntime-left: 0\n") && self.jobs.contains(&job))
    }
}
