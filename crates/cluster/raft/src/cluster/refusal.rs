//! Why an operator's request was refused or did not complete. `beanpole cluster` prints these
//! messages.

use std::time::Duration;

use tokio::time::timeout;

use beanpole_coordination::versions::TooOld;
use beanpole_link as link;
use beanpole_protocol::admin::Reply;
use beanpole_queue::LIMIT_MAX;

/// How long to wait for a new leader to establish contact with the other members.
pub(super) const LEADER_TIMEOUT: Duration = Duration::from_secs(2);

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
}

impl Refusal {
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
        Self::Refused { reason: refusal.to_string(), is_under_way }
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
