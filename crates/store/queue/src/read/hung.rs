//! Finds a job that hangs, and keeps others from running.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::ids::{JobId, LogicalTime, TubeId};
use crate::state::{Job, Order, Queue};

/// A job counts as hung this long after its TTR has ended.
const OVERDUE_MAX: Duration = Duration::from_secs(90);

/// Within its TTR, it counts as hung this long after it was reserved or touched.
const UNTOUCHED_MAX: Duration = Duration::from_mins(10);

impl Queue {
    /// One of the hung jobs that use up the `max_reserved` of a tube or pool in which jobs wait. It visits all sessions.
    pub fn blocking_job(&self, now: LogicalTime) -> Option<JobId> {
        if !self.has_rule(|rules| rules.max_reserved().is_some()) {
            return None;
        }
        let mut hung_counts = BTreeMap::<TubeId, u64>::new();
        let mut reserved = self.sessions.iter().flat_map(|(_, session)| &session.reserved);
        let blocking = reserved.find(|(deadline, id)| {
            let job = self.job(*id);
            let pool = self.tube(job.tube).pool().filter(|own| *own != job.tube);
            is_hung(job, *deadline, now)
                && std::iter::once(job.tube).chain(pool).any(|limited| {
                    let count = hung_counts.entry(limited).or_default();
                    *count += 1;
                    self.is_blocked_by(limited, *count)
                })
        });
        blocking.map(|(_, id)| *id)
    }

    fn is_blocked_by(&self, id: TubeId, hung_jobs: u64) -> bool {
        let tube = self.tube(id);
        let ready = self.shaped.pools.get(&id).map_or(tube.count(Order::Ready), |it| it.jobs.ready);
        ready > 0 && !tube.is_paused() && tube.max_reserved().is_some_and(|max| hung_jobs >= max)
    }
}

fn is_hung(job: &Job, deadline: LogicalTime, now: LogicalTime) -> bool {
    now.since(deadline) >= OVERDUE_MAX
        || job.touched().is_some_and(|touched| now.since(touched) >= UNTOUCHED_MAX)
}
