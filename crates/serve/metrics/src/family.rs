//! A metric and its values, and the two text formats for them.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use prometheus_client::collector::Collector;
use prometheus_client::encoding::{
    DescriptorEncoder, EncodeMetric, MetricEncoder, NoLabelSet, prometheus_text, text,
};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::counter::ConstCounter;
use prometheus_client::metrics::gauge::ConstGauge;
use prometheus_client::registry::Registry;

use beanpole_system::histogram::HistogramFigures;

/// The name of every metric begins with this and an underscore.
const PREFIX: &str = "beanpole";

/// The names and values of labels.
pub(super) type Labels = Vec<(&'static str, String)>;

/// A metric with one value, or with one for each set of labels.
#[derive(Clone, Debug)]
pub struct Family {
    name: &'static str,
    help: &'static str,
    kind: MetricType,
    values: Vec<(Labels, Value)>,
}

/// The value of a metric.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Value {
    /// A number of things or bytes, or 1 for true.
    Whole(u64),
    /// A time.
    Time(Duration),
    /// Many times, by their length.
    Times(HistogramFigures),
}

/// The text formats.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Format {
    /// The text format of Prometheus, version 0.0.4.
    Prometheus,
    /// OpenMetrics 1.0.
    OpenMetrics,
}

impl Family {
    /// A value that may fall. `name` is without the prefix.
    pub fn gauge(name: &'static str, help: &'static str, value: impl Into<Value>) -> Self {
        Self::labelled(name, help, [(Labels::new(), value)])
    }

    /// A value that only rises, from zero at the start of the process. `name` is without `_total`, too.
    pub fn counter(name: &'static str, help: &'static str, value: impl Into<Value>) -> Self {
        Self::gauge(name, help, value).rising()
    }

    /// A [`gauge`](Self::gauge) for each value of a label.
    pub fn gauges<L: Into<String>, V: Into<Value>>(
        name: &'static str,
        help: &'static str,
        label: &'static str,
        values: impl IntoIterator<Item = (L, V)>,
    ) -> Self {
        let values = values.into_iter().map(|(of, value)| (vec![(label, of.into())], value));
        Self::labelled(name, help, values)
    }

    /// A [`counter`](Self::counter) for each value of a label.
    pub fn counters<L: Into<String>, V: Into<Value>>(
        name: &'static str,
        help: &'static str,
        label: &'static str,
        values: impl IntoIterator<Item = (L, V)>,
    ) -> Self {
        Self::gauges(name, help, label, values).rising()
    }

    /// How long something takes that happens often.
    pub fn histogram(name: &'static str, help: &'static str, times: HistogramFigures) -> Self {
        Self { kind: MetricType::Histogram, ..Self::gauge(name, help, times) }
    }

    /// A [`histogram`](Self::histogram) for each value of a label.
    pub fn histograms(
        name: &'static str,
        help: &'static str,
        label: &'static str,
        values: impl IntoIterator<Item = (String, HistogramFigures)>,
    ) -> Self {
        Self { kind: MetricType::Histogram, ..Self::gauges(name, help, label, values) }
    }

    /// A [`gauge`](Self::gauge) for each set of labels.
    pub(super) fn labelled<V: Into<Value>>(
        name: &'static str,
        help: &'static str,
        values: impl IntoIterator<Item = (Labels, V)>,
    ) -> Self {
        let values = values.into_iter().map(|(labels, value)| (labels, value.into())).collect();
        Self { name, help, kind: MetricType::Gauge, values }
    }

    /// The same, with values that only rise.
    pub(super) fn rising(self) -> Self {
        Self { kind: MetricType::Counter, ..self }
    }

    /// The whole number with this value of its only label, or without labels, if the metric has this name.
    pub(super) fn number(&self, name: &str, label: &str) -> Option<u64> {
        let is_meant = |labels: &Labels| labels.first().map_or("", |(_, value)| value) == label;
        self.numbers(name).find_map(|(labels, number)| is_meant(labels).then_some(number))
    }

    /// The sum of all whole numbers, if the metric has this name.
    pub(super) fn sum(&self, name: &str) -> u64 {
        self.numbers(name).map(|(_, number)| number).sum()
    }

    /// The name, and the whole numbers by the value of their first label.
    pub(super) fn summary(&self) -> (String, BTreeMap<String, u64>) {
        let label = |labels: &Labels| labels.first().map(|(_, it)| it.clone()).unwrap_or_default();
        let numbers = self.numbers(self.name).map(|(labels, number)| (label(labels), number));
        (self.name.to_owned(), numbers.collect())
    }

    fn numbers(&self, name: &str) -> impl Iterator<Item = (&Labels, u64)> {
        let values = if self.name == name { self.values.as_slice() } else { &[] };
        values.iter().filter_map(|(labels, value)| match value {
            Value::Whole(number) => Some((labels, *number)),
            _ => None,
        })
    }

