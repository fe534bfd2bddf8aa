//! Handles *leftovers*: jobs that an earlier command or connection has staged, and may or may not have deleted.
//!
//! That command may be frozen and not dead, so its deletes can arrive at any time. A leftover is therefore never
//! discarded. It is published as soon as the source no longer has it, whoever has deleted it.

use std::collections::BTreeSet;

use super::batch::{self, hash_of};
use crate::mover::error::{MoveError, Outcome};
use crate::mover::source::Source;
use crate::transfer::{Report, State, Transfer, TransferError};
use beanpole_protocol::TubeName;
use beanpole_protocol::admin::{StagingJob, TransferStatus};

/// Whether a transfer with these staged jobs is from this source, maybe from before a restart, which changes its id.
/// Fails if that is uncertain: moving its jobs again would duplicate them, and adopting those of another source could lose some.
pub(super) fn is_from(
    source: &mut Source,
    transfer: &TransferStatus,
    jobs: &[StagingJob],
) -> Outcome<bool> {
    if transfer.name.starts_with(&source.transfer_name(&[])) {
        return Ok(true);
    }
    let has_restarted = source.stats.number("uptime") <= with_drift(transfer.age);
    let is_same_place = transfer.source == source.server.address()
        && transfer.host == source.stats.text("hostname");
    if has_restarted && is_same_place {
        return Ok(true);
    }
    match existing(source, jobs, false)?.contains(&true) {
        true => Err(TransferError::Unrecognized {
            name: transfer.name.clone(),
            address: transfer.source.clone(),
        }
        .into()),
        false => Ok(false),
    }
}

/// Publishes the staged jobs that the source no longer has, and returns the others.
pub(super) fn examine(
    transfer: &mut Transfer<'_>,
    source: &mut Source,
    report: &mut Report,
) -> Outcome<Vec<StagingJob>> {
    let jobs = transfer.staged_jobs()?;
    // Without permission for a tube, all its jobs would seem to be gone.
    for tube in jobs.iter().filter_map(tube_of).collect::<BTreeSet<_>>() {
        source.server.use_tube(&tube)?;
    }
    let has_restarted = !transfer.name.starts_with(&source.transfer_name(&[]));
    let exists = existing(source, &jobs, has_restarted)?;
    Ok(publish_missing(transfer, jobs, &exists, report)?)
}

/// For each staged job, whether the source has it.
pub(crate) fn existing(
    source: &mut Source,
    jobs: &[StagingJob],
    has_restarted: bool,
) -> Result<Vec<bool>, MoveError> {
    let (ids, mut exists) = (Vec::from_iter(jobs.iter().map(|job| job.id)), Vec::new());
    while exists.len() < jobs.len() {
        for (job, found) in
            jobs[exists.len()..].iter().zip(batch::read(source, &ids[exists.len()..])?)
        {
            // A restarted beanstalkd reuses ids, even for an equal job. But that is younger.
            exists.push(found.is_some_and(|(stats, body)| {
                hash_of(&body) == job.hash
                    && (!has_restarted
                        || stats.text("tube") == job.tube
                            && job.age <= with_drift(stats.number("age")))
            }));
        }
    }
    Ok(exists)
}

/// Publishes the jobs for which `exists` is not true, and returns the others.
pub(crate) fn publish_missing(
    transfer: &mut Transfer<'_>,
    jobs: Vec<StagingJob>,
    exists: &[bool],
    report: &mut Report,
) -> Result<Vec<StagingJob>, TransferError> {
    let mut exists = exists.iter();
    let (left, gone): (Vec<_>, Vec<_>) =
        jobs.into_iter().partition(|_| exists.next() == Some(&true));
    // They are named first, because the target forgets them when they are published.
    report.may_run_twice(&Vec::from_iter(&gone));
    transfer.publish(&Vec::from_iter(gone.iter().map(|job| job.id)), &[])?;
    for job in &gone {
        tube_of(job).inspect(|tube| report.arrived(tube, State::of(job), 1));
    }
    Ok(left)
}

pub(super) fn tube_of(job: &StagingJob) -> Option<TubeName> {
    TubeName::new(job.tube.as_bytes()).ok()
}

/// The most seconds that another server's clock may have counted meanwhile.
fn with_drift(seconds: u64) -> u64 {
    seconds.saturating_add(1 + seconds / 1000)
}
