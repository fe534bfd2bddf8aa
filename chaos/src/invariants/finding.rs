//! The types of a promise and of the result of its check.

use crate::history::History;

/// The most violations that are described. All are counted.
pub const DESCRIBED_MAX: usize = 20;

/// One promise.
#[derive(Clone, Copy, Debug)]
pub struct Invariant {
    /// Its stable name, `Q1` to `Q21`.
    pub name: &'static str,
    /// The promise, in one line.
    pub promise: &'static str,
    /// Checks a history.
    pub check: fn(&History) -> Finding,
    /// How that history shows puts that were sent again.
    pub repeats: Repeats,
}

/// How a history shows puts that were sent again with their keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Repeats {
    /// Each is a record of its own.
    Apart,
    /// All attempts are one record.
    Merged,
}

/// The result of a check.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Finding {
    /// In how many cases the promise could have been broken. Without any, the check is no pass.
    pub cases: u64,
    /// In how many of them it was broken.
    pub broken: u64,
    /// The first violations.
    pub violations: Vec<Violation>,
    /// Other results: name and value.
    pub measures: Vec<(String, String)>,
}

/// A broken promise.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Violation {
    /// What is wrong, in one line.
    pub what: String,
    /// The indexes in [`History::records`] of the records that show it, by time.
    pub records: Vec<usize>,
}

impl Finding {
    /// Counts a violation, and keeps it if there are not too many.
    pub fn break_with(&mut self, what: String, records: Vec<usize>) {
        self.broken += 1;
        if self.violations.len() < DESCRIBED_MAX {
            self.violations.push(Violation { what, records });
        }
    }

    /// Adds another result.
    pub fn measure(&mut self, name: &str, value: impl ToString) {
        self.measures.push((name.to_owned(), value.to_string()));
    }
}
