//! The answered commands of a session that a failover can still lose.
//!
//! A member answers `open`, `use`, `watch` and `ignore` before they are committed. After a move, the session repeats
//! those that the log lacks, before it sends anything else.

use std::collections::VecDeque;

use beanpole_protocol::trunk::EARLY_REPLIES_MAX;

use super::entry::{Ask, Entry};

/// The latest successful changes of a session's tubes, with their numbers, oldest first.
#[derive(Debug, Default)]
pub(super) struct Journal {
    changes: VecDeque<(u64, Ask)>,
    /// The opening of the session is known to be committed.
    pub(super) is_open_committed: bool,
}

impl Journal {
    /// Records the reply to the command with this number.
    pub(super) fn record(&mut self, number: u64, entry: &Entry) {
        if entry.has_changed_tubes() {
            if self.changes.len() == EARLY_REPLIES_MAX {
                self.changes.pop_front();
                self.is_open_committed = true;
            }
            self.changes.push_back((number, entry.ask.clone()));
        } else if entry.has_changed_jobs() {
            // That reply follows a commit, which includes all earlier commands.
            *self = Self { changes: VecDeque::new(), is_open_committed: true };
        }
    }

    /// Empties the journal. Returns the changes after command `last`, newest first.
    pub(super) fn take_lost(&mut self, last: u64) -> impl Iterator<Item = Ask> + use<> {
        let changes = std::mem::take(&mut self.changes).into_iter().rev();
        changes.filter(move |(number, _)| *number > last).map(|(_, ask)| ask)
    }
}
