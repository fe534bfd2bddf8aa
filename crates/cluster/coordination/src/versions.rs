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

/// The first version that knows each level.
const KNOWN_SINCE: [(Level, [u64; 3]); 6] = [
    (Level(2), [0, 2, 0]),
    (Level(3), [0, 3, 0]),
    (Level(4), [0, 4, 0]),
    (Level(5), [0, 5, 0]),
    (Level(6), [0, 6, 0]),
    (Level(7), [0, 7, 0]),
];

/// A newcomer of this version closes the link when it is asked for its version.
pub const FIRST_VERSION: &str = "0.1.0";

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

/// The greatest level that a version knows. Anything but a release is taken to know only the first.
pub fn known_by(version: &str) -> Level {
    let numbers: Vec<u64> = version.split('.').map_while(|number| number.parse().ok()).collect();
    let known = KNOWN_SINCE.iter().filter(|(_, since)| numbers[..] >= since[..]);
    known.map(|(level, _)| *level).max().unwrap_or(Level::FIRST)
}
