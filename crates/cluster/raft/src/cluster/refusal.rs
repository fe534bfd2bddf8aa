//! Why an operator's request was refused or did not complete. `beanpole cluster` prints these
//! messages.

use std::time::Duration;

use tokio::time::timeout;

use beanpole_coordination::versions::TooOld;
use beanpole_link as link;
use beanpole_protocol::admin::{RefusalKind, Reply};
use beanpole_queue::LIMIT_MAX;

/// The interval at which a condition is polled.
pub(super) const POLL: Duration = Duration::from_millis(10);

/// Why a request was refused or did not complete.
#[derive(Debug, thiserror::Error)]
#[expect(missing_docs, reason = "each variant has its message")]
pub enum Refusal {
    #[error("no leader: try again when a majority of the members is up")]
    NoLeader,
    #[error(
        "no quorum: cannot confirm that this member is up to date. Pass --stale to back up its \
         local state"
    )]
    Unconfirmed,
    #[error("member {0} was the leader but has lost its quorum: bring another member back first")]
    NoMajority(u64),
    #[error(
        "no quorum: member {other} is unreachable: start it again. If its disk is lost, {way_on}"
    )]
    OtherMissing { other: u64, way_on: String },
    #[error(
        "this server is standalone, with no [cluster] table: add one (listen, secret_file) and \
         restart it"
    )]
    NoTable,
    #[error("the leader, member {0}, does not respond: try again in a moment")]
    LeaderSilent(u64),
    #[error("the leader has changed: try again")]
    Moved,
    #[error("another change is in progress: try again when it has finished")]
    Busy,
    #[error("there is no member {0}")]
    Unknown(u64),
    #[error("{0} is already member {1}")]
    AlreadyThere(String, u64),
    #[error("{address} is already member {newcomer}: `beanpole cluster remove {member}` is enough")]
    BothThere { address: String, newcomer: u64, member: u64 },
    #[error("invalid address {0}: expected HOST:PORT")]
    NoAddress(String),
    #[error("cannot add {address}: {source}{}", checks_after(source))]
    Join { address: String, source: link::DialError },
    #[error(
        "{address} is member {member}, which was permanently removed: empty its data directory \
         and start it again first"
    )]
    WasRemoved { address: String, member: u64 },
    #[error(
        "member {member} at {address} is unreachable: start it again (with an empty data \
         directory, if its disk is lost), then try again"
    )]
    Away { address: String, member: u64 },
    #[error(transparent)]
    TooOld(#[from] TooOld),
    #[error(
        "cannot assign a member id to {address}: {source}; check that it is running, then try again"
    )]
    Welcome { address: String, source: link::LinkError },
    #[error(
        "{address}, member {member}, {progress}; it becomes a voter when it has caught up: run \
         the command again"
    )]
    CatchingUp { address: String, member: u64, progress: String },
    #[error("member {0} is the only voter and cannot be removed")]
    LastVoter(u64),
    #[error(
        "member {member} is the only voter and cannot be replaced directly: run `beanpole cluster add {address}` \
         first, and then `beanpole cluster remove {member}`"
    )]
    ReplacesLastVoter { member: u64, address: String },
    #[error("cannot transfer leadership: no other voter is reachable")]
    NoSuccessor,
    #[error(
        "quorum would be lost: only {up} of the {voters} remaining voters are reachable and \
         caught up. Bring another member back first"
    )]
    Majority { up: usize, voters: usize },
    #[error("member {0} is unreachable")]
    NotHeard(u64),
    #[error("member {0} is unreachable or lagging")]
    NotInStep(u64),
    #[error("{0} timed out and may still complete: run the command again")]
    TimedOut(&'static str),
    #[error("{0} is too large for a limit: the maximum is {LIMIT_MAX}")]
    LimitTooLarge(u64),
    #[error(
        "the leader did not confirm in time, so the jobs may or may not have been put: check the \
         tube before you try again"
    )]
    Uncertain,
    #[error("{0}")]
    Request(String),
    #[error("this requires all members to support level {needed}: {way_on}")]
    LevelTooLow { needed: u32, way_on: String },
    #[error("Raft rejected the change: {0}; run the command again")]
    Log(String),
    #[error("member {lost} was permanently removed, but the rest of the change failed: {rest}")]
    OnlyRemoved { lost: u64, rest: Box<Self> },
    #[error(
        "member {member} has a damaged file ({cause}). It is repairing itself: retry in a few minutes"
    )]
    Repairing { member: u64, cause: String },
    #[error(
        "member {member} has a damaged file ({cause}). `beanpole cluster status` says what to do"
    )]
    RepairBlocked { member: u64, cause: String },
    #[error("the token that this host got was revoked: {way_on}")]
    HostRevoked { way_on: &'static str },
}