    fn write(&self, encoder: &mut DescriptorEncoder<'_>) -> fmt::Result {
        if self.values.is_empty() {
            return Ok(());
        }
        let mut metric = encoder.encode_descriptor(self.name, self.help, None, self.kind)?;
        for (labels, value) in &self.values {
            value.write(self.kind, metric.encode_family(labels)?)?;
        }
        Ok(())
    }
}

impl Value {
    fn write(&self, kind: MetricType, mut encoder: MetricEncoder<'_>) -> fmt::Result {
        match self {
            Self::Whole(number) => write_number(*number, kind, encoder),
            Self::Time(time) => write_number(time.as_secs_f64(), kind, encoder),
            Self::Times(times) => {
                let end =
                    |end: Option<Duration>| end.map_or(f64::INFINITY, |end| end.as_secs_f64());
                let buckets: Vec<_> =
                    times.buckets.iter().map(|(to, count)| (end(*to), *count)).collect();
                let (sum, count) = (times.sum.as_secs_f64(), times.count());
                encoder.encode_histogram::<NoLabelSet>(sum, count, &buckets, None)
            }
        }
    }
}

fn write_number<N>(number: N, kind: MetricType, encoder: MetricEncoder<'_>) -> fmt::Result
where
    ConstCounter<N>: EncodeMetric,
    ConstGauge<N>: EncodeMetric,
{
    match kind {
        MetricType::Counter => ConstCounter::new(number).encode(encoder),
        _ => ConstGauge::new(number).encode(encoder),
    }
}

impl From<u64> for Value {
    fn from(number: u64) -> Self {
        Self::Whole(number)
    }
}

impl From<bool> for Value {
    fn from(is_so: bool) -> Self {
        Self::Whole(is_so.into())
    }
}

impl From<HistogramFigures> for Value {
    fn from(times: HistogramFigures) -> Self {
        Self::Times(times)
    }
}

impl From<Duration> for Value {
    fn from(time: Duration) -> Self {
        Self::Time(time)
    }
}

impl Format {
    /// The `Content-Type` of a text in this format.
    pub fn content_type(self) -> &'static str {
        match self {
            Self::Prometheus => "text/plain; version=0.0.4; charset=utf-8",
            Self::OpenMetrics => "application/openmetrics-text; version=1.0.0; charset=utf-8",
        }
    }

    /// Writes metrics as text.
    pub fn text(self, families: Vec<Family>) -> String {
        let mut registry = Registry::with_prefix(PREFIX);
        registry.register_collector(Box::new(Families(families)));
        let mut out = String::new();
        let written = match self {
            Self::Prometheus => prometheus_text::encode(&mut out, &registry),
            Self::OpenMetrics => text::encode(&mut out, &registry),
        };
        written.expect("writing to a string does not fail");
        out
    }
}

#[derive(Debug)]
struct Families(Vec<Family>);

impl Collector for Families {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|family| family.write(&mut encoder))
    }
}

#[cfg(test)]
mod tests {
    use beanpole_system::histogram::{Histogram, JOB_TIMES};

    use super::*;

    #[test]
    fn both_formats_have_every_value_and_only_one_names_the_total_as_the_type() {
        let histogram = Histogram::new(&JOB_TIMES[..1]);
        [1, 2].map(Duration::from_millis).iter().for_each(|time| histogram.add(*time));
        let families = vec![
            Family::gauges("jobs", "Jobs.", "state", [("ready", 2_u64), ("buried", 0)]),
            Family::counter("cpu_seconds", "Time.", Duration::from_millis(1500)),
            Family::gauges("lag", "Known to nobody.", "member", [("", 0_u64); 0]),
            Family::histogram("wait_seconds", "Waits.", histogram.figures()),
        ];
        let jobs = "# HELP beanpole_jobs Jobs.\n# TYPE beanpole_jobs gauge\n\
                    beanpole_jobs{state=\"ready\"} 2\nbeanpole_jobs{state=\"buried\"} 0\n";
        let waits = "# HELP beanpole_wait_seconds Waits.\n# TYPE beanpole_wait_seconds histogram\n";
        let sum = "beanpole_wait_seconds_sum 0.003\nbeanpole_wait_seconds_count 2\n";
        let buckets = "beanpole_wait_seconds_bucket{le=\"0.001\"} 1\n\
                       beanpole_wait_seconds_bucket{le=\"+Inf\"} 2\n";
        assert_eq!(
            Format::Prometheus.text(families.clone()),
            format!(
                "{jobs}# HELP beanpole_cpu_seconds_total Time.\n\
                 # TYPE beanpole_cpu_seconds_total counter\nbeanpole_cpu_seconds_total 1.5\n{waits}{buckets}{sum}"
            )
        );
        assert_eq!(
            Format::OpenMetrics.text(families),
            format!(
                "{jobs}# HELP beanpole_cpu_seconds Time.\n# TYPE beanpole_cpu_seconds counter\n\
                 beanpole_cpu_seconds_total 1.5\n{waits}{sum}{buckets}# EOF\n"
            )
        );
    }
}
