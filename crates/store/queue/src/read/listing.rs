//! Resumable listings of tubes, jobs and workers. Each step must be bounded, because clients wait
//! while it runs.

use std::collections::BTreeSet;
use std::ops::Bound::{Excluded, Included, Unbounded};
use std::time::Duration;

use beanpole_protocol::{TubeName, TubePattern};

use super::commands::TubeStats;
use crate::ids::{JobId, LogicalTime, SessionId, TubeId};
use crate::ops::peer::Peer;
use crate::state::{BlockedBy, Job, JobState, Order, Place, Queue, Session, Shelf, Tube};

/// The most jobs that one call returns. They may have to be read from disk.
pub(super) const LISTED_JOBS_MAX: usize = 256;

/// The most jobs, and the most tubes, that are listed for one worker.
const WORKER_LIST_MAX: usize = 10;

/// A session that reserves jobs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Worker {
    /// Its connection, or `None` for a detached session.
    pub connection: Option<SessionId>,
    /// Its name and address, if it has been identified.
    pub peer: Option<Peer>,
    /// True if it is blocked in `reserve`.
    pub is_waiting: bool,
    /// Some of the tubes that it watches.
    pub tubes: Vec<TubeName>,
    /// The reserved jobs whose TTRs expire first, with their tubes and deadlines.
    pub held: Vec<(JobId, TubeName, LogicalTime)>,
    /// The total number of its reserved jobs.
    pub held_count: u64,
}

impl Queue {
    /// The tubes whose names start with the pattern's literal prefix, in name order, after
    /// `behind`. The caller must still match them against the pattern.
    pub fn tubes_named(
        &self,
        pattern: &TubePattern,
        behind: Option<&TubeName>,
    ) -> impl Iterator<Item = (&TubeName, TubeId)> {
        let prefix = pattern.prefix();
        let is_name = prefix == pattern.as_str();
        let first = TubeName::new(prefix.as_bytes()).map_or(Unbounded, Included);
        let from = behind.map_or(first, |behind| Excluded(behind.clone()));
        let tubes = self.tube_ids.range((from, Unbounded)).map(|(name, id)| (name, *id));
        tubes.take_while(move |(name, _)| {
            name.as_str().strip_prefix(prefix).is_some_and(|rest| rest.is_empty() || !is_name)
        })
    }

    /// The number of tubes.
    pub fn tube_count(&self) -> u64 {
        self.tubes.len() as u64
    }

    /// The tubes that have a pause. It may be over already, if its timer has not fired yet.
    pub fn paused_tubes(&self) -> &BTreeSet<TubeId> {
        &self.deadlines.paused
    }

    /// The statistics of a tube, which must exist.
    pub fn stats_of_tube(&self, id: TubeId, now: LogicalTime) -> TubeStats {
        self.stats_of(id, self.tube(id), now)
    }

    /// The highest id that a job has had, or 0.
    pub fn highest_job_id(&self) -> u64 {
        self.next.job.saturating_sub(1)
    }

    /// The name of a job's tube.
    pub fn tube_of(&self, job: &Job) -> &TubeName {
        &self.tube(job.tube).persisted.name
    }

    /// The session that has reserved a job.
    pub fn holder(&self, job: &Job) -> Option<SessionId> {
        match job.state {
            JobState::Reserved { by, .. } => Some(by),
            _ => None,
        }
    }

    /// The next hot and cold jobs of one tube and order, after the position `behind`. Fewer than
    /// [`LISTED_JOBS_MAX`] mean that there are no more.
    pub(crate) fn jobs_behind(&self, shelf: Shelf, behind: Place) -> Vec<(Place, Job)> {
        let tube = self.tube(shelf.tube);
        let hot = tube.hot_behind(shelf.order, behind);
        let mut jobs: Vec<(Place, Job)> =
            hot.into_iter().map(|place| (place, self.job(place.1).clone())).collect();
        if tube.cold[shelf.order].count == 0 {
            return jobs;
        }
        let cold = self.cold.behind(shelf, behind, LISTED_JOBS_MAX);
        let place =
            |(id, job): &(JobId, Job)| job.shelf(*id).expect("a reserved job is never cold").1;
        jobs.extend(cold.into_iter().map(|it| (place(&it), it.1)));
        jobs.sort_unstable_by_key(|(place, _)| *place);
        jobs.truncate(LISTED_JOBS_MAX);
        jobs
    }

    /// The sessions after `last`, in order of their ids. A worker comes with how long it has held a
    /// job, and any other session with `None`.
    pub fn workers_behind(
        &self,
        last: Option<SessionId>,
        now: LogicalTime,
    ) -> impl Iterator<Item = (SessionId, Option<Duration>)> {
        let sessions = self.sessions.range((last.map_or(Unbounded, Excluded), Unbounded));
        sessions.map(move |(id, session)| {
            (*id, session.persisted.worker.then(|| self.held_for(session, now)))
        })
    }

    /// Describes a worker. `None` if its session has ended.
    pub fn worker(&self, id: SessionId) -> Option<Worker> {
        let session = self.sessions.get(&id)?;
        let name = |tube: TubeId| self.tube(tube).persisted.name.clone();
        let held = session.reserved.iter().take(WORKER_LIST_MAX);
        Some(Worker {
            connection: self.connection_of(id),
            peer: self.peers.get(&id).map(|peer| Peer::clone(peer)),
            is_waiting: matches!(session.persisted.blocked_by, BlockedBy::Reserve { .. }),
            tubes: session
                .persisted
                .watched
                .iter()
                .take(WORKER_LIST_MAX)
                .map(|id| name(*id))
                .collect(),
            held: held.map(|(deadline, id)| (*id, name(self.job(*id).tube), *deadline)).collect(),
            held_count: session.reserved.len() as u64,
        })
    }

    fn held_for(&self, session: &Session, now: LogicalTime) -> Duration {
        let first = session.reserved.iter().take(WORKER_LIST_MAX);
        first.filter_map(|(_, id)| self.job(*id).held(now)).max().unwrap_or_default()
    }
}

impl Tube {
    fn hot_behind(&self, order: Order, (key, id): Place) -> Vec<Place> {
        match order {
            Order::Ready => {
                let behind = (u32::try_from(key).unwrap_or(u32::MAX), id);
                let jobs = self.ready.range((Excluded(behind), Unbounded)).take(LISTED_JOBS_MAX);
                jobs.map(|(priority, id)| (u64::from(*priority), *id)).collect()
            }
            Order::Delayed => {
                let behind = (LogicalTime(key), id);
                let jobs = self.delayed.range((Excluded(behind), Unbounded)).take(LISTED_JOBS_MAX);
                jobs.map(|(until, id)| (until.0, *id)).collect()
            }
            Order::Buried => {
                let jobs = self.buried.range((Excluded(key), Unbounded)).take(LISTED_JOBS_MAX);
                jobs.map(|(sequence, id)| (*sequence, *id)).collect()
            }
        }
    }
}
