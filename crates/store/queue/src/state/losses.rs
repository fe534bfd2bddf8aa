//! Counts how often jobs have lost their workers, so that one which keeps doing that can be reported.
//!
//! Checkpoints do not have the counts, so no outcome may depend on them.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::ids::{JobId, LogicalTime, TubeId};

/// A streak is remembered at least until so many other jobs have lost their workers.
const STREAKS_MAX: usize = 1024;

/// A streak ends if the job's TTR and this time pass without a loss. Supervisors wait up to five minutes before a restart.
const PAUSE_MAX: Duration = Duration::from_mins(10);

/// The reservations of one job that have ended with a disconnect or a timeout, without a long pause between.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct LossStreak {
    pub(crate) tube: TubeId,
    pub(crate) count: u32,
    pub(crate) first: LogicalTime,
    pub(crate) last: LogicalTime,
    /// It ends at this time, unless there is another loss.
    pub(crate) ends: LogicalTime,
}

/// A job is in at most one of the two maps. When `newer` is full, it replaces `older`.
#[derive(Debug, Default)]
pub(crate) struct Losses {
    newer: BTreeMap<JobId, LossStreak>,
    older: BTreeMap<JobId, LossStreak>,
}

impl Losses {
    pub(crate) fn add(&mut self, job: JobId, tube: TubeId, ttr: Duration, now: LogicalTime) {
        let known = self.newer.remove(&job).or_else(|| self.older.remove(&job));
        let ongoing = known.filter(|it| it.tube == tube && now < it.ends);
        let (count, first) = ongoing.map_or((1, now), |it| (it.count.saturating_add(1), it.first));
        if self.newer.len() == STREAKS_MAX {
            self.older = std::mem::take(&mut self.newer);
        }
        let ends = now.after(ttr + PAUSE_MAX);
        self.newer.insert(job, LossStreak { tube, count, first, last: now, ends });
    }

    pub(crate) fn ongoing(&self, now: LogicalTime) -> impl Iterator<Item = (JobId, &LossStreak)> {
        let all = self.older.iter().chain(&self.newer);
        all.filter(move |(_, it)| now < it.ends).map(|(job, it)| (*job, it))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(minutes: u64) -> LogicalTime {
        LogicalTime(0).after(Duration::from_mins(minutes))
    }

    #[test]
    fn deployments_that_interrupt_the_same_job_now_and_then_do_not_add_up() {
        let mut losses = Losses::default();
        let counts = [0, 10, 20, 31, 32].map(|minutes| {
            losses.add(JobId(1), TubeId::DEFAULT, Duration::from_mins(1), at(minutes));
            losses.ongoing(at(minutes)).map(|(_, it)| it.count).sum::<u32>()
        });
        assert_eq!(counts, [1, 2, 3, 1, 2]);
        assert_eq!(losses.ongoing(at(43)).count(), 0);
    }

    #[test]
    fn a_streak_that_goes_on_outlasts_any_number_of_other_losses() {
        let mut losses = Losses::default();
        for other in 1..=10_000 {
            for job in std::iter::once(other).chain((other % 1000 == 0).then_some(0)) {
                losses.add(JobId(job), TubeId::DEFAULT, Duration::ZERO, at(0));
            }
        }
        assert!(losses.ongoing(at(0)).count() <= 2 * STREAKS_MAX);
        assert!(losses.ongoing(at(0)).any(|(job, it)| (job, it.count) == (JobId(0), 10)));
    }
}
