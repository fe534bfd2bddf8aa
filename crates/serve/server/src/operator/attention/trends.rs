//! Judges counters over several surveys. It is pure.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use beanpole_metrics::REFUSALS_LASTING;

/// Refusals are reported for this long, unless a put is accepted. It spans the pauses of an hourly producer.
const REFUSAL_AGE_MAX: Duration = Duration::from_mins(65);

/// Workers may all be away for this long, as in a deployment with a migration.
const STALL_MIN: Duration = Duration::from_mins(10);

/// The puts that a member has refused since the cluster last accepted one. They may be too rare to form a streak.
#[derive(Default)]
pub(super) struct RefusedPuts {
    accepted: u64,
    totals: BTreeMap<&'static str, u64>,
    /// When the first and the last of those refusals were seen.
    seen: Option<(Duration, Duration)>,
    reasons: BTreeSet<&'static str>,
}

impl RefusedPuts {
    /// Takes the totals of accepted puts, and of refused ones by reason. Returns the reasons if the refusals have lasted.
    pub(super) fn survey(
        &mut self,
        accepted: u64,
        refused: impl Iterator<Item = (&'static str, u64)>,
        now: Duration,
    ) -> Vec<&'static str> {
        for (reason, total) in refused {
            if self.totals.insert(reason, total).unwrap_or(0) < total {
                self.seen = Some((self.seen.map_or(now, |(first, _)| first), now));
                self.reasons.insert(reason);
            }
        }
        if std::mem::replace(&mut self.accepted, accepted) != accepted {
            (self.seen, self.reasons) = (None, BTreeSet::new());
        }
        let has_lasted = self.seen.is_some_and(|(first, last)| {
            last >= first + REFUSALS_LASTING && now < last + REFUSAL_AGE_MAX
        });
        self.reasons.iter().copied().filter(|_| has_lasted).collect()
    }
}

/// A time in which jobs wait, and none runs.
#[derive(Default)]
pub(super) struct Stall {
    deletes: u64,
    since: Option<Duration>,
}

impl Stall {
    /// Returns whether it has lasted. The total of `deletes` shows the jobs that have run between two surveys.
    pub(super) fn survey(&mut self, is_idle: bool, deletes: u64, now: Duration) -> bool {
        let has_progress = std::mem::replace(&mut self.deletes, deletes) != deletes;
        self.since = (is_idle && !has_progress).then(|| self.since.unwrap_or(now));
        self.since.is_some_and(|since| now >= since + STALL_MIN)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rare_puts_that_are_all_refused_last_until_one_is_accepted() {
        // Every 30 minutes, a put is (r)efused, one is (a)ccepted, or (b)oth happen.
        for (events, expected) in
            [("r...", "...."), ("r.r...r", "..PPP.P"), ("rrar", ".P.."), ("bbbr", "....")]
        {
            let (mut puts, mut accepted, mut refused) = (RefusedPuts::default(), 0, 0);
            let step = |(event, round): (char, u64)| {
                accepted += u64::from("ab".contains(event));
                refused += u64::from("rb".contains(event));
                let totals = [("max_jobs", refused)].into_iter();
                let reasons = puts.survey(accepted, totals, Duration::from_mins(30 * round));
                if reasons.is_empty() { '.' } else { 'P' }
            };
            assert_eq!(String::from_iter(events.chars().zip(0..).map(step)), expected, "{events}");
        }
    }

    #[test]
    fn a_stall_lasts_only_while_no_job_runs() {
        // Every 5 minutes, jobs (w)ait, one is (r)unning, or they wait after one was (d)eleted.
        for (events, expected) in [("wwwwr", "..PP."), ("wwrww", "....."), ("wwdwww", ".....P")] {
            let (mut stall, mut deletes) = (Stall::default(), 0);
            let step = |(event, round): (char, u64)| {
                deletes += u64::from(event == 'd');
                let has_lasted =
                    stall.survey(event != 'r', deletes, Duration::from_mins(5 * round));
                if has_lasted { 'P' } else { '.' }
            };
            assert_eq!(String::from_iter(events.chars().zip(0..).map(step)), expected, "{events}");
        }
    }
}
