//! Measures how long one kind of work has kept its thread from other work.

use std::time::Duration;

/// A leaky bucket: the time of the work fills it, and the time in between drains it.
#[derive(Debug, Default)]
pub struct BusyTime {
    used: Duration,
    last_ended: Duration,
}

impl BusyTime {
    /// Adds work that began and ended at these times since boot.
    pub fn charge(&mut self, began: Duration, ended: Duration) {
        let gap = began.saturating_sub(std::mem::replace(&mut self.last_ended, ended));
        self.used = self.used.saturating_sub(gap) + ended.saturating_sub(began);
    }

    /// How much longer the work has run than it has paused, as of its last end.
    pub fn used(&self) -> Duration {
        self.used
    }
}
