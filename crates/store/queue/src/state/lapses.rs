//! Reservations that have timed out, so that the run time is known if the worker still deletes its job.
//!
//! Checkpoints do not have them, so no outcome may depend on them.

use std::collections::{BTreeMap, VecDeque};

use crate::ids::{JobId, LogicalTime, SessionId};

/// The most that are remembered, in less than 1 MiB. The oldest is forgotten first.
const LAPSES_MAX: usize = 4096;

/// A reservation that has timed out.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Lapse {
    pub(crate) reserved_at: LogicalTime,
    /// The job's delay before that, seconds. A backoff overwrites the one in the job.
    pub(crate) delay: u32,
}

#[derive(Debug, Default)]
pub(crate) struct Lapses {
    by_job: BTreeMap<(JobId, SessionId), Lapse>,
    /// Oldest first, including those that were taken.
    order: VecDeque<((JobId, SessionId), Lapse)>,
}

impl Lapses {
    pub(crate) fn add(&mut self, job: JobId, worker: SessionId, lapse: Lapse) {
        if self.order.len() == LAPSES_MAX
            && let Some((key, oldest)) = self.order.pop_front()
            && self.by_job.get(&key) == Some(&oldest)
        {
            self.by_job.remove(&key);
        }
        self.by_job.insert((job, worker), lapse);
        self.order.push_back(((job, worker), lapse));
    }

    pub(crate) fn take(&mut self, job: JobId, worker: SessionId) -> Option<Lapse> {
        self.by_job.remove(&(job, worker))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_newest_are_remembered() {
        let (mut lapses, worker) = (Lapses::default(), SessionId::leased(1));
        let jobs = [1, 0].into_iter().chain(1..=LAPSES_MAX as u64);
        for (job, time) in jobs.zip(0..) {
            lapses.add(JobId(job), worker, Lapse { reserved_at: LogicalTime(time), delay: 0 });
        }
        assert_eq!((lapses.by_job.len(), lapses.order.len()), (LAPSES_MAX, LAPSES_MAX));
        let times = [0, 1].map(|job| lapses.take(JobId(job), worker).map(|it| it.reserved_at.0));
        assert_eq!(times, [None, Some(2)]);
    }
}
