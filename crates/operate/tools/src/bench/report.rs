//! The output of a bench.

use std::fmt;
use std::time::Duration;

use serde::Serialize;

use super::error::BenchError;
use super::ledger::Counts;
use super::meter::Figures;
use super::plan::{DELAY_SECONDS, Pace, Plan};

/// A job that takes longer than this shows that deliveries have stalled.
const USUAL_WAIT_MS_MAX: u64 = (DELAY_SECONDS as u64 + 1) * 1000;

/// The result of a bench, which can be displayed or serialized.
#[derive(Debug, Serialize)]
pub struct Report {
    pub(super) seconds: f64,
    #[serde(flatten)]
    pub(super) figures: Figures,
    pub(super) longest_wait_ms: u64,
    #[serde(flatten)]
    pub(super) counts: Counts,
    pub(super) unsent: u64,
    pub(super) reconnects: u64,
    /// Why the counts are incomplete or misleading, or jobs are left.
    pub error: Option<BenchError>,
}

impl Report {
    /// Whether a job was lost or repeated.
    pub fn has_faults(&self) -> bool {
        self.counts.lost > 0 || self.counts.repeated > 0
    }
}

impl fmt::Display for Report {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { seconds, figures, counts, .. } = self;
        let (puts, rate) = (counts.acknowledged, figures.puts_per_second);
        writeln!(out, "puts: {puts} acknowledged in {seconds:.1} s, {rate:.0} per second")?;
        let [p50, p99, pause] = times(figures);
        writeln!(out, "latency: p50 {p50}, p99 {p99}, longest pause {pause}")?;
        if self.longest_wait_ms > USUAL_WAIT_MS_MAX {
            writeln!(out, "longest wait of a job for a worker: {} ms", self.longest_wait_ms)?;
        }
        let exceptions = [
            ("reconnects", self.reconnects),
            ("refused puts", counts.refused),
            ("unanswered puts", counts.unanswered),
            ("unsent puts, which were still waiting at the end", self.unsent),
            ("jobs redelivered after an unanswered delete", counts.redelivered),
            ("withheld jobs, which were stored but not delivered in time", counts.withheld),
        ];
        for (name, count) in exceptions.into_iter().filter(|(_, count)| *count > 0) {
            writeln!(out, "{name}: {count}")?;
        }
        let Counts { delivered, lost, repeated, unchecked, .. } = counts;
        write!(out, "jobs: {delivered} delivered, {lost} lost, {repeated} repeated")?;
        if counts.withheld > 0 {
            write!(out, ", {} withheld", counts.withheld)?;
        }
        if *unchecked > 0 {
            write!(out, ", {unchecked} unchecked, which may be lost or still in the tube")?;
        }
        Ok(())
    }
}

/// What the bench will do, and the head of the table.
pub(super) fn heading(plan: &Plan) -> String {
    let Plan { address, tube, size_bytes, .. } = plan;
    let pace = match plan.pace {
        Pace::PerSecond(rate) => format!("{rate} per second"),
        Pace::Max => "as fast as possible".to_owned(),
    };
    let seconds = plan.duration.as_secs();
    format!(
        "putting jobs of {size_bytes} bytes into the tube {tube} at {address}, {pace} for {seconds} s\n\
         SECOND  PUTS/S  DELETES/S         P50         P99       PAUSE"
    )
}

/// A row of that table.
pub(super) fn line(now: Duration, figures: &Figures) -> String {
    let Figures { puts_per_second: puts, deletes_per_second: deletes, .. } = figures;
    let [p50, p99, pause] = times(figures);
    format!("{:>6}  {puts:>6.0}  {deletes:>9.0}  {p50:>10}  {p99:>10}  {pause:>10}", now.as_secs())
}

fn times(figures: &Figures) -> [String; 3] {
    [figures.p50_ms, figures.p99_ms, Some(figures.longest_pause_ms)]
        .map(|time| time.map_or_else(|| "-".to_owned(), |millis| format!("{millis:.1} ms")))
}
