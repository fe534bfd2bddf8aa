//! Counts durations by their length, in a fixed number of buckets.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// The most buckets, without the one for all that is longer.
const BOUNDS_MAX: usize = 12;

/// How long jobs take: from a millisecond to a day.
pub const JOB_TIMES: &[Duration] = &[
    Duration::from_millis(1),
    Duration::from_millis(10),
    Duration::from_millis(100),
    Duration::from_secs(1),
    Duration::from_secs(10),
    Duration::from_mins(1),
    Duration::from_mins(10),
    Duration::from_hours(1),
    Duration::from_hours(24),
];

/// How long commands and disks take: from a tenth of a millisecond to 5 s.
pub const REPLY_TIMES: &[Duration] = &[
    Duration::from_micros(100),
    Duration::from_micros(500),
    Duration::from_millis(1),
    Duration::from_millis(5),
    Duration::from_millis(10),
    Duration::from_millis(50),
    Duration::from_millis(100),
    Duration::from_millis(500),
    Duration::from_secs(1),
    Duration::from_secs(5),
];

/// Durations by their length. Any thread may add to it, and none waits.
#[derive(Debug)]
pub struct Histogram {
    bounds: &'static [Duration],
    counts: [AtomicU64; BOUNDS_MAX + 1],
    /// The bits of an `f64`. An integer would overflow after 584 years in all, which a large backlog waits in a day.
    sum_nanos: AtomicU64,
}

/// A copy of a histogram.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct HistogramFigures {
    /// The longest duration of each bucket, and how many are in it and in no earlier one. The last bucket has no
    /// end.
    pub buckets: Vec<(Option<Duration>, u64)>,
    /// All durations together.
    pub sum: Duration,
}

impl Histogram {
    /// An empty histogram. `bounds` are the longest durations of its buckets, in order.
    ///
    /// # Panics
    ///
    /// When there are more than 12.
    pub const fn new(bounds: &'static [Duration]) -> Self {
        assert!(bounds.len() <= BOUNDS_MAX);
        let counts = [const { AtomicU64::new(0) }; BOUNDS_MAX + 1];
        Self { bounds, counts, sum_nanos: AtomicU64::new(0) }
    }

    /// Counts a duration.
    pub fn add(&self, time: Duration) {
        let longer = self.bounds.iter().position(|bound| time <= *bound);
        self.counts[longer.unwrap_or(self.bounds.len())].fetch_add(1, Ordering::Relaxed);
        // Converting the 128 bits of `as_nanos` takes a call into the runtime.
        let nanos = time.as_secs() as f64 * 1e9 + f64::from(time.subsec_nanos());
        let add = |bits| (f64::from_bits(bits) + nanos).to_bits();
        self.sum_nanos.update(Ordering::Relaxed, Ordering::Relaxed, add);
    }

    /// The figures at this moment.
    pub fn figures(&self) -> HistogramFigures {
        let ends = self.bounds.iter().copied().map(Some).chain([None]);
        let counts = self.counts.iter().map(|count| count.load(Ordering::Relaxed));
        let nanos = f64::from_bits(self.sum_nanos.load(Ordering::Relaxed));
        let sum = Duration::try_from_secs_f64(nanos / 1e9).unwrap_or(Duration::MAX);
        HistogramFigures { buckets: ends.zip(counts).collect(), sum }
    }
}

impl HistogramFigures {
    /// How many durations were counted.
    pub fn count(&self) -> u64 {
        self.buckets.iter().map(|(_, count)| count).sum()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_duration_is_in_the_first_bucket_that_is_long_enough() {
        let histogram = Histogram::new(&JOB_TIMES[..2]);
        for micros in [0, 1000, 1001, 10_000, 10_001] {
            histogram.add(Duration::from_micros(micros));
        }
        let figures = histogram.figures();
        let ends = [Some(JOB_TIMES[0]), Some(JOB_TIMES[1]), None];
        assert_eq!(figures.buckets, ends.into_iter().zip([2, 2, 1]).collect::<Vec<_>>());
        assert_eq!((figures.count(), figures.sum), (5, Duration::from_micros(22_002)));
    }

    #[test]
    fn the_sum_does_not_wrap_when_a_million_jobs_have_waited_for_a_day() {
        let (histogram, day) = (Histogram::new(JOB_TIMES), Duration::from_hours(24));
        (0..1_000_000).for_each(|_| histogram.add(day));
        assert!(histogram.figures().sum.abs_diff(day * 1_000_000) < Duration::from_mins(1));
    }
}
