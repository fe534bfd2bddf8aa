//! Handles *leftovers*: jobs that an earlier command or connection has staged, and may or may not have deleted.
//!
//! That command may be frozen and not dead, so its deletes can arrive at any time. A leftover is therefore never
//! discarded. It is published as soon as the source no longer has it, whoever has deleted it. That may be a worker, so
//! leftovers are moved before any other job, while the pause of their batch still holds.

use std::collections::BTreeSet;

use super::batch;
use super::recognition::{has_same_id, likenesses};
use crate::mover::error::MoveError;
use crate::mover::source::Source;
use crate::transfer::{Report, State, Transfer, TransferError, listed, warn};
use beanpole_protocol::TubeName;
use beanpole_protocol::admin::{STAGING_ITEMS_MAX, StagingJob};

/// Publishes the staged jobs that the source no longer has, and returns the others.
pub(super) fn examine(
    transfer: &mut Transfer<'_>,
    source: &mut Source,
    report: &mut Report,
) -> Result<Vec<StagingJob>, MoveError> {
    let jobs = transfer.staged_jobs()?;
    // Without permission for a tube, all its jobs would seem to be gone.
    for tube in jobs.iter().filter_map(tube_of).collect::<BTreeSet<_>>() {
        source.server.use_tube(&tube)?;
    }
    let has_same_id = has_same_id(source, &transfer.name);
    let exists =
        Vec::from_iter(likenesses(source, &jobs)?.iter().map(|it| it.is_staged_job(has_same_id)));
    Ok(publish_missing(transfer, jobs, &exists, report)?)
}

/// Stages the leftovers that workers hold as buried jobs. If such a job disappears, its worker has almost certainly finished
/// it, but may also have released it just before a late delete. One that comes back is staged again with its new state.
pub(super) fn bury_held(
    transfer: &mut Transfer<'_>,
    source: &mut Source,
    leftovers: &[StagingJob],
) -> Result<(), MoveError> {
    let mut held = source.server.job_stats(&Vec::from_iter(leftovers.iter().map(|job| job.id)))?;
    held.retain(|stats| stats.text("state") == "reserved");
    if held.is_empty() {
        return Ok(());
    }
    let staged = transfer.staged_jobs()?;
    held.retain(|stats| staged.iter().any(|job| job.id == stats.number("id") && !job.is_buried));
    for held in held.chunks(STAGING_ITEMS_MAX) {
        transfer.stage(held.iter().map(batch::described).collect())?;
        warn(&format!(
            "workers at the source hold jobs of an interrupted batch. Unless they give them back, those jobs arrive buried, \
             so that they do not run twice. Their ids at the source: {}",
            listed(held.iter().map(|stats| stats.number("id")))
        ));
    }
    Ok(())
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
