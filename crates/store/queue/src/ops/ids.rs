//! The ids in the log: members, connections, tubes, jobs, and logical time.

use std::time::Duration;

use serde::{Deserialize, Serialize};

/// A member of the cluster. The number is never used again, even after a removal.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub struct MemberId(pub u64);

impl MemberId {
    /// The member part of leased sessions, which belong to no member.
    pub const NOBODY: Self = Self(u64::MAX);
}

/// An incarnation of a member: its process from one start to the next. The counter is raised and synced
/// before the member sends anything.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub struct Incarnation(pub u64);

/// The number of an op within its member's incarnation, from 1.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub struct OpNumber(pub u64);

/// A connection of one incarnation of a member. Never used twice in that incarnation.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub struct ConnectionNumber(pub u64);

/// A job, from 1, in order of insertion, without gaps. Never used again.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub struct JobId(pub u64);

/// A tube, in order of creation. Never used again: a tube that is created anew under its old name has
/// another id.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct TubeId(pub u64);

impl TubeId {
    /// The tube that always exists.
    pub const DEFAULT: Self = Self(0);

    /// The plain number.
    pub fn number(self) -> u64 {
        self.0
    }
}

/// A connection as the log knows it.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub struct SessionId {
    /// The member that holds the connection.
    pub member: MemberId,
    /// The incarnation of that member.
    pub incarnation: Incarnation,
    /// The connection in that incarnation.
    pub connection: ConnectionNumber,
}

impl SessionId {
    /// The id of a leased session.
    pub fn leased(number: u64) -> Self {
        let connection = ConnectionNumber(number);
        Self { member: MemberId::NOBODY, incarnation: Incarnation(0), connection }
    }

    /// Whether the session is leased, and so not bound to one connection.
    pub fn is_leased(self) -> bool {
        self.member == MemberId::NOBODY
    }
}

/// Nanoseconds of logical time since the cluster began. Never goes back.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub struct LogicalTime(pub u64);

impl LogicalTime {
    /// This time and `duration` more, at most the end of time.
    pub fn after(self, duration: Duration) -> Self {
        let nanos = u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX);
        Self(self.0.saturating_add(nanos))
    }

    /// This time less `duration`, at least the beginning of time.
    pub fn before(self, duration: Duration) -> Self {
        let nanos = u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX);
        Self(self.0.saturating_sub(nanos))
    }

    /// How long after `earlier` this is; zero when it is not.
    pub fn since(self, earlier: Self) -> Duration {
        Duration::from_nanos(self.0.saturating_sub(earlier.0))
    }
}

/// The SHA-256 of the token of a leased session. The token itself is in neither the state nor the log.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct TokenHash(pub [u8; 32]);

impl std::fmt::Debug for TokenHash {
    /// Shows the first bytes only: enough to tell sessions apart, and no help in finding the token.
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let [first, second, ..] = self.0;
        write!(formatter, "TokenHash({first:02x}{second:02x}..)")
    }
}
