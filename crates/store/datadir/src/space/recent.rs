//! Measures how much a counter has grown lately.

use std::time::Duration;

/// The growth is that of the last one to two such periods.
const PERIOD: Duration = Duration::from_secs(10);

/// The boot time at which the period began, the counter then, and its growth in the period before.
#[derive(Default)]
pub(crate) struct Recent(Option<(Duration, u64, u64)>);

impl Recent {
    /// To be called several times in a period.
    pub(crate) fn count(&mut self, total: u64, now: Duration) {
        let (at, counted, before) = self.0.get_or_insert((now, total, u64::MAX));
        if now >= *at + PERIOD {
            (*at, *counted, *before) = (now, total, total.saturating_sub(*counted));
        }
    }

    /// It is unlimited until a whole period has passed.
    pub(crate) fn growth(&self, total: u64) -> u64 {
        let Some((_, counted, before)) = self.0 else { return u64::MAX };
        before.saturating_add(total.saturating_sub(counted))
    }
}
