//! The wait and run times of jobs, from the moment they are measured until the observer is told.

use std::collections::BTreeMap;

use beanpole_protocol::TubeName;

use super::{JobTime, Table, Tube};
use crate::ids::TubeId;

/// The times of one op or timer. Tubes are noted by id, because copying a name would allocate for each job.
#[derive(Debug, Default)]
pub(crate) struct PendingTimes {
    /// Each with the job's tube and that tube's pool.
    times: Vec<(JobTime, TubeId, Option<TubeId>)>,
    /// The tubes that were dropped meanwhile, as a tube is when its last job is deleted.
    dropped: BTreeMap<TubeId, TubeName>,
}

impl PendingTimes {
    pub(crate) fn push(&mut self, time: JobTime, tube: TubeId, pool: Option<TubeId>) {
        self.times.push((time, tube, pool));
    }

    /// Must be called for each tube that is dropped.
    pub(crate) fn keep_name(&mut self, tube: TubeId, name: TubeName) {
        if !self.times.is_empty() {
            self.dropped.insert(tube, name);
        }
    }

    /// Passes each time to `tell`, with the names of its tube and pool.
    pub(crate) fn drain(
        &mut self,
        tubes: &Table<TubeId, Tube>,
        mut tell: impl FnMut(JobTime, &TubeName, Option<&TubeName>),
    ) {
        if self.times.is_empty() {
            return;
        }
        let name = |id| tubes.get(&id).map_or_else(|| &self.dropped[&id], |it| &it.persisted.name);
        for (time, tube, pool) in self.times.drain(..) {
            tell(time, name(tube), pool.map(name));
        }
        self.dropped.clear();
    }
}
