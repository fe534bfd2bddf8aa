//! What this member had applied a moment ago, to tell whether others are in step.

use std::collections::VecDeque;
use std::time::Duration;

use parking_lot::Mutex;

use super::lease::ticks;
use super::timing::Pace;

/// On a fast cluster, a member in step lacks no more than what came within this time.
const LAG_MAX: Duration = Duration::from_secs(1);

/// The last entry that was applied at each beat within the allowed lag and at the one before, oldest first.
#[derive(Debug, Default)]
pub struct AppliedIndexes(Mutex<History>);

#[derive(Debug, Default)]
struct History {
    beats: VecDeque<Applied>,
    /// The beats have once covered the allowed lag.
    is_complete: bool,
}

#[derive(Debug)]
struct Applied {
    tick: u64,
    index: u64,
}

impl AppliedIndexes {
    /// Adds the last entry that is applied at `tick`, which is later than the previous one.
    pub fn push(&self, tick: u64, index: u64, pace: Pace) {
        let History { beats, is_complete } = &mut *self.0.lock();
        let is_old = |beat: &Applied| beat.tick + ticks(pace.allow(LAG_MAX)) <= tick;
        beats.push_back(Applied { tick, index });
        while beats.get(1).is_some_and(is_old) {
            beats.pop_front();
        }
        *is_complete |= is_old(&beats[0]);
    }

    /// The last entry that a member in step must have; `None` if this process has not run for long enough.
    pub fn due(&self) -> Option<u64> {
        let history = self.0.lock();
        history.beats.front().filter(|_| history.is_complete).map(|beat| beat.index)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_was_applied_a_second_ago_is_known_after_a_second() {
        let applied_indexes = AppliedIndexes::default();
        (0..10).for_each(|beat| applied_indexes.push(5 * beat, 100 + beat, Pace::default()));
        assert_eq!(applied_indexes.due(), None, "the process has just begun");
        applied_indexes.push(51, 110, Pace::default());
        assert_eq!(applied_indexes.due(), Some(100));
        applied_indexes.push(55, 111, Pace::default());
        assert_eq!(applied_indexes.due(), Some(101));
        let slow = Pace { commit: Duration::from_secs(1), ..Pace::default() };
        applied_indexes.push(209, 112, slow);
        assert_eq!(applied_indexes.due(), Some(101), "a slow cluster allows more");
    }
}
