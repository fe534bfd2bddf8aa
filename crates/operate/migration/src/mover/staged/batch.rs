//! Reads jobs at the source, and deletes them once the target has staged them.

use std::collections::BTreeSet;

use super::course::Answer;
use crate::mover::error::MoveError;
use crate::mover::scan::Key;
use crate::mover::server::Server;
use crate::mover::source::Source;
use crate::transfer::{BATCH_BYTES_MAX, warn};
use beanpole_admin::plain::Fields;
use beanpole_protocol::admin::StagingJob;
use beanpole_protocol::{Command, Reply};
use bytes::Bytes;

/// The fields of `stats-job` that show whether anything has happened to a job.
const HISTORY: [&str; 7] = ["tube", "state", "pri", "reserves", "releases", "buries", "kicks"];

/// A delay is staged again if more seconds than this have passed since it was read. The target counts it from the arrival of
/// the request, which may have waited for the end of an outage.
const DELAY_DRIFT_MAX: u64 = 1;

/// A job as it was read.
pub(super) struct Found {
    pub(super) key: Key,
    pub(super) stats: Fields,
}

/// What the deletes of a batch have done so far.
#[derive(Default)]
pub(super) struct Deletion {
    /// The jobs that got `DELETED`.
    pub(super) deleted: BTreeSet<u64>,
    /// The last state of those that have changed after they were staged.
    pub(super) changed: Vec<StagingJob>,
    /// The jobs whose deletes were sent, but not answered.
    unanswered: Vec<u64>,
}

/// A job's statistics and body; `None` if it is gone.
pub(super) type Peeked = Option<(Fields, Bytes)>;

/// Reads the first of `ids`, until they fill a batch.
pub(super) fn read(source: &mut Source, ids: &[u64]) -> Result<Vec<Peeked>, MoveError> {
    let (mut jobs, mut bytes) = (Vec::new(), 0);
    for ids in ids.chunks(source.peeks_max()) {
        for (stats, reply) in source.server.with_stats(ids, Command::Peek)? {
            let body = match reply {
                Reply::Found { body, .. } => Some(body),
                Reply::NotFound => None,
                reply => return Err(source.server.refused(&Command::Peek(0), &reply)),
            };
            bytes += body.as_ref().map_or(0, |body| body.len() as u64);
            jobs.push(Some(stats).zip(body));
            if bytes >= BATCH_BYTES_MAX {
                return Ok(jobs);
            }
        }
    }
    Ok(jobs)
}

/// A job for the target, without its body.
pub(super) fn described(stats: &Fields) -> StagingJob {
    let number = |key| u32::try_from(stats.number(key)).unwrap_or(u32::MAX);
    let state = stats.text("state");
    StagingJob {
        id: stats.number("id"),
        tube: stats.text("tube").to_owned(),
        priority: number("pri"),
        ttr: number("ttr"),
        // Servers round the time down, and a delay must not end early.
        delay: if state == "delayed" { number("time-left").saturating_add(1) } else { 0 },
        is_buried: !matches!(state, "ready" | "delayed"),
        age: stats.number("age"),
        ..StagingJob::default()
    }
}

impl Found {
    fn is_unchanged(&self, stats: &Fields) -> bool {
        HISTORY.iter().all(|key| self.stats.text(key) == stats.text(key))
    }
}

impl Deletion {
    pub(super) fn has_doubt(&self) -> bool {
        !self.unanswered.is_empty()
    }

    pub(super) fn answer(&self, id: u64) -> Answer {
        if self.deleted.contains(&id) {
            Answer::Deleted
        } else if self.unanswered.contains(&id) {
            Answer::Unknown
        } else {
            Answer::NotDeleted
        }
    }

    /// Deletes jobs. If their tube has not been paused since they were read, it leaves out those that have changed.
    pub(super) fn delete(
        &mut self,
        from: &mut Server,
        mut jobs: Vec<&Found>,
        was_paused: bool,
    ) -> Result<(), MoveError> {
        let ids = |jobs: &[&Found]| jobs.iter().map(|job| job.key.1).collect::<Vec<_>>();
        if was_paused {
            // If the source has restarted meanwhile, another command may have moved these jobs. Deletes on the dead
            // connection would count as unanswered, and have them published again.
            from.ask(&Command::ListTubeUsed)?;
        } else {
            let mut stats = from.job_stats(&ids(&jobs))?.into_iter();
            jobs.retain(|job| stats.next().is_some_and(|stats| job.is_unchanged(&stats)));
        }
        self.unanswered = ids(&jobs);
        let replies = from.with_stats(&self.unanswered, Command::Delete)?;
        self.unanswered.clear();
        let mut outcome = Ok(());
        for (job, (stats, reply)) in jobs.into_iter().zip(replies) {
            match reply {
                Reply::Deleted => self.note_deleted(job, &stats),
                // A worker has it, or has finished it.
                Reply::NotFound => {}
                reply => {
                    // beanstalkd answers INTERNAL_ERROR after it has deleted a job, if it cannot write its binlog.
                    self.unanswered.extend((reply == Reply::InternalError).then_some(job.key.1));
                    outcome = Err(from.refused(&Command::Delete(job.key.1), &reply));
                }
            }
        }
        outcome
    }

    fn note_deleted(&mut self, job: &Found, stats: &Fields) {
        self.deleted.insert(job.key.1);
        let drift = job.stats.number("time-left").saturating_sub(stats.number("time-left"));
        let is_current = job.is_unchanged(stats) && drift <= DELAY_DRIFT_MAX;
        if is_current || stats.text("state").is_empty() {
            return;
        }
        if stats.text("state") == "reserved" {
            warn(&format!(
                "a worker gave back job {} of tube {} at the moment of its move, so its state is unknown. It is buried at \
                 the target",
                job.key.1,
                stats.text("tube")
            ));
        }
        self.changed.push(described(stats));
    }
}
