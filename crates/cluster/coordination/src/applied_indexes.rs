//! What this member had applied a second ago, to tell whether others are in step.

use std::collections::VecDeque;
use std::time::Duration;

use parking_lot::Mutex;

use super::lease::ticks;

/// A member in step lacks no more than what came within this time. It must be longer than a sync of
/// a slow disk: else a member with such a disk would never be in step under load.
const LAG_MAX: Duration = Duration::from_secs(1);

/// The last entry that was applied at each beat of the last second and at the one before, oldest first.
#[derive(Debug, Default)]
pub struct AppliedIndexes(Mutex<VecDeque<Applied>>);

#[derive(Debug)]
struct Applied {
    tick: u64,
    index: u64,
}

impl AppliedIndexes {
    /// Adds the last entry that is applied at `tick`, which is later than the previous one.
    pub fn push(&self, tick: u64, index: u64) {
        let mut indexes = self.0.lock();
        indexes.push_back(Applied { tick, index });
        while indexes.get(1).is_some_and(|second| second.tick + ticks(LAG_MAX) <= tick) {
            indexes.pop_front();
        }
    }

    /// The last entry applied a second ago; `None` if this process has not run for so long.
    pub fn a_second_ago(&self) -> Option<u64> {
        let indexes = self.0.lock();
        let (oldest, newest) = (indexes.front()?, indexes.back()?);
        (oldest.tick + ticks(LAG_MAX) <= newest.tick).then_some(oldest.index)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_was_applied_a_second_ago_is_known_after_a_second() {
        let applied_indexes = AppliedIndexes::default();
        (0..10).for_each(|beat| applied_indexes.push(5 * beat, 100 + beat));
        assert_eq!(applied_indexes.a_second_ago(), None, "the process has just begun");
        applied_indexes.push(51, 110);
        assert_eq!(applied_indexes.a_second_ago(), Some(100));
        applied_indexes.push(55, 111);
        assert_eq!(applied_indexes.a_second_ago(), Some(101));
    }
}
