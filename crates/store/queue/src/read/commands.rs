//! The data for the protocol's read-only commands: `peek*`, `stats*` and `list-tube*`.

use std::ops::Bound::{Excluded, Unbounded};
use std::time::Duration;

use beanpole_protocol::admin::JobState as JobStateName;
use beanpole_protocol::{CommandName, TubeName};
use bytes::Bytes;

use crate::ids::{JobId, LogicalTime, SessionId, TubeId};
use crate::state::{Job, JobState, Order, Queue, Tube, Waiter, firsts_of_incarnations};

/// The queue's part of the reply to `stats-job`. Times are whole seconds, rounded down.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "each field is the statistic of that name")]
pub struct JobStats {
    pub id: JobId,
    pub tube: TubeName,
    pub state: JobStateName,
    pub pri: u32,
    pub age: u64,
    pub delay: u32,
    pub ttr: u32,
    /// The time until a reservation expires or a delay ends, and otherwise 0.
    pub time_left: u64,
    pub reserves: u32,
    pub timeouts: u32,
    pub releases: u32,
    pub buries: u32,
    pub kicks: u32,
}

/// The queue's part of the reply to `stats-tube`. Times are whole seconds, rounded down.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "each field is the statistic of that name")]
pub struct TubeStats {
    pub name: TubeName,
    pub current_jobs_urgent: u64,
    pub current_jobs_ready: u64,
    pub current_jobs_reserved: u64,
    pub current_jobs_delayed: u64,
    pub current_jobs_buried: u64,
    pub total_jobs: u64,
    pub current_using: u64,
    pub current_watching: u64,
    pub current_waiting: u64,
    pub cmd_delete: u64,
    pub cmd_pause_tube: u64,
    /// The total duration of the pause, or 0 without one.
    pub pause: u64,
    pub pause_time_left: u64,
    /// How long the next ready job has waited, not rounded. `None` if there is none.
    pub head_wait: Option<Duration>,
    /// The total length of its jobs' bodies; `None` while they are [being counted](crate::ByteCount).
    pub bytes: Option<u64>,
}

impl Queue {
    /// `peek`: a job in any state, with its body unless that is unreadable.
    pub fn peek(&self, job: JobId) -> Option<(JobId, Option<Bytes>)> {
        self.find_job(job).map(|found| (job, self.body_of(job, &found.body)))
    }

    /// `peek-ready`: the job of the used tube that a reserve would take. Pauses do not matter.
    pub fn peek_ready(&self, used: &TubeName) -> Option<(JobId, Option<Bytes>)> {
        self.peek_first(used, Order::Ready)
    }

    /// `peek-delayed`: the delayed job of the used tube that becomes ready first.
    pub fn peek_delayed(&self, used: &TubeName) -> Option<(JobId, Option<Bytes>)> {
        self.peek_first(used, Order::Delayed)
    }

    /// `peek-buried`: the job of the used tube that was buried first.
    pub fn peek_buried(&self, used: &TubeName) -> Option<(JobId, Option<Bytes>)> {
        self.peek_first(used, Order::Buried)
    }

    fn peek_first(&self, used: &TubeName, order: Order) -> Option<(JobId, Option<Bytes>)> {
        let (_, job) = self.tube(*self.tube_ids.get(used)?).first(order)?;
        self.peek(job)
    }

    /// `stats-job` at the time `now`, which must not be before the state's clock.
    pub fn job_stats(&self, id: JobId, now: LogicalTime) -> Option<JobStats> {
        Some(self.stats_of_job(id, &*self.find_job(id)?, now))
    }

    /// The statistics of a job that the session of `connection` holds, with its exact age and the rest of its TTR.
    pub fn reserved_job_stats(
        &self,
        connection: SessionId,
        id: JobId,
    ) -> Option<(JobStats, (Duration, Duration))> {
        let (job, now) = (self.jobs.get(&id)?, self.clock);
        let JobState::Reserved { by, deadline, .. } = job.state else { return None };
        let times = (now.since(job.created), deadline.since(now));
        (by == self.session_of(connection)).then(|| (self.stats_of_job(id, job, now), times))
    }

    /// Like [`Self::job_stats`], for a job that the caller has already found.
    pub fn stats_of_job(&self, id: JobId, job: &Job, now: LogicalTime) -> JobStats {
        let end = match job.state {
            JobState::Reserved { deadline: end, .. } | JobState::Delayed { until: end } => {
                Some(end)
            }
            JobState::Ready { .. } | JobState::Buried { .. } => None,
        };
        JobStats {
            id,
            tube: self.tube_of(job).clone(),
            state: job.state_name(),
            pri: job.priority,
            age: now.since(job.created).as_secs(),
            delay: job.delay,
            ttr: job.ttr,
            time_left: end.map_or(0, |end| end.since(now).as_secs()),
            reserves: job.tallies.reserves,
            timeouts: job.tallies.timeouts,
            releases: job.tallies.releases,
            buries: job.tallies.buries,
            kicks: job.tallies.kicks,
        }
    }

    /// Whether a tube of this name exists.
    pub fn has_tube(&self, name: &TubeName) -> bool {
        self.tube_ids.contains_key(name)
    }

    /// `stats-tube` at the time `now`, which must not be before the state's clock. A pause that has
    /// expired by `now` counts as ended. A pool counts the jobs of all its tubes.
    pub fn tube_stats(&self, name: &TubeName, now: LogicalTime) -> Option<TubeStats> {
        let id = *self.tube_ids.get(name)?;
        Some(self.pool_stats(id, now).unwrap_or_else(|| self.stats_of_tube(id, now)))
    }

