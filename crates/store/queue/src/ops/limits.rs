//! The limits on tubes, watches, reserved jobs and sessions, and their changes.

use serde::{Deserialize, Serialize};

/// The default limit of tubes.
pub const TUBES_MAX_DEFAULT: u64 = 100_000;

/// The default limit of watches: pairs of a session and a tube that it watches.
pub const WATCHES_MAX_DEFAULT: u64 = 500_000;

/// The default limit of reserved jobs.
pub const RESERVED_JOBS_MAX_DEFAULT: u64 = 100_000;

/// The default limit of sessions.
pub const SESSIONS_MAX_DEFAULT: u64 = 100_000;

/// The largest value that a limit can be set to. With it, estimates of memory stay within 64 bits, and
/// programs that read JSON numbers as doubles get it exactly.
///
/// The log may hold larger values from older releases. The state keeps them, and estimates use this one
/// instead.
pub const LIMIT_MAX: u64 = 1_000_000_000_000_000;

/// The limits, or how much of each is used.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Limits {
    /// Tubes. `default`, which exists at any limit, is not counted.
    pub tubes: u64,
    /// Pairs of a session and a tube that it watches. Those with `default` are not counted: each
    /// session begins with one, so that the limit of sessions bounds them.
    pub watches: u64,
    /// Reserved jobs.
    pub reserved_jobs: u64,
    /// Connections that have sent a command which changes something. One that has ended counts until
    /// all its jobs are given back.
    pub sessions: u64,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            tubes: TUBES_MAX_DEFAULT,
            watches: WATCHES_MAX_DEFAULT,
            reserved_jobs: RESERVED_JOBS_MAX_DEFAULT,
            sessions: SESSIONS_MAX_DEFAULT,
        }
    }
}

/// New values for some [`Limits`]; the others stay as they are.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[expect(missing_docs, reason = "each field is the limit of that name")]
pub struct LimitsChange {
    pub tubes: Option<u64>,
    pub watches: Option<u64>,
    pub reserved_jobs: Option<u64>,
    pub sessions: Option<u64>,
}

impl LimitsChange {
    /// `limits` with this change.
    pub fn of(self, limits: Limits) -> Limits {
        Limits {
            tubes: self.tubes.unwrap_or(limits.tubes),
            watches: self.watches.unwrap_or(limits.watches),
            reserved_jobs: self.reserved_jobs.unwrap_or(limits.reserved_jobs),
            sessions: self.sessions.unwrap_or(limits.sessions),
        }
    }

    /// The first limit that is larger than [`LIMIT_MAX`].
    pub fn too_large(self) -> Option<u64> {
        let Self { tubes, watches, reserved_jobs, sessions } = self;
        let named = [tubes, watches, reserved_jobs, sessions].into_iter().flatten();
        named.max().filter(|limit| *limit > LIMIT_MAX)
    }
}

impl Limits {
    /// The limits, in the order of their fields.
    pub fn all(&self) -> [u64; 4] {
        [self.tubes, self.watches, self.reserved_jobs, self.sessions]
    }
}
