//! A member as the log knows it.

use std::collections::BTreeMap;
use std::ops::Range;

use beanpole_planted::{self as planted, Bug};
use serde::{Deserialize, Serialize};

use super::session::PersistedSession;
use super::table::Recorded;
use crate::ids::{ConnectionNumber, Incarnation, LogicalTime, OpNumber};

/// What a checkpoint keeps of a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PersistedMember {
    pub(crate) incarnation: Incarnation,
    /// The last op of this incarnation that was applied.
    pub(crate) last: OpNumber,
    pub(crate) state: MemberState,
    pub(crate) responsiveness: Responsiveness,
    /// When the sessions of earlier incarnations end.
    pub(crate) grace_until: Option<LogicalTime>,
}

/// The state of a member's present incarnation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum MemberState {
    Living,
    /// It is over, and another one may begin.
    Over,
    /// It is over, and the member was removed.
    Removed,
}

/// Whether the leader is in contact with a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Responsiveness {
    Heard,
    Silent,
    /// It responds again. Its waiters with a sequence number in `from..before` have yet to be
    /// revisited. Later ones found no ready job when they started to wait.
    Returning {
        from: u64,
        before: u64,
    },
}

/// A member, with counts over the sessions of its present incarnation that are not ending.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Member {
    pub(crate) persisted: PersistedMember,
    pub(crate) sessions: u64,
    pub(crate) producers: u64,
    pub(crate) workers: u64,
    /// The sessions that wait for a job, in order of waiting.
    pub(crate) waiters: BTreeMap<u64, ConnectionNumber>,
}

impl Recorded for Member {
    type Persisted = PersistedMember;

    fn persisted(&self) -> PersistedMember {
        self.persisted
    }
}

impl PersistedMember {
    pub(crate) fn new(incarnation: Incarnation, state: MemberState) -> Self {
        Self {
            incarnation,
            last: OpNumber(0),
            state,
            responsiveness: Responsiveness::Heard,
            grace_until: None,
        }
    }

    /// Whether this is the present incarnation, and not over.
    pub(crate) fn is_alive(&self, incarnation: Incarnation) -> bool {
        self.incarnation == incarnation && self.state == MemberState::Living
    }
}

impl Responsiveness {
    /// The sequences of the member's waiters that are passed over.
    pub(crate) fn passed_over(self) -> Range<u64> {
        match self {
            Self::Silent if planted::is(Bug::SilentServed) => 0..0,
            Self::Heard => 0..0,
            Self::Silent => 0..u64::MAX,
            Self::Returning { from, before } => from..before,
        }
    }
}

impl Member {
    pub(crate) fn new(persisted: PersistedMember) -> Self {
        Self { persisted, sessions: 0, producers: 0, workers: 0, waiters: BTreeMap::new() }
    }

    /// Adds a session to the counts. `waiters` does not change.
    pub(crate) fn add(&mut self, session: &PersistedSession) {
        self.sessions += 1;
        self.producers += u64::from(session.producer);
        self.workers += u64::from(session.worker);
    }

    /// Removes a session that does not wait from the counts.
    pub(crate) fn remove(&mut self, session: &PersistedSession) {
        self.sessions -= 1;
        self.producers -= u64::from(session.producer);
        self.workers -= u64::from(session.worker);
    }
}
