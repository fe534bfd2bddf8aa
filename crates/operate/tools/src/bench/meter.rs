//! Measures rates, latencies and pauses. All times count from the start of the load.
//!
//! A latency counts from when the put was due. A pause is a time in which a put was due, and none was acknowledged.

use std::time::Duration;

use hdrhistogram::Histogram;
use serde::Serialize;

use super::ledger::PutOutcome;
use super::plan::Pace;

const SIGNIFICANT_DIGITS: u8 = 3;
/// The waits of unsent puts are recorded in at most this many groups.
const UNSENT_GROUPS_MAX: u64 = 1000;

/// The figures of a period. Their names are keys of the JSON output.
#[derive(Debug, Serialize)]
pub(super) struct Figures {
    pub(super) puts_per_second: f64,
    /// For a whole load, this would only repeat the rate of puts.
    #[serde(skip)]
    pub(super) deletes_per_second: f64,
    pub(super) p50_ms: Option<f64>,
    pub(super) p99_ms: Option<f64>,
    pub(super) longest_pause_ms: f64,
}

pub(super) struct Meter {
    pace: Pace,
    ended_puts: u64,
    /// When the current pause began, or when the next one will.
    pause_start: Duration,
    /// The longest time from a put's reply until the delete of its job, including its delay.
    pub(super) longest_wait: Duration,
    interval: Period,
    total: Period,
}

struct Period {
    start: Duration,
    puts: u64,
    deletes: u64,
    latencies_micros: Histogram<u64>,
    longest_pause: Duration,
}

impl Meter {
    pub(super) fn new(pace: Pace) -> Self {
        let [interval, total] = [Duration::ZERO; 2].map(Period::new);
        Self {
            pace,
            ended_puts: 0,
            pause_start: Duration::ZERO,
            longest_wait: Duration::ZERO,
            interval,
            total,
        }
    }

    pub(super) fn note_put(&mut self, outcome: PutOutcome, due: Duration, now: Duration) {
        self.ended_puts += 1;
        self.note_pause(now);
        // Quick refusals would make an outage look fast.
        if outcome != PutOutcome::Refused {
            self.interval.note_latency(now.saturating_sub(due), 1);
            self.total.note_latency(now.saturating_sub(due), 1);
        }
        if matches!(outcome, PutOutcome::Acknowledged(_)) {
            self.interval.puts += 1;
            self.total.puts += 1;
            self.pause_start = self.pace.due(self.ended_puts).unwrap_or(now).max(now);
        }
    }

    pub(super) fn note_delete(&mut self, waited: Duration) {
        self.longest_wait = self.longest_wait.max(waited);
        self.interval.deletes += 1;
    }

    /// The figures since the last call.
    pub(super) fn take_interval(&mut self, now: Duration) -> Figures {
        self.note_pause(now);
        std::mem::replace(&mut self.interval, Period::new(now)).figures(now)
    }

    /// How many puts were due before the load ended, but never sent.
    pub(super) fn unsent(&self, end: Duration) -> u64 {
        self.pace.due_before(end).saturating_sub(self.ended_puts)
    }

    /// The figures of the whole load. Unsent puts count with their wait so far, or a stall at the end would be hidden.
    pub(super) fn finish(&mut self, end: Duration) -> Figures {
        self.note_pause(end);
        let (mut number, mut left) = (self.ended_puts, self.unsent(end));
        let group_max = left.div_ceil(UNSENT_GROUPS_MAX);
        while left > 0
            && let Some(due) = self.pace.due(number)
        {
            let group = left.min(group_max);
            self.total.note_latency(end.saturating_sub(due), group);
            number += group;
            left -= group;
        }
        self.total.figures(end)
    }

    fn note_pause(&mut self, now: Duration) {
        for period in [&mut self.interval, &mut self.total] {
            period.longest_pause = period.longest_pause.max(now.saturating_sub(self.pause_start));
        }
    }
}

impl Period {
    fn new(start: Duration) -> Self {
        let latencies_micros = Histogram::new(SIGNIFICANT_DIGITS).expect("the precision is valid");
        Self { start, puts: 0, deletes: 0, latencies_micros, longest_pause: Duration::ZERO }
    }

    fn note_latency(&mut self, latency: Duration, puts: u64) {
        let recorded = self.latencies_micros.record_n(latency.as_micros() as u64, puts);
        recorded.expect("the histogram grows as needed");
    }

    fn figures(&self, end: Duration) -> Figures {
        let seconds = end.saturating_sub(self.start).as_secs_f64();
        let latencies = Some(&self.latencies_micros).filter(|it| !it.is_empty());
        let quantile_ms = |share| latencies.map(|it| it.value_at_quantile(share) as f64 / 1e3);
        Figures {
            puts_per_second: self.puts as f64 / seconds,
            deletes_per_second: self.deletes as f64 / seconds,
            p50_ms: quantile_ms(0.5),
            p99_ms: quantile_ms(0.99),
            longest_pause_ms: self.longest_pause.as_micros() as f64 / 1e3,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    /// Puts are due every 100 ms, and acknowledged at these times.
    fn acknowledged_at(millis: &[u64]) -> Meter {
        let pace = Pace::PerSecond(10.try_into().unwrap());
        let mut meter = Meter::new(pace);
        for (number, &at) in (0..).zip(millis) {
            let due = pace.due(number).unwrap();
            meter.note_put(PutOutcome::Acknowledged(number), due, Duration::from_millis(at));
        }
        meter
    }

    #[test]
    fn the_time_between_two_puts_is_no_pause() {
        let figures = acknowledged_at(&[1, 101, 202, 301, 401]).finish(SECOND / 2);
        assert_eq!((figures.puts_per_second, figures.longest_pause_ms), (10.0, 2.0));
        assert_eq!((figures.p50_ms, figures.p99_ms), (Some(1.0), Some(2.0)));
    }

    #[test]
    fn a_stall_counts_for_every_put_that_it_delays() {
        let figures = acknowledged_at(&[1, 450, 450, 450, 450]).finish(SECOND / 2);
        assert_eq!((figures.p50_ms.unwrap().round(), figures.longest_pause_ms), (150.0, 350.0));
    }

    #[test]
    fn a_put_that_stays_unanswered_beyond_the_end_counts_as_a_pause() {
        let mut meter = acknowledged_at(&[1]);
        meter.note_put(PutOutcome::Unanswered, SECOND / 10, 10 * SECOND);
        assert_eq!(meter.finish(SECOND / 2).longest_pause_ms, 9900.0);
    }

    #[test]
    fn a_stall_that_never_ends_is_not_hidden() {
        let mut meter = acknowledged_at(&[1]);
        assert_eq!(meter.take_interval(SECOND).longest_pause_ms, 900.0);
        let stalled = meter.take_interval(2 * SECOND);
        assert_eq!((stalled.p50_ms, stalled.longest_pause_ms), (None, 1900.0));
        assert_eq!(meter.unsent(2 * SECOND), 19);
        assert_eq!(meter.finish(2 * SECOND).p50_ms.unwrap().floor(), 900.0);
    }
}
