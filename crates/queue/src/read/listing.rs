//! Lists that go on where they ended: tubes by name, the jobs of a tube in order, and workers. Each call looks at
//! a bounded number, because clients wait meanwhile.

use std::ops::Bound::{Excluded, Included, Unbounded};
use std::time::Duration;

use beanpole_protocol::{TubeName, TubePattern};

use super::commands::TubeStats;
use crate::ids::{JobId, LogicalTime, SessionId, TubeId};
use crate::ops::peer::Peer;
use crate::state::{BlockedBy, Job, JobState, Order, Place, Queue, Session, Shelf, Tube};

/// The most jobs that one call returns. They may have to be read from the disk.
pub(super) const LISTED_JOBS_MAX: usize = 256;

/// The most jobs and tubes that are told of a worker.
const WORKER_LIST_MAX: usize = 10;

/// A session that reserves jobs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Worker {
    /// Its connection; `None` while a leased session has none.
    pub connection: Option<SessionId>,
    /// Who it is, if it has said so.
    pub peer: Option<Peer>,
    /// Whether it waits for a job.
    pub is_waiting: bool,
    /// Some of the tubes that it watches.
    pub tubes: Vec<TubeName>,
    /// Some of the jobs that it holds, those whose TTR runs out first, with their tubes and deadlines.
    pub held: Vec<(JobId, TubeName, LogicalTime)>,
    /// How many jobs it holds.
    pub held_count: u64,
}

impl Queue {
    /// The tubes that may match the pattern, in order of their names, behind one of them.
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

    /// The statistics of a tube that is there.
    pub fn stats_of_tube(&self, id: TubeId, now: LogicalTime) -> TubeStats {
        self.stats_of(id, self.tube(id), now)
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

    /// The next jobs of an order behind a place, hot or cold. There are no more if fewer than
    /// [`LISTED_JOBS_MAX`] come.
    pub(super) fn jobs_behind(&self, shelf: Shelf, behind: Place) -> Vec<(Place, Job)> {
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

    /// The workers among the sessions behind one of them, in order, each with the time for which it has held a
    /// job; `None` for sessions that are no workers.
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

    /// What a worker does; `None` if the session has ended.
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
