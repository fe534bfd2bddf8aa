//! Relates logical time to the wall clock, for the records of deleted jobs.
//!
//! Logical time stops while there is no leader, so the offset between the two clocks is constant only within a term.

use std::collections::VecDeque;
use std::time::Duration;

use beanpole_queue::LogicalTime;

/// The most outages that are remembered.
const OUTAGES_MAX: usize = 16;

/// An ordinary election is shorter than this, milliseconds.
const OUTAGE_MS_MIN: i64 = 1000;

pub(super) struct WallTimes {
    /// The offset for the entry that is being applied: see `LogicalClock::epoch_ms`.
    pub(super) epoch_ms: i64,
    /// The term in which it was measured.
    term: u64,
    /// The time of the first entry after each outage, and the length of that outage.
    outages: VecDeque<(LogicalTime, Duration)>,
}

impl WallTimes {
    /// A clock that has just resumed still has the offset from before the restart, which suits a replay.
    pub(super) fn new(epoch_ms: i64) -> Self {
        Self { epoch_ms, term: 0, outages: VecDeque::new() }
    }

    /// Must be called only for entries of the current term. Older ones keep the last known offset.
    pub(super) fn measure(&mut self, term: u64, at: LogicalTime, epoch_ms: i64) {
        let step = epoch_ms.saturating_sub(std::mem::replace(&mut self.epoch_ms, epoch_ms));
        if std::mem::replace(&mut self.term, term) < term && step >= OUTAGE_MS_MIN {
            self.outages.truncate(OUTAGES_MAX - 1);
            self.outages.push_front((at, Duration::from_millis(step.unsigned_abs())));
        }
    }

    /// A logical duration up to `now`, plus the outages in it.
    pub(super) fn lengthened(&self, duration: Duration, now: LogicalTime) -> Duration {
        let within = self.outages.iter().take_while(|(end, _)| now.since(*end) < duration);
        within.fold(duration, |sum, (_, outage)| sum.saturating_add(*outage))
    }
}
