//! The phases of a run, and the measurements of the paced clients in each.

use std::{collections::BTreeMap, time::Duration};

use hdrhistogram::Histogram;

const HISTOGRAM_DIGITS: u8 = 3;

/// The load in addition to the paced clients.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Phase {
    /// The backlog is put as fast as possible.
    Fill,
    /// None.
    BaseLine,
    /// A moderate producer adds to the backlog, so that checkpoints and run files are written.
    Writing,
    /// An empty member is filled.
    Refill,
}

/// The measurements of each phase, by one client or by all.
pub(crate) type Phases = BTreeMap<Phase, Seen>;

/// The measurements of paced clients in one phase.
pub(crate) struct Seen {
    /// The time from the moment at which a put was due to its reply, nanoseconds.
    pub(crate) from_due: Histogram<u64>,
    /// The time from the moment at which it was sent to its reply, nanoseconds.
    pub(crate) from_sent: Histogram<u64>,
    /// Puts answered OUT_OF_MEMORY or DRAINING.
    pub(crate) refused: u64,
    /// Wrong replies, and connections that have ended.
    pub(crate) errors: u64,
    /// The first of these errors.
    pub(crate) first_error: Option<String>,
}

impl Default for Seen {
    fn default() -> Self {
        let empty = || Histogram::new(HISTOGRAM_DIGITS).expect("so many digits are allowed");
        let (from_due, from_sent) = (empty(), empty());
        Self { from_due, from_sent, refused: 0, errors: 0, first_error: None }
    }
}

impl Seen {
    /// Adds an accepted put.
    pub(crate) fn put(&mut self, from_due: Duration, from_sent: Duration) {
        for (histogram, took) in [(&mut self.from_due, from_due), (&mut self.from_sent, from_sent)]
        {
            let nanoseconds = u64::try_from(took.as_nanos()).unwrap_or(u64::MAX);
            histogram.record(nanoseconds).expect("it grows with what it records");
        }
    }

    /// Adds an error.
    pub(crate) fn error(&mut self, what: String) {
        self.errors += 1;
        self.first_error.get_or_insert(what);
    }

    /// Adds the measurements of another client.
    pub(crate) fn add(&mut self, other: Self) {
        for (histogram, others) in
            [(&mut self.from_due, &other.from_due), (&mut self.from_sent, &other.from_sent)]
        {
            histogram.add(others).expect("it grows with what it records");
        }
        self.refused += other.refused;
        self.errors += other.errors;
        self.first_error = self.first_error.take().or(other.first_error);
    }
}
