//! The time series that members keep for the console's graphs.

use serde::{Deserialize, Serialize};

/// A time up to this moment.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
#[serde(rename_all = "kebab-case")]
#[expect(missing_docs, reason = "each variant is the time of that name")]
pub enum Span {
    #[default]
    Hour,
    Day,
    Week,
}

impl Span {
    /// All spans, the shortest first.
    pub const ALL: [Self; 3] = [Self::Hour, Self::Day, Self::Week];

    /// Its name in JSON and in addresses.
    #[must_use]
    pub fn name(self) -> &'static str {
        ["hour", "day", "week"][self as usize]
    }

    /// Its length.
    #[must_use]
    pub fn millis(self) -> u64 {
        [1, 24, 24 * 7][self as usize] * 3_600_000
    }
}

/// What has happened in one span. Times are Unix times in milliseconds.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
pub struct Series {
    /// The oldest first. There are none for times without a quorum.
    pub points: Vec<Point>,
    /// The oldest first.
    pub marks: Vec<Mark>,
    /// How many puts the answering member has refused in the last hour.
    pub refused: u64,
    /// The waits are left out, because the caller may not see all tubes.
    #[serde(default)]
    pub hides_waits: bool,
    /// The time at that member.
    pub now_ms: u64,
}

/// The figures of a part of a span.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
pub struct Point {
    /// The time of its last sample.
    pub at_ms: u64,
    /// The total number of puts until then.
    pub puts: u64,
    /// The total number of deletes until then.
    pub deletes: u64,
    /// The largest number of ready jobs.
    pub ready: u64,
    /// The longest wait of a ready job, seconds.
    pub wait: u64,
}

/// A member has started, or has become the leader in place of another.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Deserialize, Serialize)]
pub struct Mark {
    /// When it happened.
    pub at_ms: u64,
    /// The member.
    pub member: u64,
    /// The Raft term in which it became the leader; `None` for a start.
    pub term: Option<u64>,
}
