//! Detects a trunk whose client is frozen or partitioned. Otherwise its sessions would get further jobs, and keep
//! their overdue ones.
//!
//! Clients send a ping at least every 2 s. The member counts its own ticks instead of measuring elapsed time. A pause
//! of the member itself is thus only one tick, and it reads what has arrived before the next.

use std::time::Duration;

use tokio::time::{Interval, MissedTickBehavior, interval};

/// The length of a tick.
const TICK: Duration = Duration::from_millis(500);

/// The first tick after input. It is longer than the time between pings, so a healthy trunk causes no tick at all.
const FIRST_TICK: Duration = Duration::from_millis(2500);

/// A client counts as dead after more than this many ticks in a row without input: 5 s.
const SILENT_TICKS_MAX: u32 = 5;

/// Counts the ticks without input.
#[derive(Debug)]
pub(super) struct Silence {
    ticks: Interval,
    silent: u32,
}

impl Silence {
    /// Starts counting.
    pub(super) fn new() -> Self {
        let mut ticks = interval(TICK);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        ticks.reset_after(FIRST_TICK);
        Self { ticks, silent: 0 }
    }

    /// Completes with the next tick. Cancel-safe.
    pub(super) async fn tick(&mut self) {
        self.ticks.tick().await;
    }

    /// Counts a tick without input. Returns true if the client now counts as dead.
    pub(super) fn grow(&mut self) -> bool {
        self.silent += 1;
        self.silent > SILENT_TICKS_MAX
    }

    /// Resets the count.
    pub(super) fn end(&mut self) {
        self.silent = 0;
        self.ticks.reset_after(FIRST_TICK);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn only_ticks_in_a_row_without_input_count() {
        let mut silence = Silence::new();
        for _ in 0..3 {
            assert!((0..SILENT_TICKS_MAX).all(|_| !silence.grow()));
            silence.end();
        }
        assert!((0..SILENT_TICKS_MAX).all(|_| !silence.grow()) && silence.grow());
    }

    #[tokio::test]
    async fn a_pause_of_the_member_is_one_tick() {
        let mut silence = Silence::new();
        std::thread::sleep(FIRST_TICK + 2 * TICK);
        silence.tick().await;
        let next = tokio::time::timeout(TICK / 4, silence.tick()).await;
        assert!(next.is_err(), "ticks that were missed are not made up for");
    }
}
