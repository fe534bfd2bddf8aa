//! What has happened in the last hour, day and week, in a fixed amount of memory.

use std::collections::{BTreeMap, BTreeSet};

use beanpole_protocol::admin::{Mark, Point, Series, Span};
use serde::{Deserialize, Serialize};

/// The number of parts of a span. A graph has one point for each, and one more for the first rate.
const PARTS: u64 = 360;

/// The most marks. The oldest ones are dropped.
const MARKS_MAX: usize = 200;

/// The points of all spans, and the marks.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
pub struct History {
    /// By the number of their part.
    points: [BTreeMap<u64, Point>; Span::ALL.len()],
    marks: BTreeSet<Mark>,
}

impl History {
    /// Adds the figures of this moment.
    pub fn add(&mut self, point: Point) {
        Span::ALL.into_iter().for_each(|span| self.fill(span, &[point], point.at_ms));
    }

    /// Adds points of one span, such as another member's.
    pub fn fill(&mut self, span: Span, others: &[Point], now_ms: u64) {
        let (points, part) = (&mut self.points[span as usize], span.millis() / PARTS);
        for other in others {
            let own = points.entry(other.at_ms / part).or_insert(*other);
            let mut later = if other.at_ms > own.at_ms { *other } else { *own };
            (later.ready, later.wait) = (own.ready.max(other.ready), own.wait.max(other.wait));
            *own = later;
        }
        // Points can lie ahead after the clock was set back.
        let last = now_ms / part;
        points.retain(|number, _| (last.saturating_sub(PARTS)..=last).contains(number));
    }

    /// Adds a mark, unless it is known. Each member notices a new leader at a slightly different time.
    pub fn mark(&mut self, mark: Mark) {
        if mark.term.is_none() || self.marks.iter().all(|known| known.term != mark.term) {
            self.marks.insert(mark);
        }
        if self.marks.len() > MARKS_MAX {
            self.marks.pop_first();
        }
    }

    /// What is known of the span that ends at `now_ms`.
    pub fn series(&self, span: Span, now_ms: u64) -> Series {
        let start = now_ms.saturating_sub(span.millis());
        let points = self.points[span as usize].range(start / (span.millis() / PARTS)..);
        Series {
            points: points.map(|(_, point)| *point).collect(),
            marks: self.marks.iter().filter(|mark| mark.at_ms >= start).copied().collect(),
            now_ms,
            ..Series::default()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn history(seconds: impl Iterator<Item = u64>, peak_at: u64) -> History {
        let mut history = History::default();
        for second in seconds {
            let ready = if second == peak_at { 9 } else { 2 };
            history.add(Point {
                at_ms: second * 1000,
                puts: second * 3,
                ready,
                ..Point::default()
            });
        }
        history
    }

    #[test]
    fn a_week_fits_its_memory_and_keeps_its_peaks() {
        let end = 8 * 24 * 3600;
        let history = history((0..end - 4000).step_by(200).chain(end - 4000..=end), end - 3999);
        for (span, peak) in Span::ALL.into_iter().zip([2, 9, 9]) {
            let points = history.series(span, end * 1000).points;
            assert_eq!([points.len(), history.points[span as usize].len()], [361; 2], "{span:?}");
            assert!(points.iter().all(|it| it.puts == it.at_ms / 1000 * 3));
            assert_eq!(points.iter().map(|it| it.ready).max(), Some(peak));
        }
    }

    #[test]
    fn another_member_fills_a_gap() {
        let (whole, mut restarted) = (history(0..900, 300), history((0..105).chain(805..900), 300));
        for span in Span::ALL {
            restarted.fill(span, &whole.series(span, 899_000).points, 899_000);
        }
        assert_eq!(restarted, whole);
    }

    #[test]
    fn a_clock_that_is_set_back_leaves_no_points_in_the_future() {
        let points = history((0..900).chain([100]), 0).series(Span::Hour, 100_000).points;
        assert_eq!(points.len(), 11);
    }

    #[test]
    fn marks_are_bounded_and_a_term_has_one() {
        let mut history = History::default();
        (0..1000).for_each(|at| history.mark(Mark { at_ms: at, member: 1, term: Some(7) }));
        assert_eq!(history.marks.len(), 1);
        (0..1000).for_each(|at| history.mark(Mark { at_ms: at, member: 1, term: None }));
        assert_eq!(history.marks.len(), MARKS_MAX);
    }
}
