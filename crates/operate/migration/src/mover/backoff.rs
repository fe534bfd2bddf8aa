//! Keeps work that achieves nothing from loading the servers.

use std::time::Duration;

/// Chooses the pauses between the repetitions of such work, in proportion to its cost.
pub(super) struct Backoff {
    factor: u32,
    min: Duration,
    max: Duration,
    last_cost: Duration,
}

impl Backoff {
    pub(super) const fn new(factor: u32, min: Duration, max: Duration) -> Self {
        Self { factor, min, max, last_cost: Duration::ZERO }
    }

    /// The pause after work that took `cost`. Only a cost that recurs counts, because a single slow repetition means that a
    /// server has stalled, and jobs are waiting by now.
    pub(super) fn pause_after(&mut self, cost: Duration) -> Duration {
        let recurring = cost.min(std::mem::replace(&mut self.last_cost, cost));
        (recurring * self.factor).clamp(self.min, self.max)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_recurring_cost_lengthens_the_pause() {
        let mut backoff = Backoff::new(10, Duration::from_millis(100), Duration::from_secs(3));
        let pauses = [6000, 1, 6000, 1, 50, 60, 6000, 6000, 1]
            .map(|cost| backoff.pause_after(Duration::from_millis(cost)).as_millis());
        assert_eq!(pauses, [100, 100, 100, 100, 100, 500, 600, 3000, 100]);
    }
}
