//! Which version of beanpole knows which level.

use beanpole_queue::Level;
use serde::{Deserialize, Serialize};

/// The version of this beanpole.
pub const VERSION: &str = env!("CARGO_PKG_VERSION");

/// What a member says of itself in its hello.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberInfo {
    /// Where its clients connect.
    pub client_address: String,
    /// Which beanpole it runs.
    pub version: String,
}

/// The first version that knows each level from the floor on.
const KNOWN_SINCE: [(Level, [u64; 3]); 2] = [(Level::FLOOR, [0, 7, 0]), (Level::NEWEST, [0, 8, 0])];

/// The oldest release that works with this one.
const OLDEST_VERSION: &str = "0.7.0";

/// The step that brings a cluster to [`Level::FLOOR`] while it serves.
pub const FLOOR_FIX: &str = "upgrade the older members to 0.7.0, and run \"beanpole cluster finish-upgrade\" on one of them";

/// An agent, a Rust client or a remote command is older than the last release.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "members of beanpole {VERSION} do not serve clients before {OLDEST_VERSION}: upgrade beanpole on the client's \
     host to {VERSION}"
)]
pub struct ClientTooOld;

impl ClientTooOld {
    /// Checks the version that a client has reported. The oldest ones report none.
    ///
    /// # Errors
    ///
    /// If it is too old.
    pub fn check(version: Option<&str>) -> Result<(), Self> {
        version.is_some_and(|it| known_by(it) >= Level::FLOOR).then_some(()).ok_or(Self)
    }
}

/// A member is too old for the level of its cluster.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "{who} runs beanpole {version}, which does not support the cluster's level {level}: upgrade it \
     to the version of the other members"
)]
pub struct TooOld {
    who: String,
    version: String,
    level: u32,
}

impl TooOld {
    /// Checks whether `version` knows the level that is needed.
    ///
    /// # Errors
    ///
    /// If it is too old.
    pub fn check(who: impl FnOnce() -> String, version: &str, needed: Level) -> Result<(), Self> {
        match known_by(version) >= needed {
            true => Ok(()),
            false => Err(Self { who: who(), version: version.to_owned(), level: needed.0 }),
        }
    }
}

/// The greatest level that a version knows. Anything before the floor is taken to know only the first.
pub fn known_by(version: &str) -> Level {
    let numbers: Vec<u64> = version.split('.').map_while(|number| number.parse().ok()).collect();
    let known = KNOWN_SINCE.iter().filter(|(_, since)| numbers[..] >= since[..]);
    known.map(|(level, _)| *level).max().unwrap_or(Level::FIRST)
}
