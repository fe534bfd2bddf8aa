//! A plot as the parts of an SVG picture.

use std::fmt::Write as _;

use super::words;
use beanpole_protocol::admin::{Mark, Point, Series, Span};

/// The picture without the room for labels.
const WIDTH: f64 = 400.0;
const HEIGHT: f64 = 100.0;

/// Samples that are farther apart than this part of the span have a gap between them.
const GAP: f64 = 0.01;

/// Shorter axes for an hour of which only this part is known.
const ZOOMS: [(f64, &str); 2] = [(5.0 / 60.0, "5 min ago"), (0.25, "15 min ago")];

/// The plots of a page, with the choice of their span.
pub(super) struct Graphs {
    pub(super) plots: Vec<Plot>,
    pub(super) span: Span,
    /// The newest first.
    pub(super) events: Vec<Event>,
    /// The name and the address of each span.
    pub(super) spans: [(&'static str, String); Span::ALL.len()],
}

impl Graphs {
    /// `address` is that of the page, ready for another field.
    pub(super) fn new(series: &Series, span: Span, address: &str) -> Self {
        let spans = Span::ALL.map(|span| (span.name(), format!("{address}span={}", span.name())));
        let age = |at_ms: u64| series.now_ms.saturating_sub(at_ms) as f64 / span.millis() as f64;
        let mut pairs: Vec<_> = series.points.iter().zip(series.points.iter().skip(1)).collect();
        // The last part may have only just begun, and its rate alone would be a false peak.
        if let [.., (earlier, _), (before, _)] = &mut pairs[..] {
            *before = earlier;
        }
        let samples =
            pairs.into_iter().map(|(before, point)| Sample::new(before, point, age(point.at_ms)));
        let samples: Vec<_> = samples.filter(|sample| sample.age <= 1.0).collect();
        let (part, _) = time_axis(&samples, span);
        let event = |mark: &Mark| Event {
            x: format!("{:.1}", (1.0 - age(mark.at_ms) / part) * WIDTH),
            kind: if mark.term.is_some() { "failover" } else { "start" },
            text: format!(
                "Member {} {} {} ago",
                mark.member,
                if mark.term.is_some() { "became the leader" } else { "started" },
                words::time(series.now_ms.saturating_sub(mark.at_ms) / 1000)
            ),
            date: words::date(mark.at_ms / 1000),
        };
        let events =
            series.marks.iter().rev().filter(|mark| age(mark.at_ms) <= part).map(event).collect();
        let mut plots = plots(&samples, span);
        plots.pop_if(|_| series.hides_waits);
        Self { plots, span, events, spans }
    }
}

/// A vertical line in all plots.
pub(super) struct Event {
    pub(super) x: String,
    /// Its class in the style sheet.
    pub(super) kind: &'static str,
    pub(super) text: String,
    pub(super) date: String,
}

/// A part of a plot.
struct Sample {
    /// How long ago, as a part of the span.
    age: f64,
    puts_per_second: f64,
    deletes_per_second: f64,
    ready: f64,
    wait: f64,
}

impl Sample {
    fn new(before: &Point, point: &Point, age: f64) -> Self {
        // Points from the clocks of two members can be closer together than two samples are.
        let seconds = point.at_ms.saturating_sub(before.at_ms).max(1000) as f64 / 1000.0;
        let rate = |now: u64, before: u64| now.saturating_sub(before) as f64 / seconds;
        let (puts_per_second, deletes_per_second) =
            (rate(point.puts, before.puts), rate(point.deletes, before.deletes));
        Self {
            age,
            puts_per_second,
            deletes_per_second,
            ready: point.ready as f64,
            wait: point.wait as f64,
        }
    }
}

pub(super) struct Plot {
    pub(super) title: &'static str,
    pub(super) lines: Vec<Line>,
    /// What the upper end of the picture means, and its middle.
    pub(super) top: String,
    pub(super) middle: String,
    /// How long ago the left end was.
    pub(super) start: &'static str,
}

pub(super) struct Line {
    pub(super) name: &'static str,
    /// The path, as SVG has it.
    pub(super) path: String,
    /// The last value, and the largest.
    pub(super) last: String,
    pub(super) most: String,
}

type Value = fn(&Sample) -> f64;

/// How a value is written, and the next larger one that suits the upper end of an axis.
type Scale = (fn(f64) -> String, fn(f64) -> f64);

/// The plots of a span. That of the waits is the last.
fn plots(samples: &[Sample], span: Span) -> Vec<Plot> {
    let plot = |title, values: &[(&'static str, Value)], scale| {
        Plot::of(samples, span, title, values, scale)
    };
    vec![
        plot(
            "Jobs per second",
            &[("put", |it| it.puts_per_second), ("deleted", |it| it.deletes_per_second)],
            (rate, round_up),
        ),
        plot("Ready jobs", &[("ready", |it| it.ready)], (count, round_up)),
        plot("Longest wait of a next job", &[("wait", |it| it.wait)], (time, time_up)),
    ]
}

impl Plot {
    fn of(
        samples: &[Sample],
        span: Span,
        title: &'static str,
        values: &[(&'static str, Value)],
        (shown, round_up): Scale,
    ) -> Self {
        let most = |value: Value| samples.iter().map(value).fold(0.0, f64::max);
        let top = round_up(values.iter().map(|(_, value)| most(*value)).fold(0.0, f64::max));
        let (part, start) = time_axis(samples, span);
        let line = |(name, value): &(&'static str, Value)| Line {
            name,
            path: path(samples, part, |sample| value(sample) / top),
            last: shown(samples.last().map_or(0.0, value)),
            most: shown(most(*value)),
        };
        let lines = values.iter().map(line).collect();
        Self { title, lines, top: shown(top), middle: shown(top / 2.0), start }
    }
}

/// The part of the span that is drawn, and the label of its left end.
fn time_axis(samples: &[Sample], span: Span) -> (f64, &'static str) {
    let oldest = samples.first().map_or(0.0, |sample| sample.age);
    match span {
        Span::Hour => {
            ZOOMS.into_iter().find(|(part, _)| oldest <= *part).unwrap_or((1.0, "1 hour ago"))
        }
        Span::Day => (1.0, "1 day ago"),
        Span::Week => (1.0, "1 week ago"),
    }
}

fn path(samples: &[Sample], part: f64, height: impl Fn(&Sample) -> f64) -> String {
    let mut path = String::new();
    let mut before = f64::INFINITY;
    for sample in samples {
        let command = if before - sample.age > GAP { 'M' } else { 'L' };
        let (x, y) = ((1.0 - sample.age / part) * WIDTH, (1.0 - height(sample)) * HEIGHT);
        // Writing to a string does not fail.
        let _ = write!(path, "{command}{x:.1} {y:.1}");
        before = sample.age;
    }
    path
}

/// The next of 2, 4, 10, 20, 40, ..: half of it is a round number too.
fn round_up(most: f64) -> f64 {
    let mut top = 2.0;
    for factor in [2.0, 2.5, 2.0].into_iter().cycle() {
        if top >= most || !top.is_finite() {
            break;
        }
        top *= factor;
    }
    top
}

/// The same with times: half of 1 min is 30 s, and not of 100 s.
fn time_up(most: f64) -> f64 {
    let units = [1.0, 60.0, 3600.0, 86_400.0, f64::INFINITY];
    let at = units.iter().rposition(|unit| *unit <= most).unwrap_or(0);
    (units[at] * round_up(most / units[at])).min(units[at + 1])
}

fn count(number: f64) -> String {
    words::count(number.round() as u64)
}

fn time(seconds: f64) -> String {
    words::time(seconds.round() as u64)
}

fn rate(rate: f64) -> String {
    match rate {
        0.0 => "0".to_owned(),
        0.0..10.0 => format!("{rate:.1}"),
        _ => count(rate),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_plot_fits_its_picture_and_has_gaps() {
        let sample = |age: f64, ready: f64| Sample {
            age,
            puts_per_second: ready / 4.0,
            deletes_per_second: 0.0,
            ready,
            wait: 90.0,
        };
        let samples = [sample(1.0, 0.0), sample(0.995, 30.0), sample(0.5, 40.0), sample(0.0, 5.0)];
        let plots = plots(&samples, Span::Hour);
        let ready = &plots[1];
        assert_eq!((ready.top.as_str(), ready.middle.as_str()), ("40", "20"));
        assert_eq!(ready.lines[0].path, "M0.0 100.0L2.0 25.0M200.0 0.0M400.0 87.5");
        assert_eq!((ready.lines[0].last.as_str(), ready.lines[0].most.as_str()), ("5", "40"));
        assert_eq!(plots[0].lines[0].last, "1.2");
        assert_eq!(plots[2].lines[0].last, "90 s");
        assert_eq!(time_axis(&[sample(0.1, 0.0)], Span::Hour), (0.25, "15 min ago"));
    }

    #[test]
    fn rates_and_marks_come_from_the_series() {
        let series = serde_json::json!({"refused": 0, "now_ms": 300_000, "marks": [{"at_ms": 150_000, "member": 2, "term": 3}], "points": [
            {"at_ms": 290_000, "puts": 100, "deletes": 50, "ready": 0, "wait": 0},
            {"at_ms": 294_000, "puts": 112, "deletes": 54, "ready": 0, "wait": 0},
        ]});
        let Graphs { plots, events, .. } =
            Graphs::new(&serde_json::from_value(series).unwrap(), Span::Hour, "");
        assert_eq!([&plots[0].lines[0].last, &plots[0].lines[1].last], ["3.0", "1.0"]);
        assert_eq!(
            [&events[0].x, &events[0].text],
            ["200.0", "Member 2 became the leader 2 min ago"]
        );
    }

    #[test]
    fn no_samples_make_an_empty_plot() {
        let plots = plots(&[], Span::Week);
        assert!(plots.iter().all(|plot| plot.lines.iter().all(|line| line.path.is_empty())));
        assert_eq!([0.0, 2.1, 4.0, 5.0, 11.0, 1e6].map(round_up), [2.0, 4.0, 4.0, 10.0, 20.0, 1e6]);
        let times = [0.0, 54.0, 90.0, 3000.0, 4000.0, 1e6].map(|most| time(time_up(most)));
        assert_eq!(times, ["2 s", "60 s", "2 min", "60 min", "2 h", "20 d"]);
    }
}
