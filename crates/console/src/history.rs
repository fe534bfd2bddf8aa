//! What the server has done in the last hour, day and week, in a fixed room.

use std::collections::VecDeque;
use std::time::Duration;

/// The most points of a span, so that a plot has enough of them and the memory is small.
const POINTS_MAX: usize = 361;

/// A time up to this moment.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Span {
    #[default]
    Hour,
    Day,
    Week,
}

pub(super) const SPANS: [Span; 3] = [Span::Hour, Span::Day, Span::Week];

/// The figures of a moment. Those that count since the start of the server only rise.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Figures {
    pub(super) puts: u64,
    pub(super) deletes: u64,
    pub(super) refused: u64,
    pub(super) ready: u64,
    /// How long a ready job has waited at most, seconds.
    pub(super) wait: u64,
}

/// Figures of a part of a span.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Point {
    /// How many such parts there were before, since the boot of the machine.
    number: u64,
    /// When the last figures were added, since the boot of the machine.
    at: Duration,
    /// The last counts, and the largest values of others.
    figures: Figures,
}

/// A part of a plot.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Sample {
    /// How long ago, as a part of the span.
    pub(super) age: f64,
    pub(super) puts_per_second: f64,
    pub(super) deletes_per_second: f64,
    pub(super) ready: f64,
    pub(super) wait: f64,
}

#[derive(Debug, Default)]
pub(super) struct History {
    points: [VecDeque<Point>; SPANS.len()],
}

/// Continues the counters when another process takes over, whose own began at another time.
#[derive(Debug, Default)]
pub(super) struct Continued {
    /// The process that has counted last, with its own figures.
    last: Option<(u64, Figures)>,
    totals: Figures,
}

impl Continued {
    /// The figures of `process`, with the increases of all processes as counters.
    pub(super) fn next(&mut self, process: u64, now: Figures) -> Figures {
        let last = self.last.replace((process, now)).filter(|(last, _)| *last == process);
        let before = last.map_or(now, |(_, figures)| figures);
        self.totals = Figures {
            puts: self.totals.puts + now.puts.saturating_sub(before.puts),
            deletes: self.totals.deletes + now.deletes.saturating_sub(before.deletes),
            refused: self.totals.refused + now.refused.saturating_sub(before.refused),
            ..now
        };
        self.totals
    }
}

impl Span {
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Hour => "hour",
            Self::Day => "day",
            Self::Week => "week",
        }
    }

    fn length(self) -> Duration {
        match self {
            Self::Hour => Duration::from_hours(1),
            Self::Day => Duration::from_hours(24),
            Self::Week => Duration::from_hours(24 * 7),
        }
    }

    /// The length of a part.
    fn part(self) -> Duration {
        self.length() / (POINTS_MAX as u32 - 1)
    }
}

impl History {
    /// Adds the figures of this moment.
    pub(super) fn add(&mut self, now: Duration, figures: Figures) {
        for (points, span) in self.points.iter_mut().zip(SPANS) {
            let number = now.as_secs() / span.part().as_secs();
            match points.back_mut().filter(|last| last.number == number) {
                Some(last) => (last.at, last.figures) = (now, last.figures.followed_by(figures)),
                None => points.push_back(Point { number, at: now, figures }),
            }
            while points.front().is_some_and(|first| first.number + POINTS_MAX as u64 <= number) {
                points.pop_front();
            }
        }
    }

    /// The parts of a span that are known, the oldest first.
    pub(super) fn samples(&self, span: Span, now: Duration) -> Vec<Sample> {
        let points = &self.points[span as usize];
        let pairs = points.iter().zip(points.iter().skip(1));
        let sample = |(before, point): (&Point, &Point)| {
            let seconds = point.at.saturating_sub(before.at).as_secs_f64();
            let rate = |now: u64, before: u64| now.saturating_sub(before) as f64 / seconds;
            let (figures, earlier) = (point.figures, before.figures);
            let age = now.saturating_sub(point.at).as_secs_f64();
            Sample {
                age: (age / span.length().as_secs_f64()).clamp(0.0, 1.0),
                puts_per_second: rate(figures.puts, earlier.puts),
                deletes_per_second: rate(figures.deletes, earlier.deletes),
                ready: figures.ready as f64,
                wait: figures.wait as f64,
            }
        };
        pairs.map(sample).collect()
    }

    /// How many puts were refused in the last hour.
    pub(super) fn refused(&self) -> u64 {
        let points = &self.points[Span::Hour as usize];
        let ends = points.front().zip(points.back());
        ends.map_or(0, |(first, last)| last.figures.refused.saturating_sub(first.figures.refused))
    }
}

impl Figures {
    /// The figures of two moments of one part, this one being the earlier.
    fn followed_by(self, later: Self) -> Self {
        Self { ready: self.ready.max(later.ready), wait: self.wait.max(later.wait), ..later }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_week_fits_its_room_and_rates_are_right() {
        let mut history = History::default();
        let week = 7 * 24 * 3600;
        for second in 0..=week + 10_000 {
            let ready = if second == week + 5 { 9 } else { 2 };
            let figures =
                Figures { puts: second * 3, deletes: second, ready, ..Figures::default() };
            history.add(Duration::from_secs(second), figures);
        }
        let now = Duration::from_secs(week + 10_000);
        for span in SPANS {
            let samples = history.samples(span, now);
            assert_eq!(samples.len(), POINTS_MAX - 1, "{span:?}");
            assert!(samples[0].age > 0.99 && samples.last().expect("there are some").age < 0.01);
            // Also in the last part, which has only begun.
            for sample in samples {
                assert!((sample.puts_per_second - 3.0).abs() < 0.01, "{sample:?}");
                assert!((sample.deletes_per_second - 1.0).abs() < 0.01, "{sample:?}");
            }
        }
        let peak = |span| history.samples(span, now).iter().any(|sample| sample.ready > 8.0);
        assert!(peak(Span::Day) && peak(Span::Week) && !peak(Span::Hour));
    }

    #[test]
    fn counters_do_not_jump_when_another_member_reports_them() {
        let mut continued = Continued::default();
        let totals =
            [(1, 10), (1, 13), (2, 9000), (2, 9001), (3, 0), (3, 2)].map(|(process, puts)| {
                continued.next(process, Figures { puts, ..Figures::default() }).puts
            });
        assert_eq!(totals, [0, 3, 3, 4, 4, 6]);
    }

    #[test]
    fn only_refusals_of_the_last_hour_count() {
        let mut history = History::default();
        assert_eq!(history.refused(), 0);
        for (second, refused) in [(0, 5), (10, 7), (20, 7), (4000, 8)] {
            history.add(Duration::from_secs(second), Figures { refused, ..Figures::default() });
            let expected = [(0, 0), (10, 2), (20, 2), (4000, 0)];
            assert!(expected.contains(&(second, history.refused())), "{second}");
        }
    }
}
