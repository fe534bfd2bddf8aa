//! The records of a new queue that takes over the jobs of another one.

use beanpole_queue::{Backup, Body, JobId, Record};

use crate::cold::{self, ColdRuns};
use crate::error::OpenError;
use crate::state::SharedState;

/// How many records are taken from a queue in memory at once.
const SLICE_RECORDS: usize = 1024;

/// The records of the new queue. `backup` has looked at `records`, the checkpoint of the old one, whose cold jobs
/// are in `runs`. Nothing can be read after an error.
///
/// # Errors
///
/// When the checkpoint has no valid header, a run file is damaged, or an error of the disk.
pub(crate) fn records<'a>(
    backup: &Backup,
    records: impl Iterator<Item = Result<Record, OpenError>> + 'a,
    runs: &'a ColdRuns,
) -> Result<impl Iterator<Item = Result<Record, OpenError>> + 'a, OpenError> {
    let head = backup.head().map_err(|source| OpenError::Restore { index: 0, source })?;
    let hot = records.filter_map(|record| record.map(Record::for_new_queue).transpose());
    let left_out = backup.left_out().clone();
    let is_kept =
        move |it: &Result<_, _>| !matches!(it, Ok(Record::Job(id, _)) if left_out.contains(id));
    let jobs = hot.chain(cold_records(runs)).filter(is_kept).map(|record| with_body(runs, record?));
    Ok(head.into_iter().map(Ok).chain(jobs))
}

/// The records of a queue that does not change meanwhile.
pub(crate) fn queue_records(state: &SharedState) -> impl Iterator<Item = Record> {
    state.lock().queue.begin_checkpoint();
    let mut is_last = false;
    let slices = std::iter::from_fn(move || {
        if is_last {
            return None;
        }
        let mut records = Vec::new();
        is_last = state.lock().queue.checkpoint_slice(SLICE_RECORDS, &mut records);
        Some(records)
    });
    slices.flatten()
}

/// The jobs in run files, in no particular order and without their bodies.
pub(crate) fn cold_records(runs: &ColdRuns) -> impl Iterator<Item = Result<Record, OpenError>> {
    runs.with(|set| set.scan()).map(|found| {
        let found = found?;
        Ok(Record::Job(JobId(found.place.id), cold::job(&found, found.body)))
    })
}

/// Reads the body of a job that is in a run file.
fn with_body(runs: &ColdRuns, mut record: Record) -> Result<Record, OpenError> {
    if let Record::Job(_, job) = &mut record
        && let Body::Cold(at) = job.body()
    {
        let at = cold::pointer(*at);
        job.replace_body(Body::Here(runs.with(|set| set.body(&at))?));
    }
    Ok(record)
}
