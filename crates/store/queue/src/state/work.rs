//! The work quota of one log entry, and the outcomes that the entry has produced so far.
//!
//! The unit is the *move*: one change of a job's state, or work of similar cost.

use super::outcome::Outcome;
use crate::ids::SessionId;

/// The most jobs that one log entry may move in bulk: by kicks, by timers, and when pauses or
/// sessions end. Ops on single jobs do not count. The remainder continues in the next entry,
/// because moving a million jobs at once would stall a member for about a second.
pub const WORK_QUOTA_JOBS: u32 = 1024;

/// The most bytes of bodies that those moves may deliver in one entry, because bodies stay in
/// memory until clients read them. Two or three very large bodies can exceed it.
pub const HANDED_OUT_BYTES_MAX: u64 = 4 << 20;

/// A delivered body costs one extra move per this many bytes.
const MOVE_BYTES: u64 = HANDED_OUT_BYTES_MAX / WORK_QUOTA_JOBS as u64;

/// The end of a wait costs one extra move per this many watched tubes.
const MOVE_WATCHES: u64 = 16;

/// The most moves that one delivery costs. It is less than half of the quota, so that a timer which
/// delivers a large body still leaves a move for continuations.
const BODY_MOVES_MAX: u64 = WORK_QUOTA_JOBS as u64 / 2 - 1;

/// The progress of the entry that is being applied.
#[derive(Debug, Default)]
pub(crate) struct Work {
    /// The remaining quota.
    pub(crate) moves_left: u32,
    /// The limit of the entry's [`HoldTimers`](crate::Part::HoldTimers), if it has one.
    pub(crate) waiting_jobs_max: Option<u32>,
    /// Outcomes that have not been passed to the observer yet.
    pub(crate) outcomes: Vec<(SessionId, Outcome)>,
    /// The outcomes, by connection, that wait for an unreadable body or behind one. The next step delivers them.
    pub(crate) held: Vec<(SessionId, Outcome)>,
}

impl Work {
    /// Charges moves to the quota. The last step may cost more than is left.
    pub(crate) fn spend(&mut self, moves: u32) {
        self.moves_left = self.moves_left.saturating_sub(moves);
    }

    /// Charges the delivery of a body of this size, to a waiter that leaves the wait queues of this many tubes.
    pub(crate) fn spend_delivery(&mut self, bytes: u64, watches: u64) {
        let moves = (bytes / MOVE_BYTES + watches / MOVE_WATCHES).min(BODY_MOVES_MAX);
        self.spend(u32::try_from(moves).expect("it is less than the quota"));
    }

    pub(crate) fn is_used_up(&self) -> bool {
        self.moves_left == 0
    }
}
