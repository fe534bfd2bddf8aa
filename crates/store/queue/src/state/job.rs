//! One job: what it is and which state it is in.

use std::borrow::Cow;
use std::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::failure::{Failure, FailureGroup};
use crate::ids::{LogicalTime, SessionId, TubeId};

/// Ready jobs with a priority below this are urgent (protocol.txt, `stats`).
pub(crate) const URGENT_BELOW: u32 = 1024;

/// A job. Checkpoints have all of it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Job {
    pub(crate) tube: TubeId,
    pub(crate) priority: u32,
    /// Seconds, from the last put or release. Kept after the delay is over.
    pub(crate) delay: u32,
    /// Seconds, at least 1.
    pub(crate) ttr: u32,
    pub(crate) created: LogicalTime,
    pub(crate) state: JobState,
    pub(crate) tallies: Tallies,
    pub(crate) body: Body,
    /// Set only through `Queue::set_failure`, which counts it.
    pub(crate) failure: Option<Box<Failure>>,
}

// Every hot job pays for each byte.
const _: () = assert!(size_of::<Job>() <= 144);

/// A [`Job`] in a record.
#[derive(Serialize, Deserialize)]
struct StoredJob<'a> {
    tube: TubeId,
    priority: u32,
    delay: u32,
    ttr: u32,
    created: LogicalTime,
    state: JobState,
    tallies: Tallies,
    body: StoredBody<'a>,
}

/// A [`Body`] in a record. A released record cannot gain a field, so level 3 appends a variant for the failure.
#[derive(Serialize, Deserialize)]
enum StoredBody<'a> {
    Here(Cow<'a, Bytes>),
    Cold(ColdBody),
    Failed(Cow<'a, Failure>, Cow<'a, Body>),
}

impl Serialize for Job {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let Self { tube, priority, delay, ttr, created, state, tallies, .. } = *self;
        let body = match (self.failure.as_deref(), &self.body) {
            (None, Body::Here(bytes)) => StoredBody::Here(Cow::Borrowed(bytes)),
            (None, Body::Cold(at)) => StoredBody::Cold(*at),
            (Some(failure), body) => {
                StoredBody::Failed(Cow::Borrowed(failure), Cow::Borrowed(body))
            }
        };
        StoredJob { tube, priority, delay, ttr, created, state, tallies, body }
            .serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for Job {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let StoredJob { tube, priority, delay, ttr, created, state, tallies, body } =
            StoredJob::deserialize(deserializer)?;
        let (body, failure) = match body {
            StoredBody::Here(bytes) => (Body::Here(bytes.into_owned()), None),
            StoredBody::Cold(at) => (Body::Cold(at), None),
            StoredBody::Failed(failure, body) => {
                (body.into_owned(), Some(Box::new(failure.into_owned())))
            }
        };
        Ok(Self { tube, priority, delay, ttr, created, state, tallies, body, failure })
    }
}

/// How long something took that happened to a job.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum JobTime {
    /// It was ready for so long before it was reserved.
    Waited(Duration),
    /// It was reserved for so long before it was deleted.
    Held(Duration),
}

/// The body of a job.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Body {
    /// In memory.
    Here(Bytes),
    /// In the store for cold jobs.
    Cold(ColdBody),
}

/// The place of a body in the store for cold jobs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
// Aligned to 16 bytes, as its `u128` would be, it would add padding to every job.
#[repr(Rust, packed(8))]
pub struct ColdBody {
    /// The file. The store gives the numbers.
    pub file: u128,
    /// Where the body begins in the file, bytes.
    pub offset: u64,
    /// The length, bytes.
    pub length: u32,
    /// The checksum.
    pub crc: u32,
}

/// The memory for a job and its places in the indexes, without its body, bytes. An upper estimate,
/// measured by `benches/src/size`.
pub(crate) const JOB_BYTES: u64 = 320;

/// The shortest body of a reserved job that is evicted, bytes. What goes with a shorter one on the disk
/// would be as long as the body.
const KEPT_BODY_BYTES_MIN: u64 = 64;

