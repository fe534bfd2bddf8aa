//! The wait and run times of jobs, and their deletions, from the moment they happen until the observer is told.

use std::collections::BTreeMap;
use std::sync::Arc;

use beanpole_protocol::TubeName;

use super::{Deleter, Deletion, Job, JobTime, Table, Tube};
use crate::ids::{JobId, LogicalTime, SessionId, TubeId};
use crate::ops::peer::Peer;

/// The times of one op or timer. Tubes are noted by id, because copying a name would allocate for each job.
#[derive(Debug, Default)]
pub(crate) struct PendingTimes {
    /// Each with the job's tube and that tube's pool.
    times: Vec<(JobTime, TubeId, Option<TubeId>)>,
    deleted: Vec<(JobId, Job, Deleter)>,
    /// The tubes that were dropped meanwhile, as a tube is when its last job is deleted.
    dropped: BTreeMap<TubeId, TubeName>,
}

impl PendingTimes {
    pub(crate) fn push(&mut self, time: JobTime, tube: TubeId, pool: Option<TubeId>) {
        self.times.push((time, tube, pool));
    }

    pub(crate) fn push_deleted(&mut self, id: JobId, job: Job, by: Deleter) {
        self.deleted.push((id, job, by));
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.times.is_empty() && self.deleted.is_empty()
    }

    /// Must be called for each tube that is dropped.
    pub(crate) fn keep_name(&mut self, tube: TubeId, name: TubeName) {
        if !self.is_empty() {
            self.dropped.insert(tube, name);
        }
    }

    /// Each time, with the names of its tube and pool.
    pub(crate) fn times<'a>(
        &'a self,
        tubes: &'a Table<TubeId, Tube>,
    ) -> impl Iterator<Item = (JobTime, &'a TubeName, Option<&'a TubeName>)> {
        self.times.iter().map(|(time, tube, pool)| {
            (*time, self.name(tubes, *tube), pool.map(|it| self.name(tubes, it)))
        })
    }

    pub(crate) fn deletions<'a>(
        &'a self,
        tubes: &'a Table<TubeId, Tube>,
        peers: &'a Table<SessionId, Arc<Peer>>,
        now: LogicalTime,
    ) -> impl Iterator<Item = Deletion<'a>> {
        self.deleted.iter().map(move |it| {
            Deletion::new(it, self.name(tubes, it.1.tube), now, |id| peers.get(id).map(Arc::as_ref))
        })
    }

    pub(crate) fn clear(&mut self) {
        self.times.clear();
        self.deleted.clear();
        self.dropped.clear();
    }

    fn name<'a>(&'a self, tubes: &'a Table<TubeId, Tube>, id: TubeId) -> &'a TubeName {
        tubes.get(&id).map_or_else(|| &self.dropped[&id], |it| &it.persisted.name)
    }
}
