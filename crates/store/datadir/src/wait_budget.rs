//! Bounds how long entries wait to be applied while jobs take up too much memory.
//!
//! Waiting helps only while jobs are being written to run files. If no file is finished for a
//! while, the disk is full or broken, and the log has to be applied all the same, also at a start.
//! It may also be that something else takes up the memory. So the sum of all waits is bounded,
//! until there is free memory again.

use std::time::Duration;

use crate::cold::RunWrites;
use crate::state::SharedState;

/// How long an entry waits before it checks again.
const PAUSE: Duration = Duration::from_millis(5);

/// The longest sum of waits while no run file is finished. One may take as long on a slow disk.
const STALLED_MAX: Duration = Duration::from_secs(2);

/// The longest sum of waits while there is never free memory.
const WAITED_MAX: Duration = Duration::from_secs(10);

/// The sum of waits since there was free memory.
#[derive(Clone, Copy, Debug, Default)]
pub struct WaitBudget {
    waited: Duration,
    /// The sum of waits since a run file was finished.
    stalled: Duration,
    /// [`RunWrites::written`] at the last check.
    written: u64,
}

impl WaitBudget {
    /// Moves jobs to run files if they take up too much memory. Returns how long to wait before the
    /// next check; `None` if there is free memory, or waiting does not help.
    pub fn pause(&mut self, state: &SharedState) -> Option<Duration> {
        let writes = state.evict();
        if state.memory().is_overfull() {
            return self.next(writes?);
        }
        *self = Self { written: self.written, ..Self::default() };
        None
    }

    fn next(&mut self, writes: RunWrites) -> Option<Duration> {
        if self.written != writes.written {
            self.written = writes.written;
            self.stalled = Duration::ZERO;
        }
        if writes.waiting == 0 || self.stalled >= STALLED_MAX || self.waited >= WAITED_MAX {
            return None;
        }
        self.waited += PAUSE;
        self.stalled += PAUSE;
        Some(PAUSE)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The sum of waits of `entries`, with these writes of run files at each check.
    fn waited(
        budget: &mut WaitBudget,
        entries: u32,
        mut writes: impl FnMut(u32) -> RunWrites,
    ) -> Duration {
        let (mut waited, mut looks) = (Duration::ZERO, 0);
        for _ in 0..entries {
            while let Some(pause) = budget.next(writes(looks)) {
                waited += pause;
                looks += 1;
            }
        }
        waited
    }

    #[test]
    fn nobody_waits_when_nothing_is_written() {
        let idle = |_| RunWrites { waiting: 0, written: 9 };
        assert_eq!(waited(&mut WaitBudget::default(), 100, idle), Duration::ZERO);
    }

    #[test]
    fn entries_wait_a_while_in_all_when_no_run_is_finished() {
        let mut budget = WaitBudget::default();
        let stuck = |_| RunWrites { waiting: 3, written: 0 };
        assert_eq!(waited(&mut budget, 1000, stuck), STALLED_MAX);
        // After one more run file, waiting may help again.
        let stuck_again = |_| RunWrites { waiting: 3, written: 1 };
        assert_eq!(waited(&mut budget, 1000, stuck_again), STALLED_MAX);
    }

    #[test]
    fn entries_wait_a_while_in_all_when_there_is_never_room_and_again_when_there_was() {
        let mut budget = WaitBudget::default();
        let busy = |looks| RunWrites { waiting: 3, written: u64::from(looks) };
        assert_eq!(waited(&mut budget, 1000, busy), WAITED_MAX);
        assert_eq!(waited(&mut budget, 1000, busy), Duration::ZERO);
        budget = WaitBudget { written: budget.written, ..WaitBudget::default() };
        assert_eq!(waited(&mut budget, 1000, busy), WAITED_MAX);
    }
}
