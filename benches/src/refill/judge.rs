//! Compares figures with aims and promises. A missed aim is only reported; a broken promise fails the bench.

use std::{collections::BTreeMap, fmt, time::Duration};

use hdrhistogram::Histogram;

use super::phase::{Phase, Phases, Seen};
use crate::common::section::Section;

/// The aim for the p99 of puts while a member is filled, relative to that without other load.
const P99_RATIO_MAX: f64 = 2.0;
/// The aim for the p99.9 of puts while checkpoints and run files are written.
const P999_MAX: Duration = Duration::from_millis(20);

/// The report, and the promises that were broken.
pub(crate) struct Judge {
    pub(crate) section: Section,
    pub(crate) broken: Vec<String>,
}

/// The number of jobs in each state, according to a member.
pub(crate) type Counts = BTreeMap<&'static str, u64>;

/// The result of comparing jobs of two members.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Looked {
    /// The number of compared ids.
    pub(crate) asked: u64,
    /// Both members have the job as it was put.
    pub(crate) same: u64,
    /// No member has it: the id belonged to a job of a paced client.
    pub(crate) absent: u64,
}

impl Phase {
    fn label(self) -> &'static str {
        match self {
            Self::Fill => "while the backlog was put",
            Self::BaseLine => "base line",
            Self::Writing => "beside a moderate producer",
            Self::Refill => "refill",
        }
    }
}

impl Judge {
    pub(crate) fn new(heading: String) -> Self {
        Self { section: Section::new(heading), broken: Vec::new() }
    }

    /// Adds a figure with a promise, and whether it was kept.
    pub(crate) fn promise(&mut self, name: &str, value: impl fmt::Display, aim: &str, held: bool) {
        if !held {
            self.broken.push(format!("{name}: {value}, not {aim}"));
        }
        self.section.judged(name, value, aim, held);
    }

    /// Adds the measurements of the paced clients.
    pub(crate) fn phases(&mut self, phases: &Phases) {
        for (&phase, seen) in phases {
            self.phase(phase, seen);
        }
        let p99 = |phase| phases.get(&phase).map(|seen: &Seen| at(&seen.from_due, 0.99));
        let (Some(base), Some(refill)) = (p99(Phase::BaseLine), p99(Phase::Refill)) else {
            return;
        };
        let ratio = refill.as_secs_f64() / base.as_secs_f64();
        let name = "p99 of put, refill / base line";
        let met = ratio <= P99_RATIO_MAX;
        self.section.judged(name, format!("{ratio:.2}"), "at most 2", met);
    }

    /// Adds the number of elections while the member was filled, from the terms before and after.
    pub(crate) fn leaders(&mut self, before: u64, after: u64) {
        let changes = after.saturating_sub(before);
        let value = format!("{changes} (term {before}, then {after})");
        self.section.judged("refill: changes of leader", value, "none", changes == 0);
    }

    /// Checks the backlog of a member: it must have all acknowledged jobs, and all must be ready.
    pub(crate) fn counts(&mut self, member: &str, acknowledged: u64, counts: &Counts) {
        let value = counts.iter().map(|(state, count)| format!("{count} {state}"));
        let value = value.collect::<Vec<_>>().join(", ");
        let held = counts.iter().all(|(&state, &count)| {
            let expected = if state == "ready" { acknowledged } else { 0 };
            count == expected
        });
        let aim = format!("{acknowledged} ready");
        self.promise(&format!("{member}: backlog in the end"), value, &aim, held);
    }

    /// Checks that all members have the same number of jobs in all tubes, including those that broken
    /// connections have left.
    pub(crate) fn agree(&mut self, totals: &[u64]) {
        let value = totals.iter().map(u64::to_string).collect::<Vec<_>>().join(", ");
        let held = totals.windows(2).all(|pair| pair[0] == pair[1]);
        self.promise("jobs over all tubes, member by member", value, "the same", held);
    }

    /// Checks the comparison of jobs between the filled member and the leader.
    pub(crate) fn looked(&mut self, looked: Looked) {
        let Looked { asked, same, absent } = looked;
        let value = format!("{same} the same, {absent} absent, of {asked}");
        let held = same > 0 && same + absent == asked;
        let name = "jobs looked at on the filled member and its leader";
        self.promise(name, value, "the same on both, as they were put", held);
    }

    fn phase(&mut self, phase: Phase, seen: &Seen) {
        let label = phase.label();
        for (from, latency) in [("from due", &seen.from_due), ("from sent", &seen.from_sent)] {
            let [p50, p99, p999] = [0.5, 0.99, 0.999].map(|quantile| at(latency, quantile));
            let most = Duration::from_nanos(latency.max());
            let name = format!("{label}: put {from}, p50 / p99 / p99.9 / most");
            let value = format!("{p50:.1?} / {p99:.1?} / {p999:.1?} / {most:.1?}");
            let has_aim = matches!(phase, Phase::BaseLine | Phase::Writing);
            if has_aim && from == "from due" {
                self.section.judged(&name, value, "p99.9 below 20 ms", p999 < P999_MAX);
            } else {
                self.section.figure(&name, value);
            }
        }
        self.section.figure(&format!("{label}: puts"), seen.from_due.len());
        let refused = format!("{label}: puts refused");
        match phase {
            // The server may refuse puts while producers send as fast as possible.
            Phase::Fill => self.section.figure(&refused, seen.refused),
            _ => self.promise(&refused, seen.refused, "none", seen.refused == 0),
        }
        let first = seen.first_error.as_ref().map(|first| format!(", first {first}"));
        let errors = format!("{}{}", seen.errors, first.unwrap_or_default());
        self.promise(&format!("{label}: errors of clients"), errors, "none", seen.errors == 0);
    }
}

fn at(latency: &Histogram<u64>, quantile: f64) -> Duration {
    Duration::from_nanos(latency.value_at_quantile(quantile))
}
