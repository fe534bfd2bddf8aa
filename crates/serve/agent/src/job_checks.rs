//! Watches the TTRs of one connection's jobs during a drain. The cluster cannot warn that worker of a deadline, or free
//! its overdue jobs, because the drain withholds its reserves.

use std::time::Duration;

use beanpole_protocol::{Command, Request};
use tokio::time::sleep;

use super::holdings::{Holdings, Standing};
use beanpole_client::{ClientError, Pending, Session};
use beanpole_system::clock::since_boot;

/// The time in which each job is checked once. It is well below the second in which a `reserve` gets `DEADLINE_SOON`.
const CHECK_PAUSE: Duration = Duration::from_millis(300);

/// A reserve that cannot bring a job, because ids begin at 1.
const EMPTY_RESERVE: Command = Command::ReserveJob(0);

#[derive(Default)]
pub(super) struct JobChecks {
    /// The job that is being checked, and the reply to its `stats-job`.
    pending: Option<(u64, Pending)>,
    /// How many checks have found their job held, which selects the next job.
    count: usize,
    /// The boot time of the next check.
    next_at: Duration,
    /// The cluster has been told of a reserve, and no job has been due since.
    is_reserve_passed_on: bool,
}

impl JobChecks {
    /// Asks the cluster for the next job in turn, and forgets it if its TTR has expired or an operator has taken it.
    /// Never completes without a job. Cancel-safe.
    pub(super) async fn next(
        &mut self,
        session: &Session,
        holdings: &Holdings,
    ) -> Result<Standing, ClientError> {
        let jobs = session.held_jobs();
        let (job, reply) = match &mut self.pending {
            _ if jobs.is_empty() => return std::future::pending().await,
            Some(pending) => pending,
            None => {
                // Even a sleep of zero takes a timer tick, which a worker that polls without a pause never leaves.
                if let Some(pause) = self.next_at.checked_sub(since_boot()) {
                    sleep(pause).await;
                }
                let job = jobs[self.count % jobs.len()];
                let reply = session.request(Request::Command(Command::StatsJob(job))).await?;
                self.pending.insert((job, reply))
            }
        };
        let (job, reply) = (*job, reply.await);
        self.pending = None;
        let standing = holdings.standing(&String::from_utf8_lossy(&reply?), since_boot());
        if standing == Standing::Lost {
            session.forget_job(job);
        } else {
            self.count += 1;
            self.next_at = since_boot() + CHECK_PAUSE / jobs.len() as u32;
            self.is_reserve_passed_on &= standing != Standing::Due;
        }
        Ok(standing)
    }

    /// Tells the cluster that the worker has asked for a job, by which it gives up those that the rule `overrun` keeps reserved.
    pub(super) async fn pass_on_reserve(&mut self, session: &Session) -> Result<(), ClientError> {
        if !self.is_reserve_passed_on && session.holds_jobs() {
            self.is_reserve_passed_on = true;
            drop(session.request(Request::Command(EMPTY_RESERVE)).await?);
        }
        Ok(())
    }
}