/// The state of a job.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "StoredState", into = "StoredState")]
pub(crate) enum JobState {
    Ready {
        /// Since when, if that is known.
        since: Option<ReadySince>,
    },
    /// A session has reserved it, until a deadline.
    Reserved {
        by: SessionId,
        deadline: LogicalTime,
        /// How long the session had held it at its last `touch`, milliseconds. Records are without it.
        held_millis: u32,
        /// The order of reservation in the whole state; 0 if it was reserved before level 3.
        sequence: u64,
        /// The deadline has passed, and the rule `overrun` has left the job with the session.
        is_overdue: bool,
    },
    /// It becomes ready at a time.
    Delayed { until: LogicalTime },
    /// It was buried; the sequence is the order of burying in the whole state.
    Buried { sequence: u64 },
}

/// When a job became ready.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ReadySince {
    /// Only this member knows it, and forgets it when the job is stored. No outcome may depend on it.
    Observed(LogicalTime),
    /// Part of the replicated state, from level 3 on.
    Recorded(LogicalTime),
}

/// A [`JobState`] in a record. Released variants cannot gain fields, so later levels append others.
#[derive(Serialize, Deserialize)]
enum StoredState {
    Ready,
    Reserved { by: SessionId, deadline: LogicalTime },
    Delayed { until: LogicalTime },
    Buried { sequence: u64 },
    ReadySince { since: LogicalTime },
    ReservedInOrder { by: SessionId, deadline: LogicalTime, sequence: u64 },
    Overdue { by: SessionId, deadline: LogicalTime, sequence: u64 },
}

impl From<JobState> for StoredState {
    fn from(state: JobState) -> Self {
        match state {
            JobState::Ready { since: Some(ReadySince::Recorded(since)) } => {
                Self::ReadySince { since }
            }
            JobState::Ready { .. } => Self::Ready,
            JobState::Reserved { by, deadline, sequence, is_overdue: true, .. } => {
                Self::Overdue { by, deadline, sequence }
            }
            JobState::Reserved { by, deadline, sequence: 0, .. } => Self::Reserved { by, deadline },
            JobState::Reserved { by, deadline, sequence, .. } => {
                Self::ReservedInOrder { by, deadline, sequence }
            }
            JobState::Delayed { until } => Self::Delayed { until },
            JobState::Buried { sequence } => Self::Buried { sequence },
        }
    }
}

impl From<StoredState> for JobState {
    fn from(state: StoredState) -> Self {
        let held_millis = 0;
        match state {
            StoredState::Ready => Self::Ready { since: None },
            StoredState::ReadySince { since } => {
                Self::Ready { since: Some(ReadySince::Recorded(since)) }
            }
            StoredState::Reserved { by, deadline } => {
                Self::Reserved { by, deadline, held_millis, sequence: 0, is_overdue: false }
            }
            StoredState::ReservedInOrder { by, deadline, sequence } => {
                Self::Reserved { by, deadline, held_millis, sequence, is_overdue: false }
            }
            StoredState::Overdue { by, deadline, sequence } => {
                Self::Reserved { by, deadline, held_millis, sequence, is_overdue: true }
            }
            StoredState::Delayed { until } => Self::Delayed { until },
            StoredState::Buried { sequence } => Self::Buried { sequence },
        }
    }
}

/// How often things have happened to a job. The counts stop at their greatest value.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Tallies {
    pub(crate) reserves: u32,
    pub(crate) timeouts: u32,
    pub(crate) releases: u32,
    pub(crate) buries: u32,
    pub(crate) kicks: u32,
}

impl Body {
    /// The length, bytes, wherever the body is.
    pub fn length(&self) -> u64 {
        match self {
            Self::Here(bytes) => bytes.len() as u64,
            Self::Cold(at) => u64::from(at.length),
        }
    }

