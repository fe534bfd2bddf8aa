//! Marks the keyed puts that wait while this member is frozen or cut off.
//!
//! Their clients may repeat them at another member, and the cluster may forget those keys before this member returns.
//! The mark says when the absence began, so that the queue can refuse such a put exactly if that has happened.

use std::time::Duration;

use beanpole_queue::{Action, Op};

use super::lease::ticks;

/// An absence lasts this long beyond the member's return. Meanwhile, it reads what has waited in its sockets and its
/// accept queue, and its first reply to a client that has left ends that connection.
const RETURN: Duration = Duration::from_millis(500);

/// Whether this member is away, and since when.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Absence {
    /// The sequence number of the next key when this member was last present. `None` if the level has no marks.
    next_key: Option<u64>,
    ticks_left: u64,
}

impl Absence {
    /// Notes that the lease is not valid. Returns true if an absence begins.
    pub(super) fn extend(&mut self) -> bool {
        std::mem::replace(&mut self.ticks_left, ticks(RETURN)) == 0
    }

    /// Counts the ticks that have `passed`. `next_key` is that of the local queue, if it is up to date.
    pub(super) fn pass(&mut self, passed: u64, next_key: Option<u64>) {
        self.ticks_left = self.ticks_left.saturating_sub(passed);
        if self.ticks_left == 0 {
            self.next_key = next_key.or(self.next_key);
        }
    }

    /// Whether [`Self::mark`] would change the op. The mark of an earlier absence stays.
    pub(super) fn concerns(&self, op: &Op) -> bool {
        self.ticks_left > 0
            && matches!(&op.action, Action::Put { key: Some(key), .. } if key.since.is_none())
    }

    /// Marks a keyed put during an absence.
    pub(super) fn mark(&self, op: &mut Op) {
        if self.concerns(op)
            && let Action::Put { key: Some(key), .. } = &mut op.action
        {
            key.since = self.next_key;
        }
    }
}
