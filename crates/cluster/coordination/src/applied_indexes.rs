//! What this member had applied a second ago, to tell whether others are in step.

use std::collections::VecDeque;
use std::time::Duration;

use parking_lot::Mutex;

use super::lease::ticks;

/// A member in step lacks no more than what came within this time. It must be longer than a sync of
/// a slow disk: else a member with such a disk would never be in step under load.
const LAG_MAX: Duration = Duration::from_secs(1);

/// The last entry that was applied at each tick of the last second, oldest first.
#[derive(Debug, Default)]
pub struct AppliedIndexes(Mutex<VecDeque<u64>>);

impl AppliedIndexes {
    /// Adds the entry `applied`, the last one applied at this tick.
    pub fn push(&self, applied: u64) {
        let mut indexes = self.0.lock();
        indexes.push_back(applied);
        if indexes.len() as u64 > ticks(LAG_MAX) {
            indexes.pop_front();
        }
    }

    /// The last entry applied a second ago; `None` if this process has not run for so long.
    pub fn a_second_ago(&self) -> Option<u64> {
        let indexes = self.0.lock();
        let is_full = indexes.len() as u64 == ticks(LAG_MAX);
        indexes.front().copied().filter(|_| is_full)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_was_applied_a_second_ago_is_known_after_a_second() {
        let applied_indexes = AppliedIndexes::default();
        let length = ticks(LAG_MAX);
        (1..length).for_each(|applied| applied_indexes.push(applied));
        assert_eq!(applied_indexes.a_second_ago(), None, "the process has just begun");
        applied_indexes.push(length);
        assert_eq!(applied_indexes.a_second_ago(), Some(1));
        applied_indexes.push(length + 1);
        assert_eq!(applied_indexes.a_second_ago(), Some(2));
    }
}