impl Refusal {
    /// It has no wildcard, so that each new refusal needs a decision.
    fn kind(&self) -> RefusalKind {
        match self {
            Self::LeaderSilent(_) | Self::Moved | Self::TimedOut(_) | Self::Uncertain => {
                RefusalKind::Uncertain
            }
            Self::OnlyRemoved { rest, .. } => rest.kind(),
            Self::Repairing { .. } => RefusalKind::Repairing,
            Self::RepairBlocked { .. } => RefusalKind::RepairBlocked,
            Self::HostRevoked { .. } => RefusalKind::HostRevoked,
            Self::NoLeader
            | Self::Unconfirmed
            | Self::NoMajority(_)
            | Self::OtherMissing { .. }
            | Self::NoTable
            | Self::Busy
            | Self::Unknown(_)
            | Self::AlreadyThere(..)
            | Self::BothThere { .. }
            | Self::NoAddress(_)
            | Self::Join { .. }
            | Self::WasRemoved { .. }
            | Self::Away { .. }
            | Self::TooOld(_)
            | Self::Welcome { .. }
            | Self::CatchingUp { .. }
            | Self::LastVoter(_)
            | Self::ReplacesLastVoter { .. }
            | Self::NoSuccessor
            | Self::Majority { .. }
            | Self::NotHeard(_)
            | Self::NotInStep(_)
            | Self::LimitTooLarge(_)
            | Self::Request(_)
            | Self::LevelTooLow { .. }
            | Self::Log(_) => RefusalKind::Other,
        }
    }

    pub(super) fn of_log(error: impl std::fmt::Display) -> Self {
        Self::Log(error.to_string())
    }
}

/// The next step if nothing has answered at a new member's address. The other errors name their cause.
fn checks_after(error: &link::DialError) -> &'static str {
    use link::DialError::{Io, Refused, RefusedAtCachedAddress, TimedOut, Unresolved};
    match error {
        Refused | RefusedAtCachedAddress | TimedOut | Unresolved(_) | Io(_) => {
            ". Check that this is the new member's own address (--address of `join`), that its server is running, \
             and that no firewall blocks the port"
        }
        _ => "",
    }
}

impl From<Refusal> for Reply {
    fn from(refusal: Refusal) -> Self {
        let is_under_way = matches!(refusal, Refusal::CatchingUp { .. });
        Self::Refused { reason: refusal.to_string(), is_under_way, kind: refusal.kind() }
    }
}

impl From<String> for Refusal {
    fn from(reason: String) -> Self {
        Self::Request(reason)
    }
}

/// Polls `condition` until it is true. Returns false if `limit` elapses first.
pub async fn until(limit: Duration, condition: impl Fn() -> bool) -> bool {
    let wait = async {
        while !condition() {
            tokio::time::sleep(POLL).await;
        }
    };
    timeout(limit, wait).await.is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Commands of 0.7.0 decide by the reason, and its members drop the kind when they pass a refusal on.
    #[test]
    fn the_reason_alone_gives_the_last_release_the_same_kind() {
        let cause = String::new;
        for (refusal, expected) in [
            (Refusal::LeaderSilent(1), RefusalKind::Uncertain),
            (Refusal::Moved, RefusalKind::Uncertain),
            (Refusal::TimedOut("the change"), RefusalKind::Uncertain),
            (Refusal::Uncertain, RefusalKind::Uncertain),
            (
                Refusal::OnlyRemoved { lost: 2, rest: Box::new(Refusal::Moved) },
                RefusalKind::Uncertain,
            ),
            (Refusal::Repairing { member: 1, cause: cause() }, RefusalKind::Repairing),
            (Refusal::RepairBlocked { member: 1, cause: cause() }, RefusalKind::RepairBlocked),
            (Refusal::HostRevoked { way_on: "join again" }, RefusalKind::HostRevoked),
            (Refusal::NoLeader, RefusalKind::Other),
        ] {
            let reply = Reply::from(refusal);
            assert_eq!(reply.refusal_kind(), Some(expected), "{reply:?}");
            let without_kind = serde_json::to_vec(&reply).expect("it has only strings");
            assert_eq!(beanpole_json::decode_reply(&without_kind).expect("it is a reply"), reply);
        }
    }
}
