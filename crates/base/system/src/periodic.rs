//! Timers for periodic work, which fire together.
//!
//! On a virtual machine, waking a thread costs more than most periodic tasks. So all periods count from one moment, and
//! a task whose period is a multiple of another's needs no wakeup of its own.

use std::sync::LazyLock;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::{Sleep, sleep, timeout};

use crate::clock::since_boot;
use crate::simulated::world;

/// Each process has its own, so that members on one host do not start their elections at the same moment.
static ORIGIN: LazyLock<Duration> = LazyLock::new(since_boot);

/// Sleeps until the next multiple of `period`.
pub fn next(period: Duration) -> Sleep {
    // Simulated processes would share the origin with those of earlier runs.
    let origin = if world().is_some() { Duration::ZERO } else { *ORIGIN };
    sleep(time_to_next(since_boot().saturating_sub(origin), period))
}

/// Lets frequent housekeeping run when its thread is awake anyway.
#[derive(Debug, Default)]
pub struct Rounds {
    begun: Notify,
    /// The time from the last round to the next, as announced.
    pause: Mutex<Duration>,
}

impl Rounds {
    /// A task goes on without a round if that is late by this much, because it may be what the round waits for.
    const LATE_MAX: Duration = Duration::from_millis(120);

    /// Wakes all tasks that wait. The next round will begin soon after `pause`.
    pub fn begin(&self, pause: Duration) {
        *self.pause.lock() = pause;
        self.begun.notify_waiters();
    }

    /// Waits for the next round. Cancel-safe.
    pub async fn next(&self) {
        let limit = *self.pause.lock() + Self::LATE_MAX;
        drop(timeout(limit, self.begun.notified()).await);
    }
}

fn time_to_next(elapsed: Duration, period: Duration) -> Duration {
    period.saturating_sub(Duration::from_nanos((elapsed.as_nanos() % period.as_nanos()) as u64))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sleep_ends_at_the_next_multiple_of_its_period() {
        let ms = Duration::from_millis;
        for (elapsed, period, left) in [(0, 20, 20), (1, 20, 19), (1085, 20, 15), (1085, 100, 15)] {
            assert_eq!(time_to_next(ms(elapsed), ms(period)), ms(left));
        }
    }
}
