//! Keeps repeated events from filling the log.

use std::sync::atomic::{AtomicU64, Ordering};

use super::clock::{Clock, SystemClock};

/// The minimum time between two lines about the same event.
const INTERVAL_NANOS: u64 = 1_000_000_000;

/// One kind of event that is logged at most once a second.
#[derive(Debug, Default)]
pub struct Throttle {
    /// When the last line was logged, boot time in nanoseconds; 0 for never.
    logged_at: AtomicU64,
    /// The events since that line.
    suppressed: AtomicU64,
}

impl Throttle {
    /// Counts an event. If it is time for a line, returns how many were not logged since the last one.
    pub fn due(&self) -> Option<u64> {
        self.due_at(SystemClock::new(None).boot_nanos())
    }

    fn due_at(&self, now: u64) -> Option<u64> {
        let logged_at = self.logged_at.load(Ordering::Relaxed);
        if logged_at != 0 && now.saturating_sub(logged_at) < INTERVAL_NANOS {
            self.suppressed.fetch_add(1, Ordering::Relaxed);
            return None;
        }
        self.logged_at.store(now.max(1), Ordering::Relaxed);
        Some(self.suppressed.swap(0, Ordering::Relaxed))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_event_is_told_once_a_second_with_the_number_of_those_left_out() {
        let throttle = Throttle::default();
        let start = 5;
        assert_eq!(throttle.due_at(start), Some(0));
        assert_eq!(throttle.due_at(start + 1), None);
        assert_eq!(throttle.due_at(start + INTERVAL_NANOS - 1), None);
        assert_eq!(throttle.due_at(start + INTERVAL_NANOS), Some(2));
        assert_eq!(throttle.due_at(start + INTERVAL_NANOS), None);
    }
}
