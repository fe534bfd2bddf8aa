//! The defaults and limits of a server's settings.
//!
//! [`ServerBuilder`](crate::ServerBuilder) and the `beanpole` program both take them from here, so they agree.

use std::ops::RangeInclusive;
use std::time::Duration;

use beanpole_raft::Timing;

/// beanstalkd's port.
pub const PORT_DEFAULT: u16 = 11_300;

/// beanstalkd's maximum size of a job body, bytes.
pub const JOB_SIZE_MAX_DEFAULT: u32 = 65_535;

/// The largest possible body, bytes. A job is one log record, and is in memory several times on its way.
pub const JOB_SIZE_MAX_LIMIT: u64 = 64 << 20;

/// A body can have at most this part of the memory budget: 1/32.
const JOB_PER_MEMORY: u64 = 32;

/// The default maximum size of a log segment, bytes.
pub const SEGMENT_SIZE_MAX_DEFAULT: u64 = 64 << 20;

/// The least size of a log segment, bytes.
pub const SEGMENT_SIZE_MAX_FLOOR: u64 = 1 << 20;

/// The least free disk space that puts must leave, bytes, and also the default. With less, commands that empty the
/// queue could not be logged.
pub const DISK_FREE_MIN_FLOOR: u64 = 8 << 20;

/// The least growth of the log between checkpoints, bytes. With less, the server would write them most of the time.
pub const CHECKPOINT_LOG_MIN_FLOOR: u64 = 1 << 20;

/// The same in ops.
pub const CHECKPOINT_OPS_MAX_FLOOR: u64 = 1000;

/// The range of every time in [`Timing`], milliseconds.
pub const TIME_MS: RangeInclusive<u64> = 10..=600_000;

/// The largest job size that a memory budget allows. Both are in bytes.
pub fn job_size_most(memory: u64) -> u64 {
    JOB_SIZE_MAX_LIMIT.min(memory / JOB_PER_MEMORY)
}

/// A time that is so short that a healthy cluster would have elections.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TooShort {
    /// Its key in the configuration file.
    pub key: &'static str,
    /// Its value.
    pub value: Duration,
    /// What it must exceed, in words.
    pub of: &'static str,
    /// The value of that.
    pub least: Duration,
}

/// The first time that is too short in relation to another. All must be within [`TIME_MS`].
pub fn too_short(timing: &Timing) -> Option<TooShort> {
    // openraft checks every 13/64 of a heartbeat interval whether a heartbeat is due.
    let late = timing.heartbeat + timing.heartbeat * 13 / 64;
    let rules = [
        ("cluster.election_min_ms", timing.election_min, "heartbeat_ms plus timer jitter", late),
        ("cluster.election_max_ms", timing.election_max, "election_min_ms", timing.election_min),
        ("cluster.silent_after_ms", timing.silent_after, "heartbeat_ms plus timer jitter", late),
        ("cluster.lease_ms", timing.lease, "twice election_max_ms", timing.election_max * 2),
    ];
    let rules = rules.map(|(key, value, of, least)| TooShort { key, value, of, least });
    rules.into_iter().find(|rule| rule.value <= rule.least)
}

/// Whether jobs would become ready again while an unreachable member may still serve the clients that hold them.
pub fn releases_too_early(timing: &Timing) -> bool {
    timing.silent_release && timing.dead_after <= timing.lease_seen_from_outside()
}

/// Whether HOST:PORT means all interfaces, so that it cannot be advertised to other members.
pub fn is_wildcard(address: &str) -> bool {
    ["0.0.0.0:", "[::]:"].iter().any(|front| address.starts_with(front))
}
