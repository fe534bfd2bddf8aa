//! Remembers some jobs of each imported binlog, by which a move recognizes a beanstalkd that was started on it again.
//!
//! All imports share one empty transfer. In place of ranges, its progress has the [`Mark`]s, with the newest first.

use super::error::TransferError;
use super::target::{Target, Transfer};
use beanpole_protocol::admin::STAGING_RANGES_MAX;
use beanpole_queue::{LogicalTime, Record, transfer_record};

/// The most marks of one import. Those of the last eight imports fit into the transfer.
pub(crate) const MARKS_MAX: usize = STAGING_RANGES_MAX / 8;

const NAME: &str = "receipt-imports";

/// The sample by which the transfer is found. No binlog shares it, because no job has the id 0.
const SAMPLE: [u64; 4] = [0, 1, 0, 1];

/// How often a command opens the transfer while others keep taking it away.
const OPENINGS_MAX: usize = 64;

/// The id of a job, and its [fingerprint](super::unconfirmed::fingerprint).
pub(crate) type Mark = (u64, u64);

/// Adds the marks of an import that is about to publish jobs.
pub(crate) fn record(target: &Target<'_>, marks: &[Mark]) -> Result<(), TransferError> {
    with_transfer(target, |mut transfer| {
        let older = transfer.done.iter().filter(|it| !marks.contains(it));
        let all = marks.iter().chain(older).copied().take(STAGING_RANGES_MAX).collect();
        transfer.replace_progress(all)
    })
}

/// The record with which a new queue remembers the marks of its import.
pub(crate) fn founding_record(marks: Vec<Mark>, now: LogicalTime) -> Record {
    transfer_record(NAME.to_owned(), SAMPLE.to_vec(), marks, now)
}

/// The marks of the last imports.
pub(crate) fn marks(target: &Target<'_>) -> Result<Vec<Mark>, TransferError> {
    if target.related(&SAMPLE)?.is_empty() {
        return Ok(Vec::new());
    }
    with_transfer(target, |transfer| Ok(transfer.done))
}

fn with_transfer<T>(
    target: &Target<'_>,
    action: impl Fn(Transfer<'_>) -> Result<T, TransferError>,
) -> Result<T, TransferError> {
    (0..OPENINGS_MAX)
        .map(|_| action(target.open(NAME, "", "", &SAMPLE)?))
        .find(|outcome| !matches!(outcome, Err(TransferError::Fenced)))
        .unwrap_or(Err(TransferError::Fenced))
}