    /// Like [`Self::tube_stats`], but a pool counts only the jobs of its own tube.
    pub fn own_tube_stats(&self, name: &TubeName, now: LogicalTime) -> Option<TubeStats> {
        Some(self.stats_of_tube(*self.tube_ids.get(name)?, now))
    }

    /// The statistics of all tubes whose ids are greater than `last`, in order of their ids.
    pub fn tubes_behind(
        &self,
        last: Option<TubeId>,
        now: LogicalTime,
    ) -> impl Iterator<Item = (TubeId, TubeStats)> {
        let behind = (last.map_or(Unbounded, Excluded), Unbounded);
        self.tubes.range(behind).map(move |(id, tube)| (*id, self.stats_of(*id, tube, now)))
    }

    pub(super) fn stats_of(&self, id: TubeId, tube: &Tube, now: LogicalTime) -> TubeStats {
        let pause = tube.persisted.pause.filter(|pause| pause.until > now);
        let (pool_watching, pool_waiting) = self.pool_workers(id, tube);
        TubeStats {
            name: tube.persisted.name.clone(),
            current_jobs_urgent: tube.urgent,
            current_jobs_ready: tube.count(Order::Ready),
            current_jobs_reserved: tube.reserved,
            current_jobs_delayed: tube.count(Order::Delayed),
            current_jobs_buried: tube.count(Order::Buried),
            total_jobs: tube.persisted.total_jobs,
            current_using: tube.using,
            current_watching: tube.watching + pool_watching,
            current_waiting: self.count_waiters(tube) + pool_waiting,
            cmd_delete: tube.persisted.deletes,
            cmd_pause_tube: tube.persisted.pauses,
            pause: pause.map_or(0, |pause| u64::from(pause.length)),
            pause_time_left: pause.map_or(0, |pause| pause.until.since(now).as_secs()),
            head_wait: self.head_ready_since(id, tube).map(|since| now.since(since)),
            bytes: self.known_bytes(tube.bytes),
        }
    }

    /// The time at which the tube's next ready job became ready. It is an estimate for a cold job.
    pub(super) fn head_ready_since(&self, id: TubeId, tube: &Tube) -> Option<LogicalTime> {
        let (_, head) = tube.first(Order::Ready)?;
        match self.jobs.get(&head) {
            Some(job) => job.ready_since(),
            None => self.cold_heads.get(&id).copied(),
        }
    }

    /// `list-tubes`: in order of creation, except that the last tube fills the gap of a dropped
    /// one.
    pub fn tube_names(&self) -> impl Iterator<Item = &TubeName> + Clone {
        self.tube_order.iter().map(|id| &self.tube(*id).persisted.name)
    }

    /// `list-tubes-watched`: in order of watching, except that the last tube fills the gap of an
    /// ignored one.
    pub fn tubes_watched(&self, session: SessionId) -> Vec<TubeName> {
        let name = |id: &TubeId| self.tube(*id).persisted.name.clone();
        match self.sessions.get(&self.session_of(session)) {
            Some(session) => session.persisted.watched.iter().map(name).collect(),
            None => vec![TubeName::default_tube()],
        }
    }

    /// `list-tube-used`.
    pub fn tube_used(&self, session: SessionId) -> TubeName {
        self.used_tube(session).persisted.name.clone()
    }

    /// Counts the tube's waiters of live incarnations. This is computed on demand, because a new
    /// incarnation can invalidate thousands of waiters at once.
    pub(super) fn count_waiters(&self, tube: &Tube) -> u64 {
        let living = |waiter: &&Waiter| self.is_of_present_incarnation(waiter.connection());
        if firsts_of_incarnations(&tube.waiters).all(|first| living(&first)) {
            return tube.waiters.len() as u64;
        }
        tube.waiters.iter().filter(living).count() as u64
    }
}

/// The queue's part of the reply to `stats`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[expect(missing_docs, reason = "each field is the statistic of that name")]
pub struct Counters {
    pub current_jobs_urgent: u64,
    pub current_jobs_ready: u64,
    pub current_jobs_reserved: u64,
    pub current_jobs_delayed: u64,
    pub current_jobs_buried: u64,
    /// `cmd-*`, by [`CommandName`].
    pub commands: [u64; CommandName::ALL.len()],
    pub job_timeouts: u64,
    pub total_jobs: u64,
    pub current_tubes: u64,
    pub current_connections: u64,
    pub current_producers: u64,
    pub current_workers: u64,
    pub current_waiting: u64,
    pub total_connections: u64,
}

impl Queue {
    /// The global statistics. The cost does not depend on the number of jobs, tubes or sessions.
    pub fn counters(&self) -> Counters {
        let (totals, jobs) = (&self.totals, &self.job_counts);
        let mut counters = Counters {
            current_jobs_urgent: jobs.urgent,
            current_jobs_ready: jobs.ready,
            current_jobs_reserved: jobs.reserved,
            current_jobs_delayed: jobs.delayed,
            current_jobs_buried: jobs.buried,
            commands: totals.by_command(),
            job_timeouts: totals.job_timeouts,
            total_jobs: totals.jobs,
            current_tubes: self.tubes.len() as u64,
            total_connections: totals.connections,
            ..Counters::default()
        };
        for (_, member) in self.members.iter() {
            counters.current_connections += member.sessions;
            counters.current_producers += member.producers;
            counters.current_workers += member.workers;
            counters.current_waiting += member.waiters.len() as u64;
        }
        counters
    }
}
