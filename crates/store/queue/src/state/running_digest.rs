//! The running digest: one number that depends on everything that the log has done.

use serde::{Deserialize, Serialize};

use super::counters::{NextNumbers, Totals};
use super::outcome::{OperatorOutcome, Outcome};
use crate::ids::{LogicalTime, SessionId};
use crate::level::Level;
use crate::log::Limits;

/// An odd number without a pattern, 2^64 over the golden ratio (Knuth, volume 3, 6.4).
const SPREAD: u64 = 0x9e37_79b9_7f4a_7c15;

/// A running hash, cheap enough to include each outcome.
///
/// Each step is a bijection of the number before. So two digests that differ stay different as long as
/// the same outcomes follow.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct RunningDigest(pub(crate) u64);

impl RunningDigest {
    /// Adds the outcome of an op or a wait.
    pub(crate) fn add_outcome(&mut self, session: SessionId, outcome: &Outcome) {
        let (kind, number) = outcome.kind_and_number();
        // Two small numbers share one word, which halves the steps.
        self.add(session.member.0.rotate_left(32) ^ session.incarnation.0);
        self.add(session.connection.0);
        self.add(number.rotate_left(8) ^ kind);
    }

    /// Adds a change of the limits.
    pub(crate) fn add_limits(&mut self, limits: &Limits) {
        limits.all().into_iter().for_each(|limit| self.add(limit));
    }

    /// Adds a change of the level.
    pub(crate) fn add_level(&mut self, level: Level) {
        self.add(u64::from(level.0));
    }

    /// Adds digests of a pattern and its new rules.
    pub(crate) fn add_rules(&mut self, pattern: u64, rules: u64) {
        self.add(pattern);
        self.add(rules);
    }

    /// Adds what a change by an operator has done.
    pub(crate) fn add_operated(&mut self, outcome: &OperatorOutcome) {
        self.add(outcome.looked_at.rotate_left(32) ^ outcome.changed);
    }

    /// Adds the clock and all counters after a batch.
    pub(crate) fn end_batch(&mut self, now: LogicalTime, next: &NextNumbers, totals: &Totals) {
        self.add(now.0);
        for number in next.all().into_iter().chain(totals.all()) {
            self.add(number);
        }
    }

    fn add(&mut self, word: u64) {
        let spread = (self.0 ^ word).wrapping_mul(SPREAD);
        // The high bits of a product depend on all bits of its factors.
        self.0 = spread ^ (spread >> 32);
    }
}
