//! The level: one number that says which rules of the queue are in force.
//!
//! During an upgrade, members of several versions work side by side, and all of them must come to the
//! same state. So the level in the state chooses between an old rule and a new one, and whether a
//! record is written that older versions do not understand: `if self.level >= Level(2)`. The leader
//! raises the level when all members know the next one.
//!
//! A new rule gets a row here. If the last row was released, it is a new level: [`Level::NEWEST`], the
//! format of a data directory, the version in `Cargo.toml` and the table of versions rise together,
//! which the compiler and a test see to.
//!
//! | Level | From then on |
//! |---|---|
//! | 1 | |
//! | 2 | jobs of an ended session go back in order of reservation, before that in order of deadlines; tubes have rules, and operators change jobs |
//! | 3 | bulk commands carry a precondition (`OperatorIf`); an operator's pause keeps its tube, and clients cannot shorten it; a job on a `failed_to` cycle is buried; jobs record when they became ready, so `expire` ignores a delay that ended early; new rules reach many tubes in slices; `touch` does not change the order of reservation; ops of restricted clients carry their permitted tubes; early ops; tokens and invitations; workers identify themselves; jobs that a rule buries or moves have a failure record, and can be retried; the rules `backoff` and `schedule_zone`; schedules record their last run |
//! | 4 | no new rules yet |

use serde::{Deserialize, Serialize};

/// A number that rises by one with each set of rules and records that is added.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Level(pub u32);

impl Level {
    /// The level of a state that has no record of one.
    pub const FIRST: Self = Self(1);

    /// The greatest that this version knows.
    pub const NEWEST: Self = Self(4);

    /// Whether a queue that is rebuilt from a backup or a damaged directory starts at this level. Jobs can expire
    /// before it would raise its level, and would get no failure record.
    pub(crate) fn is_kept_by_recovery(self) -> bool {
        self >= Self(3)
    }

    /// The one after this, if this version knows it.
    pub fn next(self) -> Option<Self> {
        (self < Self::NEWEST).then_some(Self(self.0 + 1))
    }
}
