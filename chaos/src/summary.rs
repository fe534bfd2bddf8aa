//! Judges the history of a load: broken promises, errors, and the longest time without a write.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::history::{Command, History, Outcome, Record, Reply};
use crate::invariants;
use beanpole_testbed::clock::Moment;

/// The most problems that are described. All are counted.
const DESCRIBED_MAX: usize = 10;

/// The problems in a history.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Verdict {
    /// How often each promise of [`invariants`] was broken, by its name.
    pub broken: BTreeMap<&'static str, u64>,
    /// The number of errors that clients got.
    pub troubles: usize,
    /// The first of both, as text.
    pub described: Vec<String>,
}

impl Verdict {
    /// Checks all promises for a history.
    pub fn of(history: &History) -> Self {
        let mut verdict = Self::default();
        for (invariant, finding) in invariants::judge(history) {
            if finding.broken > 0 {
                verdict.broken.insert(invariant.name, finding.broken);
            }
            let violations = finding.violations.iter().take(DESCRIBED_MAX);
            let described = violations.map(|it| format!("{}: {}", invariant.name, it.what));
            verdict.described.extend(described);
        }
        let troubles: Vec<_> = history.records.iter().filter(|record| is_trouble(record)).collect();
        verdict.troubles = troubles.len();
        let described = troubles.iter().take(DESCRIBED_MAX).map(|record| format!("{record:?}"));
        verdict.described.extend(described);
        verdict
    }

    /// Whether there are no problems.
    pub fn is_clean(&self) -> bool {
        self.broken.is_empty() && self.troubles == 0
    }
}

/// The longest time without an acknowledged write between two moments, over all clients.
pub fn longest_gap(history: &History, from: Moment, to: Moment) -> Duration {
    let within = |at: &Moment| (from..to).contains(at);
    let ended = writes(history).map(|record| record.returned).filter(within);
    let mut moments: Vec<Moment> = ended.chain([from, to]).collect();
    moments.sort();
    moments.windows(2).map(|pair| pair[1].since(pair[0])).max().unwrap_or_default()
}

/// The latency of the slowest write that ended between two moments, over all clients.
pub fn slowest_write(history: &History, from: Moment, to: Moment) -> Duration {
    let ended = writes(history).filter(|record| (from..to).contains(&record.returned));
    ended.map(|record| record.returned.since(record.invoked)).max().unwrap_or_default()
}

/// Acknowledged writes.
fn writes(history: &History) -> impl Iterator<Item = &Record> {
    let is_write = |reply: &Reply| matches!(reply, Reply::Inserted { .. } | Reply::Deleted);
    history
        .records
        .iter()
        .filter(move |record| matches!(&record.outcome, Outcome::Replied(reply) if is_write(reply)))
}

/// Whether a client got an error, or lost its connection.
fn is_trouble(record: &Record) -> bool {
    let Outcome::Replied(reply) = &record.outcome else { return true };
    match record.command {
        Command::Broken => true,
        Command::Put { .. } => !matches!(reply, Reply::Inserted { .. }),
        Command::Reserve { timeout: None, .. } => !matches!(reply, Reply::Reserved { .. }),
        Command::Delete { .. } => *reply != Reply::Deleted,
        _ => false,
    }
}
