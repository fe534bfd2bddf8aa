//! What a member remembers about problems, so that metrics and live views need to ask nobody.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use beanpole_protocol::admin::Findings;

/// A mean of fewer fsyncs says nothing about the disk.
const SYNCS_MIN: u64 = 100;

/// If fewer of them were slow, a high mean comes from a stall that is over.
const SLOW_PERCENT_MIN: u64 = 5;

/// A disk that has just become slow shows sooner: nearly all fsyncs of the last rounds are slow, and there are enough of them.
const SUDDEN_ROUNDS: usize = 3;
const SUDDEN_SYNCS_MIN: u64 = 8;
const SUDDEN_PERCENT_MIN: u64 = 80;

#[derive(Default)]
pub(crate) struct KnownFindings {
    /// The last answer of each other member that still answers.
    pub(super) others: BTreeMap<u64, Findings>,
    /// The result of the last test of this member's links. Only `unreachable` and `unresolved` are set.
    pub(super) links: Findings,
    pub(super) syncs: RecentSyncs,
}

/// The number and the total duration of fsyncs since the start.
#[derive(Clone, Copy, Default)]
pub(super) struct SyncTotals {
    pub(super) count: u64,
    /// How many of them were slow.
    pub(super) slow: u64,
    pub(super) time: Duration,
}

/// The starts of the last two periods. A mean since the start would notice neither a new fault nor its end.
#[derive(Default)]
pub(super) struct RecentSyncs {
    previous: SyncTotals,
    current: SyncTotals,
    /// The total of slow fsyncs at the last call of `advance`.
    slow: u64,
    /// The totals at the last rounds, oldest first.
    rounds: VecDeque<SyncTotals>,
}

impl RecentSyncs {
    pub(super) fn note_round(&mut self, now: SyncTotals) {
        if self.rounds.len() == SUDDEN_ROUNDS {
            self.rounds.pop_front();
        }
        self.rounds.push_back(now);
    }

    /// Begins a new period, if the current one has enough fsyncs. If none was slow since the last call, both periods are
    /// forgotten, because a quiet cluster would never replace them.
    pub(super) fn advance(&mut self, now: SyncTotals) {
        if std::mem::replace(&mut self.slow, now.slow) == now.slow {
            (self.previous, self.current) = (now, now);
        } else if now.count >= self.current.count + SYNCS_MIN {
            self.previous = std::mem::replace(&mut self.current, now);
        }
    }

    pub(super) fn mean_if_often_slow(&self, now: SyncTotals) -> Option<Duration> {
        let mean_since = |then: &SyncTotals, count_min: u64, percent_min: u64| {
            let (count, slow) =
                (now.count.saturating_sub(then.count), now.slow.saturating_sub(then.slow));
            (count >= count_min && slow * 100 >= count * percent_min)
                .then(|| now.time.saturating_sub(then.time).div_f64(count as f64))
        };
        let sudden =
            self.rounds.front().and_then(|it| mean_since(it, SUDDEN_SYNCS_MIN, SUDDEN_PERCENT_MIN));
        sudden.or_else(|| mean_since(&self.previous, SYNCS_MIN, SLOW_PERCENT_MIN))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The mean after each period, which has fsyncs of 1 ms, and slow ones of so many milliseconds.
    fn means<const N: usize>(periods: [(u64, u64, u64); N]) -> [Option<u128>; N] {
        let (mut syncs, mut now) = (RecentSyncs::default(), SyncTotals::default());
        periods.map(|(fast, slow, millis)| {
            now.count += fast + slow;
            now.slow += slow;
            now.time += Duration::from_millis(fast + slow * millis);
            syncs.advance(now);
            syncs.mean_if_often_slow(now).map(|mean| mean.as_millis())
        })
    }

    #[test]
    fn the_mean_follows_a_disk_that_becomes_slow_and_recovers() {
        let periods = [(0, 99, 500), (1_000_000, 0, 0), (0, 100, 500), (100, 0, 0)];
        assert_eq!(means(periods), [None, None, Some(500), None]);
    }

    #[test]
    fn a_disk_that_has_just_become_slow_shows_after_a_few_fsyncs() {
        let mut syncs = RecentSyncs::default();
        let after =
            |slow| SyncTotals { count: 1_000_000 + slow, slow, time: Duration::from_secs(slow) };
        syncs.note_round(after(0));
        assert_eq!(
            [7, 8].map(|slow| syncs.mean_if_often_slow(after(slow))),
            [None, Some(Duration::from_secs(1))]
        );
    }

    #[test]
    fn a_past_stall_does_not_make_the_disk_of_a_quiet_cluster_slow() {
        assert_eq!(means([(3000, 0, 0), (146, 1, 20_000), (10, 0, 0)]), [None; 3]);
        assert_eq!(means([(0, 100, 500), (0, 5, 500), (5, 0, 0)]), [Some(500), Some(500), None]);
    }
}
