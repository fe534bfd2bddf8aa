//! A session, and the lease of one that outlives its connection.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use serde::{Deserialize, Serialize};

use super::outcome::KeptOutcome;
use super::table::Recorded;
use crate::ids::{JobId, LogicalTime, SessionId, TubeId};
use crate::log::{TokenHash, Turn};

/// What a checkpoint keeps of a session.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PersistedSession {
    pub(crate) used: TubeId,
    /// In the order of watching, disturbed by ignoring. Not empty unless the session is closing.
    pub(crate) watched: Vec<TubeId>,
    pub(crate) turn: Turn,
    pub(crate) blocked_by: BlockedBy,
    pub(crate) producer: bool,
    pub(crate) worker: bool,
    /// It has ended; what it holds is being released.
    pub(crate) closing: bool,
    /// Of a leased session, until it ends.
    pub(crate) lease: Option<Box<Lease>>,
}

/// What a session waits for, if for anything.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum BlockedBy {
    Nothing,
    /// A reserve; the sequence is the order of waiting in the whole state.
    Reserve {
        sequence: u64,
        until: Option<LogicalTime>,
    },
    /// A kick that goes on as a continuation.
    Kick,
}

/// A session and the jobs it holds, in order of their deadlines.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Session {
    pub(crate) persisted: PersistedSession,
    pub(crate) reserved: BTreeSet<(LogicalTime, JobId)>,
}

/// What makes a session a leased one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Lease {
    pub(crate) token: TokenHash,
    pub(crate) millis: u32,
    pub(crate) state: SessionState,
    /// The greatest number of an op that was applied; 0 when none was yet.
    pub(crate) last: u64,
    /// The op that waits, if one does.
    pub(crate) waiting: Option<u64>,
    /// What ops came to that the client may not know, by their numbers, in order.
    pub(crate) kept: VecDeque<(u64, KeptOutcome)>,
}

/// Whose a leased session is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum SessionState {
    /// A connection's.
    Attached(SessionId),
    /// Nobody's, and it ends at a time.
    Detached { until: LogicalTime },
}

/// Where leased sessions are found.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Leases {
    pub(crate) by_token: BTreeMap<TokenHash, SessionId>,
    pub(crate) by_connection: BTreeMap<SessionId, SessionId>,
}

impl Recorded for Session {
    type Persisted = PersistedSession;

    fn persisted(&self) -> PersistedSession {
        self.persisted.clone()
    }
}

impl PersistedSession {
    pub(crate) fn is_blocked(&self) -> bool {
        self.blocked_by != BlockedBy::Nothing
    }

    /// Whether it is as an ended session is.
    pub(crate) fn has_let_go(&self) -> bool {
        self.watched.is_empty()
            && self.used == TubeId::DEFAULT
            && !self.is_blocked()
            && self.lease.is_none()
    }

    /// The connection whose session it is; `None` while a leased one has none, or has ended.
    pub(crate) fn connection_of(&self, id: SessionId) -> Option<SessionId> {
        if id.is_leased() { self.lease.as_ref()?.connection() } else { Some(id) }
    }
}

impl Session {
    pub(crate) fn new(persisted: PersistedSession) -> Self {
        Self { persisted, reserved: BTreeSet::new() }
    }

    /// Makes the ops behind the present one wait.
    pub(crate) fn block(&mut self, by: BlockedBy) {
        self.persisted.blocked_by = by;
        self.persisted.turn = Turn(self.persisted.turn.0.wrapping_add(1));
    }
}

/// The most outcomes that are kept for one session, the latest: a client has no more commands under
/// way.
pub const KEPT_OUTCOMES_MAX: usize = 32;

/// For how many outcomes the room is kept when there are none.
const KEPT_ROOM: usize = 4;

impl Lease {
    /// The connection, if it is attached to one.
    pub(crate) fn connection(&self) -> Option<SessionId> {
        match self.state {
            SessionState::Attached(connection) => Some(connection),
            SessionState::Detached { .. } => None,
        }
    }

    /// Keeps what an op came to.
    pub(crate) fn keep(&mut self, number: u64, outcome: KeptOutcome) {
        if self.kept.len() == KEPT_OUTCOMES_MAX {
            self.kept.pop_front();
        }
        self.kept.push_back((number, outcome));
    }

    /// The client knows what all ops up to this number came to.
    pub(crate) fn forget(&mut self, answered: u64) {
        while self.kept.front().is_some_and(|(number, _)| *number <= answered) {
            self.kept.pop_front();
        }
        // Most clients have one command under way, and so many have none.
        if self.kept.is_empty() {
            self.kept.shrink_to(KEPT_ROOM);
        }
    }
}
