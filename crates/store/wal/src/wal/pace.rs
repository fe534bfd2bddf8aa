//! Decides from measured times whether writes overlap, and how closely they follow each other.
//!
//! Overlapping costs a thread handoff and a block for each group. It pays only if the disk is slow,
//! groups wait for each other, and the disk serves writes in parallel.

use std::time::Duration;

use super::types::WRITES_IN_FLIGHT_MAX;

/// A disk is slow if each of the last [`SAMPLES`] lone writes took this long. A busy machine delays
/// many writes to a fast disk, but not all.
const SLOW_WRITE: Duration = Duration::from_millis(1);
const SAMPLES: usize = 8;

/// The most overlapping writes that begin in a second. Cloud volumes commonly allow 3,000.
const WRITES_PER_SECOND_MAX: u32 = 2_000;

/// Overlapping ends after this many lone writes for which nothing waited.
const UNCONTENDED_MAX: u32 = 32;

/// Overlapping writes are judged in rounds of this many. If most take 1.75 times as long as a lone
/// one, the disk is serial or throttled. One group at a time is faster then: it costs 1.5 to 2 writes.
const ROUND_WRITES: u32 = 16;

/// The pause after such a round. It doubles with each further one.
const PAUSE_MIN: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_secs(128);

#[derive(Debug, Default)]
pub(super) struct Pace {
    /// The times of the last lone writes, oldest first.
    samples: [Duration; SAMPLES],
    /// Their median, if the disk is slow.
    slow_write: Option<Duration>,
    /// How many more lone writes may pass before overlapping ends.
    credit: u32,
    /// The writes of this round, and those of them that were late.
    round: (u32, u32),
    paused_until: Duration,
    /// The last pause. Each good round halves it.
    pause: Duration,
}

impl Pace {
    /// The least time between the starts of two overlapping writes. `None` if they should not
    /// overlap.
    pub(super) fn gap(&self, now: impl FnOnce() -> Duration) -> Option<Duration> {
        let write = self.slow_write.filter(|_| self.credit > 0 && now() >= self.paused_until)?;
        let least = Duration::from_secs(1) / WRITES_PER_SECOND_MAX;
        // Even spacing keeps a lane free for every arrival.
        Some((write / WRITES_IN_FLIGHT_MAX as u32).max(least))
    }

    pub(super) fn is_slow(&self) -> bool {
        self.slow_write.is_some()
    }

    /// Notes that a group arrived during a write.
    pub(super) fn contended(&mut self) {
        self.credit = UNCONTENDED_MAX;
    }

    /// Notes the time of a write that overlapped no other.
    pub(super) fn wrote_alone(&mut self, time: Duration) {
        self.credit = self.credit.saturating_sub(1);
        self.samples.rotate_left(1);
        self.samples[SAMPLES - 1] = time;
        self.slow_write = self.samples.iter().all(|time| *time >= SLOW_WRITE).then(|| {
            let mut sorted = self.samples;
            sorted.sort_unstable();
            sorted[SAMPLES / 2]
        });
    }

    /// Notes the time of a write that overlapped another.
    pub(super) fn wrote_together(&mut self, time: Duration, now: Duration) {
        let Some(alone) = self.slow_write.filter(|_| now >= self.paused_until) else { return };
        let (writes, late) = (self.round.0 + 1, self.round.1 + u32::from(time > alone * 7 / 4));
        self.round = (writes, late);
        if late > ROUND_WRITES / 2 {
            self.back_off(now);
        } else if writes == ROUND_WRITES {
            (self.round, self.pause) = ((0, 0), self.pause / 2);
        }
    }

    /// Pauses overlapping, because it is slower or not possible.
    pub(super) fn back_off(&mut self, now: Duration) {
        if now >= self.paused_until {
            self.pause = (self.pause * 2).clamp(PAUSE_MIN, PAUSE_MAX);
            (self.round, self.paused_until) = ((0, 0), now + self.pause);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MILLI: Duration = Duration::from_millis(1);

    fn contended(write: Duration) -> Pace {
        let mut pace = Pace::default();
        (0..SAMPLES).for_each(|_| pace.wrote_alone(write));
        pace.contended();
        pace
    }

    fn gap_at(pace: &Pace, seconds: u64) -> Option<Duration> {
        pace.gap(|| Duration::from_secs(seconds))
    }

    #[test]
    fn writes_are_spaced_evenly_but_never_closer_than_the_iops_bound() {
        assert_eq!(gap_at(&contended(24 * MILLI), 0), Some(2 * MILLI));
        assert_eq!(gap_at(&contended(2 * MILLI), 0), Some(MILLI / 2));
    }

    #[test]
    fn one_fast_write_shows_that_the_disk_is_fast() {
        let mut pace = contended(20 * MILLI);
        pace.wrote_alone(MILLI / 2);
        assert_eq!(gap_at(&pace, 0), None);
    }

    #[test]
    fn a_lone_client_stops_the_overlapping() {
        let mut pace = contended(20 * MILLI);
        (1..UNCONTENDED_MAX).for_each(|_| pace.wrote_alone(20 * MILLI));
        assert!(gap_at(&pace, 0).is_some());
        pace.wrote_alone(20 * MILLI);
        assert_eq!(gap_at(&pace, 0), None);
    }

    #[test]
    fn a_serial_disk_is_tried_ever_more_rarely_and_a_parallel_one_is_kept() {
        let mut pace = contended(20 * MILLI);
        let mut round = |time, seconds| {
            (0..ROUND_WRITES).for_each(|_| pace.wrote_together(time, Duration::from_secs(seconds)));
            (seconds..).find(|at| gap_at(&pace, *at).is_some()).unwrap()
        };
        assert_eq!(round(25 * MILLI, 0), 0);
        let mut at = 0;
        for pause in [1, 2, 4, 8, 16, 32, 64, 128, 128] {
            assert_eq!(round(60 * MILLI, at), at + pause);
            at += pause;
        }
    }
}
