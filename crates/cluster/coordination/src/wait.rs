//! Measures how long one counter waits for another, such as the synced index for the last index of the log.

use std::collections::VecDeque;
use std::time::Duration;

use super::lease::{TICK, ticks};

/// The most outstanding values whose age is known. Later ones count from when there is a place for them.
const MARKS_MAX: usize = 1024;

/// A longer stall counts as this one, so that patience stays bounded.
const PEAK_MAX: Duration = Duration::from_secs(3);

/// A stall is remembered for at least this long, and at most twice as long.
const PEAK_LIFE: Duration = Duration::from_secs(15);

/// What the beats have seen of one wait. It knows only what they saw, so its times are lower bounds.
#[derive(Debug, Default)]
pub(super) struct Wait {
    tick: u64,
    done: u64,
    /// The outstanding values, and the tick at which each was first wanted. Oldest first.
    marks: VecDeque<(u64, u64)>,
    progress_at: u64,
    /// The longest stalls that have ended in this period of [`PEAK_LIFE`], and in the one before.
    peaks: [Duration; 2],
}

impl Wait {
    /// Notes that at `tick` the work is `done` up to one value, and `wanted` up to another.
    pub(super) fn observe(&mut self, tick: u64, done: u64, wanted: u64) {
        match tick / ticks(PEAK_LIFE) - self.tick / ticks(PEAK_LIFE) {
            0 => {}
            1 => self.peaks = [Duration::ZERO, self.peaks[0]],
            _ => self.peaks = Default::default(),
        }
        if done > self.done {
            self.peaks[0] = self.peaks[0].max(self.stalled().min(PEAK_MAX));
            self.progress_at = tick;
        }
        (self.tick, self.done) = (tick, done);
        self.marks.retain(|(value, _)| (done + 1..=wanted).contains(value));
        let newest = self.marks.back().map_or(done, |(value, _)| *value);
        if wanted > newest && self.marks.len() < MARKS_MAX {
            self.marks.push_back((wanted, tick));
        }
    }

    /// Forgets the present wait, which has another cause than the one that is being measured.
    pub(super) fn excuse(&mut self) {
        self.marks.clear();
    }

    /// How long the oldest outstanding value has waited.
    pub(super) fn age(&self) -> Duration {
        self.marks.front().map_or(Duration::ZERO, |(_, since)| self.since(*since))
    }

    /// For how long values have waited without any progress.
    pub(super) fn stalled(&self) -> Duration {
        self.age().min(self.since(self.progress_at))
    }

    /// The longest recent stall that has ended with progress.
    pub(super) fn peak(&self) -> Duration {
        self.peaks[0].max(self.peaks[1])
    }

    fn since(&self, tick: u64) -> Duration {
        TICK * u32::try_from(self.tick - tick).unwrap_or(u32::MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn millis(wait: &Wait) -> [u128; 3] {
        [wait.age(), wait.stalled(), wait.peak()].map(|it| it.as_millis())
    }

    #[test]
    fn slow_progress_has_an_age_but_no_stall() {
        let mut wait = Wait::default();
        (1..=100).for_each(|tick| wait.observe(tick, tick / 2, tick));
        assert_eq!(millis(&wait), [980, 0, 20]);
    }

    #[test]
    fn a_stall_is_remembered_for_a_while_and_up_to_a_limit() {
        let mut wait = Wait::default();
        (1..=501).for_each(|tick| wait.observe(tick, 7, 8));
        assert_eq!(millis(&wait), [10_000, 10_000, 0]);
        wait.observe(502, 8, 8);
        wait.observe(1_499, 8, 8);
        assert_eq!(millis(&wait), [0, 0, 3_000]);
        wait.observe(1_500, 8, 8);
        assert_eq!(millis(&wait), [0, 0, 0]);
    }

    #[test]
    fn a_wait_that_is_excused_or_taken_back_leaves_no_trace() {
        let ends: [fn(&mut Wait); 2] = [Wait::excuse, |wait| wait.observe(51, 7, 7)];
        for end in ends {
            let mut wait = Wait::default();
            (1..=50).for_each(|tick| wait.observe(tick, 7, 8));
            end(&mut wait);
            wait.observe(52, 8, 9);
            assert_eq!(millis(&wait), [0, 0, 0]);
        }
    }
}
