//! The pause of a tube, its encoding in a record, and the pauses of tubes that do not exist yet.

use std::time::Duration;

use beanpole_protocol::{TubeName, TubePattern};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::ids::LogicalTime;

/// The most entries in [`PatternPauses`]: each new tube is compared with all of them.
pub const PAUSED_PATTERNS_MAX: usize = 256;

/// A pause of a tube.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Pause {
    pub(crate) until: LogicalTime,
    /// Its whole length in seconds.
    pub(crate) length: u32,
    /// The end that an operator has set. A client can extend the pause, but not end it before this time.
    pub(crate) operator_until: Option<LogicalTime>,
}

/// What operators have said last about the tubes of some patterns: the end and the length of their pause, in order. The last
/// pattern that matches a new tube decides, so one whose pause is over exempts its tubes from the earlier ones.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PatternPauses(Vec<(TubePattern, LogicalTime, u32)>);

impl PatternPauses {
    /// Pauses a pattern, or resumes it with 0 seconds. Returns false, and changes nothing, if there are too many.
    pub(crate) fn set(&mut self, pattern: &TubePattern, seconds: u32, now: LogicalTime) -> bool {
        let new = (pattern.clone(), now.after(Duration::from_secs(seconds.into())), seconds);
        let older = self.0.iter().filter(|(other, ..)| !pattern.covers(other)).cloned();
        let mut kept: Vec<(TubePattern, LogicalTime, u32)> = Vec::new();
        for entry in older.chain([new]) {
            // A tube that is paused by its name exists until the pause ends.
            let pauses = entry.1 > now && entry.0.name().is_none();
            if pauses || kept.iter().any(|(other, end, _)| *end > now && other.overlaps(&entry.0)) {
                kept.push(entry);
            }
        }
        let fits = kept.len() <= PAUSED_PATTERNS_MAX;
        if fits {
            self.0 = kept;
        }
        fits
    }

    /// The pause of a tube that is created now. Unlike one by name, it does not keep an unused tube in existence.
    pub(crate) fn of(&self, tube: &TubeName, now: LogicalTime) -> Option<Pause> {
        let &(_, until, length) = self.0.iter().rfind(|(it, ..)| it.matches(tube.as_str()))?;
        (until > now).then_some(Pause { until, length, operator_until: None })
    }

    /// The patterns with a wildcard that are paused.
    pub fn patterns(&self, now: LogicalTime) -> impl Iterator<Item = &TubePattern> {
        let paused =
            self.0.iter().filter(move |(it, until, _)| *until > now && it.name().is_none());
        paused.map(|(pattern, ..)| pattern)
    }

    /// Takes a record, unless it has one already. Returns whether it has taken it.
    pub(crate) fn restore(&mut self, record: Self) -> bool {
        let is_first = self.0.is_empty();
        if is_first {
            *self = record;
        }
        is_first
    }

    /// Its record, if it needs one.
    pub(crate) fn recorded(&self) -> Option<Self> {
        (!self.0.is_empty()).then(|| self.clone())
    }
}

/// The first two variants have the encoding of the `Option` that formats 1 and 2 store.
#[derive(Serialize, Deserialize)]
enum StoredPause {
    None,
    ByClient { until: LogicalTime, length: u32 },
    ByOperator { until: LogicalTime, length: u32, operator_until: LogicalTime },
}

pub(super) fn serialize<S: Serializer>(pause: &Option<Pause>, to: S) -> Result<S::Ok, S::Error> {
    let stored = match *pause {
        None => StoredPause::None,
        Some(Pause { until, length, operator_until: None }) => {
            StoredPause::ByClient { until, length }
        }
        Some(Pause { until, length, operator_until: Some(operator_until) }) => {
            StoredPause::ByOperator { until, length, operator_until }
        }
    };
    stored.serialize(to)
}

pub(super) fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<Option<Pause>, D::Error> {
    Ok(match StoredPause::deserialize(from)? {
        StoredPause::None => None,
        StoredPause::ByClient { until, length } => {
            Some(Pause { until, length, operator_until: None })
        }
        StoredPause::ByOperator { until, length, operator_until } => {
            Some(Pause { until, length, operator_until: Some(operator_until) })
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_word_on_a_tube_decides_in_every_order_of_requests() {
        const REQUESTS: [(&str, u32); 8] =
            [("*", 5), ("*", 0), ("a*", 2), ("a*", 0), ("*b", 9), ("*b", 0), ("ab", 0), ("b", 0)];
        let at = |second: u64| LogicalTime(second * 1_000_000_000);
        for case in 0..REQUESTS.len().pow(4) {
            let (mut pauses, mut said) = (PatternPauses::default(), Vec::new());
            for second in 0..4 {
                let (pattern, seconds) =
                    REQUESTS[case / REQUESTS.len().pow(second) % REQUESTS.len()];
                let pattern = TubePattern::new(pattern).unwrap();
                assert!(pauses.set(&pattern, seconds, at(second.into())));
                said.push((pattern, u64::from(second + seconds)));
            }
            for (tube, now) in ["a", "ab", "b", "c"].into_iter().flat_map(|it| [(it, 3), (it, 6)]) {
                let last = said.iter().rfind(|(pattern, _)| pattern.matches(tube));
                let expected = last.map(|(_, end)| at(*end)).filter(|end| *end > at(now));
                let found = pauses.of(&TubeName::new(tube.as_bytes()).unwrap(), at(now));
                assert_eq!(found.map(|it| it.until), expected, "{said:?}: {tube} at {now}");
            }
        }
    }
}
