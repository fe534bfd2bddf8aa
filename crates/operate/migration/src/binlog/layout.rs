//! The bytes of a record. beanstalkd writes C structs as they are in memory, so they depend on its
//! version and on the kind of machine.

use beanpole_system::bytes_at::{u32_at, u64_at};

/// Where the fields of the struct are if 64-bit numbers are at multiples of 8: on all 64-bit
/// machines, and on 32-bit ARM.
const ALIGNED: Offsets =
    Offsets { delay: 16, ttr: 24, body: 32, created: 40, deadline: 48, counts: 56, state: 76 };

/// The same for multiples of 4: on 32-bit x86.
const PACKED: Offsets =
    Offsets { delay: 12, ttr: 20, body: 28, created: 32, deadline: 40, counts: 48, state: 68 };

/// No beanstalkd gives out so many ids.
const ID_MAX: u64 = 1 << 48;

const NANOS_PER_SECOND: u64 = 1_000_000_000;

/// What beanstalkd 1.4 stores for a TTR of 0. Later versions keep it when they convert the log.
const OLD_TTR_MIN_NANOS: u64 = 1000;

/// How one kind of beanstalkd writes records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Layout {
    /// The version in the first bytes of a file.
    pub(super) version: u32,
    /// The length of the number before the tube's name, bytes.
    pub(super) prefix_bytes: usize,
    /// The length of the struct, bytes.
    pub(super) facts_bytes: usize,
    /// A unit of the times in it, nanoseconds.
    unit_nanos: u64,
    offsets: Offsets,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Offsets {
    delay: usize,
    ttr: usize,
    body: usize,
    created: usize,
    deadline: usize,
    counts: usize,
    state: usize,
}

/// All known layouts. Where nothing else decides, the first one of a version is used.
pub(super) const LAYOUTS: [Layout; 5] = [
    layout(7, 4, 80, ALIGNED),
    layout(7, 4, 72, PACKED),
    layout(5, 8, 77, ALIGNED),
    layout(5, 4, 69, PACKED),
    layout(5, 4, 77, ALIGNED),
];

const fn layout(version: u32, prefix_bytes: usize, facts_bytes: usize, offsets: Offsets) -> Layout {
    let unit_nanos = if version == 5 { 1000 } else { 1 };
    Layout { version, prefix_bytes, facts_bytes, unit_nanos, offsets }
}

/// What a record says about its job. The fields without a comment are those of `stats-job`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Facts {
    pub(crate) id: u64,
    pub(crate) priority: u32,
    /// Seconds.
    pub(crate) delay: u32,
    /// Seconds.
    pub(crate) ttr: u32,
    /// The length of the body with its CR LF, bytes.
    pub(super) body_bytes: u32,
    /// Since 1970, nanoseconds.
    pub(crate) created: u64,
    /// When a delayed job becomes ready, since 1970, nanoseconds. Means nothing for others.
    pub(crate) deadline: u64,
    pub(crate) reserves: u32,
    pub(crate) timeouts: u32,
    pub(crate) releases: u32,
    pub(crate) buries: u32,
    pub(crate) kicks: u32,
    pub(crate) state: State,
}

/// The state of a job after a restart of beanstalkd: a reserved job is ready again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum State {
    Deleted,
    Ready,
    Delayed,
    Buried,
}

impl Layout {
    /// Reads the struct.
    ///
    /// # Errors
    ///
    /// What is wrong with it.
    pub(super) fn facts(&self, bytes: &[u8]) -> Result<Facts, &'static str> {
        let at = &self.offsets;
        let id = u64_at(bytes, 0);
        if !(1..=ID_MAX).contains(&id) {
            return Err("invalid job id");
        }
        let state = match bytes[at.state] {
            0 => State::Deleted,
            1 | 2 => State::Ready,
            3 => State::Buried,
            4 => State::Delayed,
            _ => return Err("unknown job state"),
        };
        let body_bytes = u32_at(bytes, at.body);
        if !(2..=i32::MAX as u32).contains(&body_bytes) {
            return Err("invalid body length");
        }
        let ttr = match self.time(bytes, at.ttr) {
            OLD_TTR_MIN_NANOS => Some(1),
            _ => self.seconds(bytes, at.ttr),
        };
        let count = |number: usize| u32_at(bytes, at.counts + 4 * number);
        Ok(Facts {
            id,
            priority: u32_at(bytes, 8),
            delay: self
                .seconds(bytes, at.delay)
                .ok_or("a delay is not a whole number of seconds")?,
            ttr: ttr.filter(|ttr| *ttr > 0).ok_or("a TTR is not a whole number of seconds")?,
            body_bytes,
            created: self.time(bytes, at.created),
            deadline: self.time(bytes, at.deadline),
            reserves: count(0),
            timeouts: count(1),
            releases: count(2),
            buries: count(3),
            kicks: count(4),
            state,
        })
    }

    /// A duration. Clients can only give whole seconds.
    fn seconds(&self, bytes: &[u8], at: usize) -> Option<u32> {
        let (length, second) = (u64_at(bytes, at), NANOS_PER_SECOND / self.unit_nanos);
        if length % second == 0 { u32::try_from(length / second).ok() } else { None }
    }

    fn time(&self, bytes: &[u8], at: usize) -> u64 {
        u64_at(bytes, at).saturating_mul(self.unit_nanos)
    }
}
