//! *Unconfirmed* jobs are those that a move has brought to the target without having seen them leave the source. Another
//! method of transfer would bring them again.
//!
//! They are either still staged, or were published by `move --resume` without a source. That command leaves a *receipt*: an
//! empty transfer whose progress consists of their fingerprints.

use std::collections::BTreeSet;

use sha2::{Digest, Sha256};

use super::error::TransferError;
use super::target::Target;
use beanpole_protocol::admin::{STAGING_ITEMS_MAX, StagingJob};
use beanpole_system::random;

/// The sample by which receipts are found. No binlog shares it, because no job has the id 0.
const RECEIPT_SAMPLE: [u64; 4] = [0; 4];

/// The hash of a body in a [`StagingJob`].
pub(crate) fn hash_of(body: &[u8]) -> u64 {
    u64::from_le_bytes(
        *Sha256::digest(body).first_chunk().expect("a hash is longer than its start"),
    )
}

/// Identifies a job by its id at the source, its tube and the hash of its body. It leaves room for the end of a range.
pub(crate) fn fingerprint(id: u64, tube: &str, hash: u64) -> u64 {
    hash_of(&[&id.to_le_bytes()[..], &hash.to_le_bytes()[..], tube.as_bytes()].concat()) % u64::MAX
}

/// Leaves receipts for jobs that are about to be published.
pub(crate) fn record(target: &Target<'_>, jobs: &[StagingJob]) -> Result<(), TransferError> {
    for jobs in jobs.chunks(STAGING_ITEMS_MAX) {
        let fingerprints =
            Vec::from_iter(jobs.iter().map(|job| fingerprint(job.id, &job.tube, job.hash)));
        let name = format!("receipt-{:016x}", random::number());
        target.open(&name, "", "", &RECEIPT_SAMPLE)?.publish_and_record(&fingerprints)?;
    }
    Ok(())
}

/// The fingerprints of the jobs that moves have staged.
pub(crate) fn staged(target: &Target<'_>) -> Result<BTreeSet<u64>, TransferError> {
    let mut all = BTreeSet::new();
    for transfer in target.transfers()?.iter().filter(|it| !it.is_import()) {
        let jobs = target.staged_jobs(&transfer.name)?;
        all.extend(jobs.iter().map(|job| fingerprint(job.id, &job.tube, job.hash)));
    }
    Ok(all)
}

/// The fingerprints in all receipts.
pub(crate) fn open_receipts(target: &Target<'_>) -> Result<BTreeSet<u64>, TransferError> {
    let mut all = BTreeSet::new();
    for name in target.related(&RECEIPT_SAMPLE)? {
        // Only the reply to a step has the progress of a transfer.
        let ranges = target.open(&name, "", "", &[])?.done;
        all.extend(ranges.into_iter().flat_map(|(first, end)| first..end).take(STAGING_ITEMS_MAX));
    }
    Ok(all)
}
