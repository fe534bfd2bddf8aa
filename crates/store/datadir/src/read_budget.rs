//! Bounds how long reads of cold jobs keep the main thread from its other work.
//!
//! Jobs are read on that thread, because a handoff costs more than a read from the page cache. On a slow disk, a few
//! dozen reads in a row would cause an election.

use std::time::Duration;

use beanpole_system::busy_time::BusyTime;

/// Readers pause when reads have taken this much longer than the time between them.
const READING_MAX: Duration = Duration::from_millis(10);

/// The time spent in reads.
#[derive(Debug, Default)]
pub(crate) struct ReadBudget {
    reading: BusyTime,
    /// Lasts until [`Self::renew`], so that all who ask in between get the same answer.
    is_spent: bool,
}

impl ReadBudget {
    /// Charges a read with these boot times.
    pub(crate) fn charge(&mut self, began: Duration, ended: Duration) {
        self.reading.charge(began, ended);
        self.is_spent |= self.reading.used() >= READING_MAX;
    }

    /// Makes readers pause, whatever time they have used.
    pub(crate) fn spend(&mut self) {
        self.is_spent = true;
    }

    pub(crate) fn is_spent(&self) -> bool {
        self.is_spent
    }

    pub(crate) fn renew(&mut self) {
        *self = Self::default();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The number of reads that spend the budget, with their duration and the gap between them in microseconds.
    fn reads(budget: &mut ReadBudget, duration: u64, gap: u64) -> Option<u64> {
        (1..100_000).find(|number| {
            let began = number * (duration + gap);
            budget.charge(Duration::from_micros(began), Duration::from_micros(began + duration));
            budget.is_spent()
        })
    }

    #[test]
    fn only_reads_that_take_most_of_the_time_spend_it() {
        for (duration, gap, expected) in
            [(20_000, 1_000_000, Some(1)), (1000, 0, Some(10)), (100, 100, None), (2, 10, None)]
        {
            assert_eq!(reads(&mut ReadBudget::default(), duration, gap), expected, "{duration}");
        }
    }

    #[test]
    fn it_stays_spent_until_it_is_renewed() {
        let mut budget = ReadBudget::default();
        budget.charge(Duration::ZERO, READING_MAX);
        assert_eq!(reads(&mut budget, 1, 1_000_000), Some(1));
        budget.renew();
        assert_eq!(reads(&mut budget, 1, 1_000_000), None);
    }
}
