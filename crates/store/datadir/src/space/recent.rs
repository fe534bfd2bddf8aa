//! Measures how much a counter has grown lately.

use std::time::Duration;

/// The growth is that of the last one to two such periods.
const PERIOD: Duration = Duration::from_secs(10);

/// The growth has fallen if that of the last period is less than this part of its peak.
const FALLEN_PART: u64 = 3;

#[derive(Default)]
pub(crate) struct Recent {
    /// The boot time at which the period began, the counter then, and its growth in the period before.
    period: Option<(Duration, u64, u64)>,
    /// The greatest growth in one period.
    peak: u64,
}

impl Recent {
    /// To be called several times in a period.
    pub(crate) fn count(&mut self, total: u64, now: Duration) {
        let (at, counted, before) = self.period.get_or_insert((now, total, u64::MAX));
        if now >= *at + PERIOD {
            (*at, *counted, *before) = (now, total, total.saturating_sub(*counted));
            self.peak = self.peak.max(*before);
        }
    }

    /// It is unlimited until a whole period has passed.
    pub(crate) fn growth(&self, total: u64) -> u64 {
        let Some((_, counted, before)) = self.period else { return u64::MAX };
        before.saturating_add(total.saturating_sub(counted))
    }

    /// Whether it grows much more slowly than it has since [`Self::forget_peak`].
    pub(crate) fn has_fallen(&self) -> bool {
        self.period.is_some_and(|(_, _, before)| before < self.peak / FALLEN_PART)
    }

    pub(crate) fn forget_peak(&mut self) {
        self.peak = 0;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_end_of_a_burst_counts_as_a_fall() {
        let (mut recent, mut total) = (Recent::default(), 0);
        let growths =
            [(0, false), (90, false), (100, false), (80, false), (900, false), (100, true)];
        for (period, (growth, has_fallen)) in (0..).zip(growths) {
            total += growth;
            recent.count(total, period * PERIOD);
            assert_eq!(recent.has_fallen(), has_fallen, "period {period}");
        }
        recent.forget_peak();
        assert!(!recent.has_fallen());
    }
}
