//! The times that other members have recently taken to answer.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use parking_lot::Mutex;

/// The measurements that are kept for a member. With three, one answer that waited for a disk or a pause does not count.
const SAMPLES_MAX: usize = 3;

/// A longer time counts as this one, so that no member can make the others wait without limit.
const ROUND_TRIP_MAX: Duration = Duration::from_secs(1);

/// The round trip to one member. It is zero until the member has answered.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RoundTrip {
    /// The median of the last measurements.
    pub usual: Duration,
    /// Their minimum, which shows the distance rather than the load.
    pub least: Duration,
}

/// The last measurements of each member, oldest first.
#[derive(Default)]
pub(super) struct RoundTrips(Mutex<BTreeMap<u64, VecDeque<Duration>>>);

impl RoundTrips {
    pub(super) fn add(&self, member: u64, time: Duration) {
        let mut members = self.0.lock();
        let samples = members.entry(member).or_default();
        if samples.len() == SAMPLES_MAX {
            samples.pop_front();
        }
        samples.push_back(time.min(ROUND_TRIP_MAX));
    }

    pub(super) fn of(&self, member: u64) -> RoundTrip {
        let mut sorted = Vec::from_iter(self.0.lock().get(&member).into_iter().flatten().copied());
        sorted.sort_unstable();
        let at = |place: usize| sorted.get(place).copied().unwrap_or_default();
        RoundTrip { usual: at(sorted.len().saturating_sub(1) / 2), least: at(0) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_late_answer_does_not_count_but_two_do() {
        let round_trips = RoundTrips::default();
        assert_eq!(round_trips.of(2), RoundTrip::default());
        let after = |millis| {
            round_trips.add(2, Duration::from_millis(millis));
            let RoundTrip { usual, least } = round_trips.of(2);
            (usual.as_millis(), least.as_millis())
        };
        let seen = [2, 900, 1, 300, 5_000, 5_000].map(after);
        assert_eq!(seen, [(2, 2), (2, 2), (2, 1), (300, 1), (300, 1), (1_000, 300)]);
    }
}
