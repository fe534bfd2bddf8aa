//! Keeps the entries that wait to be applied out of memory.
//!
//! openraft collects a whole committed range before it calls the state machine, and after a restart that is the whole
//! log. So the log gives it placeholders, and the state machine reads the entries itself, a few at a time.

use std::ops::Range;

use super::encoding;
use super::types::{Entry, Payload};
use beanpole_wal::wal::EntryId;

/// No entry has this term.
const TERM: u64 = u64::MAX;

/// Divides `range` into the entries of earlier processes, which one placeholder stands for, and those from
/// `first_appended` on. A proposer may wait for one of those, and openraft finds it by the entry's index.
pub(super) fn divide(
    range: Range<u64>,
    first_appended: Option<u64>,
) -> (Option<Entry>, Range<u64>) {
    let first = first_appended.unwrap_or(u64::MAX).max(range.start).min(range.end);
    ((first > range.start).then(|| up_to(first - 1)), first..range.end)
}

/// The placeholder for a batch. Other entries are small, and openraft tells their proposer their id and membership.
pub(super) fn for_entry(entry: Entry) -> Entry {
    match entry.payload {
        Payload::Normal(_) => up_to(entry.log_id.index),
        Payload::Blank | Payload::Membership(_) => entry,
    }
}

pub(super) fn is_one(entry: &Entry) -> bool {
    entry.log_id.leader_id.term == TERM
}

fn up_to(index: u64) -> Entry {
    let log_id = encoding::log_id(EntryId { term: TERM, member: 0, index });
    Entry { log_id, payload: Payload::Blank }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_placeholder_stands_for_all_entries_of_earlier_processes() {
        for (range, first_appended, last_earlier, own) in [
            (0..1_000_000, None, Some(999_999), 1_000_000..1_000_000),
            (5..900, Some(897), Some(896), 897..900),
            (5..900, Some(950), Some(899), 900..900),
            (5..8, Some(0), None, 5..8),
            (0..0, None, None, 0..0),
        ] {
            assert_eq!(divide(range, first_appended), (last_earlier.map(up_to), own));
        }
    }
}
