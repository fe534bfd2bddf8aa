//! Imports jobs exactly once, into a target that can stage them.
//!
//! The jobs are numbered tube by tube, in the order in which beanstalkd would deliver or kick them. The step that publishes
//! a batch also stores the numbers that have arrived, so a repetition needs nothing but the binlog.

use std::collections::BTreeMap;

use roaring::RoaringTreemap;

use super::error::ImportError;
use super::jobs::delay_of;
use super::summary::Summary;
use crate::binlog::{Job, Log, SORTED_MAX, State, Survey};
use crate::transfer::unconfirmed::{self, fingerprint, hash_of};
use crate::transfer::{self, BATCH_BYTES_MAX, Report, Target, Transfer, TransferError, listed};
use beanpole_protocol::TubeName;
use beanpole_protocol::admin::{JobBody, STAGING_ITEMS_MAX, StagingJob, StagingRefusal};

/// Imports the jobs that are not there yet. Returns the number of those that were.
pub(super) fn import(
    target: &Target<'_>,
    (log, survey, summary): (&Log, &Survey, &Summary),
    source: &str,
    allows_duplicates: bool,
    report: &mut Report,
) -> Result<u64, ImportError> {
    let (name, sample) = (summary.transfer_name(), summary.sample());
    if !allows_duplicates {
        require_no_other_import(target, &name, &sample)?;
        require_no_move(target, log, survey)?;
    }
    let mut transfer = target.open(&name, source, "", &sample)?;
    transfer.discard_all()?;
    let mut earlier = RoaringTreemap::new();
    for (first, end) in &transfer.done {
        earlier.insert_range(*first..survey.jobs().min(*end));
    }
    if earlier.len() == survey.jobs() {
        return Ok(earlier.len());
    }
    target.raise_ids_above(survey.greatest_id)?;
    Report::uncovered(&target.uncovered(&Vec::from_iter(summary.tubes.keys()))?);
    report.expect(survey.jobs() - earlier.len());
    let tubes: BTreeMap<&TubeName, u32> = summary.tubes.keys().zip(0..).collect();
    let key = |job: &Job| match job.facts.state {
        State::Buried => (tubes.get(&job.tube).copied().unwrap_or_default(), true, job.order),
        _ => (tubes.get(&job.tube).copied().unwrap_or_default(), false, job.facts.id),
    };
    let mut importer = Importer { transfer, report, full: None };
    let (mut batch, mut bytes) = (Vec::new(), 0);
    for (number, job) in (0..).zip(log.sorted_jobs(survey, key, SORTED_MAX)) {
        let job = job?;
        if earlier.contains(number) || importer.full.as_ref() == Some(&job.tube) {
            continue;
        }
        bytes += job.body_bytes;
        batch.push((number, job));
        if batch.len() == STAGING_ITEMS_MAX || bytes >= BATCH_BYTES_MAX {
            importer.send(&std::mem::take(&mut batch))?;
            bytes = 0;
        }
    }
    importer.send(&batch)?;
    Ok(earlier.len())
}

/// Fails if an import whose progress is unknown may have brought jobs of this binlog.
fn require_no_other_import(
    target: &Target<'_>,
    name: &str,
    sample: &[u64],
) -> Result<(), ImportError> {
    let related = target.related(sample)?;
    let is_changed = !related.is_empty() && !related.iter().any(|it| it == name);
    if is_changed { Err(ImportError::Changed) } else { Ok(()) }
}

/// Fails if the binlog has [unconfirmed] jobs. Skipping them could lose a job, because another server can have one with the
/// same id and body.
fn require_no_move(target: &Target<'_>, log: &Log, survey: &Survey) -> Result<(), ImportError> {
    // In this order, no job is missed that is published in between.
    let (staged, published) = (unconfirmed::staged(target)?, unconfirmed::open_receipts(target)?);
    if staged.is_empty() && published.is_empty() {
        return Ok(());
    }
    let (mut staged_ids, mut published_ids) = (Vec::new(), Vec::new());
    for job in log.jobs(survey, true) {
        let job = job?;
        let fingerprint = fingerprint_of(&job);
        staged_ids.extend(staged.contains(&fingerprint).then_some(job.facts.id));
        published_ids.extend(published.contains(&fingerprint).then_some(job.facts.id));
    }
    if !staged_ids.is_empty() {
        return Err(ImportError::StagedByMove(listed(staged_ids)));
    }
    if !published_ids.is_empty() {
        return Err(ImportError::DeliveredByMove(listed(published_ids)));
    }
    Ok(())
}

fn fingerprint_of(job: &Job) -> u64 {
    fingerprint(job.facts.id, job.tube.as_str(), hash_of(&job.body))
}

struct Importer<'a> {
    transfer: Transfer<'a>,
    report: &'a mut Report,
    /// The last tube that had no room. Its other jobs must not overtake the refused one.
    full: Option<TubeName>,
}

impl Importer<'_> {
    fn send(&mut self, batch: &[(u64, Job)]) -> Result<(), TransferError> {
        let jobs = batch.iter().map(|(number, job)| described(*number, job));
        let refused = self.transfer.stage(jobs.collect())?;
        let mut staged = Vec::new();
        for (number, job) in batch {
            let Some(why) = refused.get(number) else {
                staged.push(*number);
                continue;
            };
            self.report.refused(job.facts.id, &job.tube, *why);
            if *why != StagingRefusal::TooBig {
                self.full = Some(job.tube.clone());
            }
        }
        self.transfer.publish_and_record(&staged)?;
        for (_, job) in batch.iter().filter(|(number, _)| !refused.contains_key(number)) {
            self.report.arrived(&job.tube, state_of(job), 1);
        }
        Ok(())
    }
}

fn described(number: u64, job: &Job) -> StagingJob {
    StagingJob {
        id: number,
        tube: job.tube.to_string(),
        priority: job.facts.priority,
        ttr: job.facts.ttr,
        delay: delay_of(job),
        is_buried: job.facts.state == State::Buried,
        bytes: job.body_bytes,
        body: JobBody(job.body.to_vec()),
        ..StagingJob::default()
    }
}

fn state_of(job: &Job) -> transfer::State {
    match job.facts.state {
        State::Ready | State::Deleted => transfer::State::Ready,
        State::Delayed => transfer::State::Delayed,
        State::Buried => transfer::State::Buried,
    }
}
