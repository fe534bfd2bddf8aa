//! Checks of single checkpoint records, and the error for invalid ones.

use super::{Job, JobState, KeyHash, Lengths, NextNumbers};
use crate::ids::{JobId, MemberId, SessionId, TubeId};

/// The greatest counter value that a restore accepts. A counter that starts there never overflows.
pub(crate) const NUMBER_MAX: u64 = 1 << 62;

/// The records do not form a valid checkpoint.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RestoreError {
    /// The header is missing.
    #[error("the first record is not a header")]
    NoHeader,
    /// There is a second header.
    #[error("there is a second header")]
    SecondHeader,
    /// Records are missing, or there are too many.
    #[error("the header announces {announced:?}, but the records are {found:?}")]
    Incomplete {
        /// According to the header.
        announced: Lengths,
        /// Among the records.
        found: Lengths,
    },
    /// A record contradicts itself or others.
    #[error("{item:?}: {rule}")]
    Contradiction {
        /// The subject of the record.
        item: Item,
        /// What is wrong with it.
        rule: &'static str,
    },
}

/// The subject of a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "each variant is a kind of record with its key")]
pub enum Item {
    Header,
    Member(MemberId),
    Tube(TubeId),
    Session(SessionId),
    Job(JobId),
    Continuation(u64),
    Key(KeyHash),
    Level,
    Rules,
    Credentials,
}

/// Runs the checks of a job that need only the header's counters.
pub(crate) fn check_job(next: &NextNumbers, id: JobId, job: &Job) -> Result<(), RestoreError> {
    let item = Item::Job(id);
    require((1..next.job).contains(&id.0), item, "has an id that was never allocated")?;
    require(job.ttr > 0, item, "has a TTR of 0")?;
    match job.state {
        JobState::Buried { sequence } => require(
            sequence < next.bury,
            item,
            "has a burial sequence number that was never allocated",
        ),
        _ => Ok(()),
    }
}

/// Whether a counter is small enough never to overflow.
pub(crate) fn is_plausible(number: &u64) -> bool {
    *number <= NUMBER_MAX
}

/// Fails with `rule`, which describes the violation, unless `kept` is true.
pub(crate) fn require(kept: bool, item: Item, rule: &'static str) -> Result<(), RestoreError> {
    if kept { Ok(()) } else { Err(contradiction(item, rule)) }
}

pub(crate) fn contradiction(item: Item, rule: &'static str) -> RestoreError {
    RestoreError::Contradiction { item, rule }
}