    /// The bytes. The caller knows that they are in memory.
    pub fn here(self) -> Bytes {
        match self {
            Self::Here(bytes) => bytes,
            Self::Cold(at) => panic!("a body is still cold: {at:?}"),
        }
    }
}

impl Job {
    /// The body.
    pub fn body(&self) -> &Body {
        &self.body
    }

    /// Replaces the body. Returns the old one.
    pub fn replace_body(&mut self, body: Body) -> Body {
        std::mem::replace(&mut self.body, body)
    }

    /// Since when a ready job has been ready. If this member did not see it, since the end of its delay.
    pub(crate) fn ready_since(&self) -> Option<LogicalTime> {
        let JobState::Ready { since } = self.state else { return None };
        Some(match since {
            Some(ReadySince::Observed(since) | ReadySince::Recorded(since)) => since,
            None => self.due(),
        })
    }

    /// The time from which `expire` counts. A delay postpones it only as far as the job really waited.
    pub(crate) fn ages_from(&self) -> LogicalTime {
        match self.state {
            JobState::Ready { since: Some(ReadySince::Recorded(since)) } => self.due().min(since),
            _ => self.due(),
        }
    }

    /// Makes the job ready for a new queue. `since` is recorded only if it is before the end of the delay.
    pub(crate) fn set_ready(&mut self, since: LogicalTime) {
        let since = (since < self.due()).then_some(ReadySince::Recorded(since));
        self.state = JobState::Ready { since };
    }

    pub(crate) fn due(&self) -> LogicalTime {
        self.created.after(Duration::from_secs(u64::from(self.delay)))
    }

    /// Whether the rule `overrun` keeps the job reserved beyond its TTR.
    pub fn is_overdue(&self) -> bool {
        matches!(self.state, JobState::Reserved { is_overdue: true, .. })
    }

    /// When a reserved job was reserved or last touched.
    pub(crate) fn touched(&self) -> Option<LogicalTime> {
        let JobState::Reserved { deadline, .. } = self.state else { return None };
        Some(deadline.before(Duration::from_secs(u64::from(self.ttr))))
    }

    /// For how long a reserved job has been held at the time `now`. If this member has not seen all of that,
    /// since the last `touch`.
    pub fn held(&self, now: LogicalTime) -> Option<Duration> {
        let JobState::Reserved { held_millis, .. } = self.state else { return None };
        Some(Duration::from_millis(u64::from(held_millis)) + now.since(self.touched()?))
    }

    /// The group in which the job is counted, if it has a failure record and is not reserved.
    pub(crate) fn failure_group(&self) -> Option<FailureGroup> {
        let failure = self.failure.as_deref().filter(|it| it.is_of_rule())?;
        let is_buried = match self.state {
            JobState::Reserved { .. } => return None,
            state => matches!(state, JobState::Buried { .. }),
        };
        let origin = Some(failure.origin.clone());
        Some(FailureGroup { tube: self.tube, is_buried, cause: failure.cause, origin })
    }

    /// The memory that the job takes up, bytes, or 0 if it is reserved.
    pub(crate) fn loose_bytes(&self) -> u64 {
        match self.state {
            JobState::Reserved { .. } => 0,
            _ => self.hot_bytes(),
        }
    }

    /// The memory that becomes free when the body of a reserved job is evicted, bytes.
    pub(crate) fn spare_bytes(&self) -> u64 {
        match (&self.state, &self.body) {
            (JobState::Reserved { .. }, Body::Here(bytes)) => match bytes.len() as u64 {
                0..KEPT_BODY_BYTES_MIN => 0,
                length => length,
            },
            _ => 0,
        }
    }

    /// The memory that the job takes up, bytes.
    pub(crate) fn hot_bytes(&self) -> u64 {
        JOB_BYTES
            + self.failure.as_deref().map_or(0, Failure::bytes)
            + match &self.body {
                Body::Here(bytes) => bytes.len() as u64,
                Body::Cold(_) => 0,
            }
    }
}

/// Adds one to a tally.
pub(crate) fn tally(count: &mut u32) {
    *count = count.saturating_add(1);
}
