//! What a member remembers about problems, so that metrics and live views need to ask nobody.

use std::collections::BTreeMap;
use std::time::Duration;

use beanpole_protocol::admin::Findings;

/// A mean of fewer fsyncs says nothing about the disk.
const SYNCS_MIN: u64 = 100;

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
    pub(super) time: Duration,
}

/// The starts of the last two periods. A mean since the start would notice neither a new fault nor its end.
#[derive(Default)]
pub(super) struct RecentSyncs {
    previous: SyncTotals,
    current: SyncTotals,
}

impl RecentSyncs {
    /// Begins a new period, if the current one has enough fsyncs.
    pub(super) fn advance(&mut self, now: SyncTotals) {
        if now.count >= self.current.count + SYNCS_MIN {
            self.previous = std::mem::replace(&mut self.current, now);
        }
    }

    pub(super) fn mean(&self, now: SyncTotals) -> Option<Duration> {
        let count = now.count.saturating_sub(self.previous.count);
        (count >= SYNCS_MIN)
            .then(|| now.time.saturating_sub(self.previous.time).div_f64(count as f64))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_mean_follows_a_disk_that_becomes_slow_and_recovers() {
        let (mut syncs, mut now) = (RecentSyncs::default(), SyncTotals::default());
        let means = [(99, 1), (1_000_000, 1), (100, 500), (100, 1)].map(|(count, millis)| {
            now.count += count;
            now.time += Duration::from_millis(count * millis);
            syncs.advance(now);
            syncs.mean(now).map(|mean| mean.as_millis())
        });
        assert_eq!(means, [None, Some(1), Some(500), Some(1)]);
    }
}
