//! The transfers of `move` and `import --to`, and the jobs that they have staged.
//!
//! A staged job may be the only copy, so nothing removes it but a step of its own transfer.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use beanpole_protocol::TubeName;
use beanpole_protocol::admin::StagingRefusal;
use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::ids::LogicalTime;
use crate::ops::transfer::{JobFacts, STAGED_JOB_BYTES, TransferChange, TransferStep};

/// The most transfers that have staged jobs. A status with all of them fits into a message.
const STAGING_TRANSFERS_MAX: usize = 64;

/// The most transfers. Beyond that, the least recently used one without staged jobs is forgotten.
const TRANSFERS_MAX: usize = 1000 + STAGING_TRANSFERS_MAX;

/// The most staged jobs of one transfer, and their bytes. The largest job fits, and so does a record of a checkpoint.
const STAGED_JOBS_MAX: usize = 2048;
const STAGED_BYTES_MAX: u64 = 96 << 20;

/// A transfer with its texts and its sample, bytes.
const TRANSFER_BYTES: u64 = 1536;

/// How many jobs the current batch has in each tube.
pub(crate) type BatchCounts = BTreeMap<TubeName, u64>;

/// All transfers, by name.
#[derive(Clone, Debug, Default)]
pub(crate) struct Transfers {
    rows: BTreeMap<String, Arc<Transfer>>,
    bytes: u64,
}

/// What the cluster remembers of one source.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Transfer {
    pub(crate) source: String,
    pub(crate) host: String,
    pub(crate) sample: Vec<u64>,
    pub(crate) created: LogicalTime,
    pub(crate) used: LogicalTime,
    /// The only command that may take steps.
    pub(crate) command: u64,
    /// The number of the last step.
    pub(crate) number: u64,
    /// The jobs that the last step has not staged. A repetition of it gets the same answer.
    pub(crate) refused: Vec<(u64, StagingRefusal)>,
    pub(crate) done: Vec<(u64, u64)>,
    pub(crate) staged: Vec<StagedJob>,
    /// The staged jobs before this position are left from earlier batches. They do not count toward `max_jobs`, or they
    /// could keep out a job that has to precede them.
    pub(crate) batch_from: usize,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct StagedJob {
    pub(crate) facts: JobFacts,
    /// The delay and the age are as of this time.
    pub(crate) at: LogicalTime,
    pub(crate) pieces: Vec<Bytes>,
}

impl Transfers {
    pub(crate) fn get(&self, name: &str) -> Option<&Transfer> {
        self.rows.get(name).map(Arc::as_ref)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&String, &Arc<Transfer>)> {
        self.rows.iter()
    }

    /// Estimates their memory.
    pub(crate) fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Returns false if it replaces one.
    pub(crate) fn insert(&mut self, name: String, row: Arc<Transfer>) -> bool {
        let is_new = self.take(&name).is_none();
        self.bytes += row.bytes();
        self.rows.insert(name, row);
        is_new
    }

    /// Whether a step is neither a repetition nor fenced. Opening counts as a step, so a fenced command stays behind
    /// even if a late copy of its own opening is applied.
    pub(crate) fn is_next(&self, step: &TransferStep) -> bool {
        let own = self.get(&step.transfer).filter(|row| row.command == step.command);
        match step.change {
            TransferChange::Open { .. } => own.is_none(),
            _ => own.is_some_and(|row| row.number + 1 == step.number),
        }
    }

    /// Tells of a tube whether other transfers keep this one from staging its jobs. Transfers of one source, whose names
    /// agree in their first two words, take turns at a tube, or they would mix up its order.
    pub(crate) fn contention(&self, name: &str) -> impl Fn(&TubeName) -> bool + use<> {
        let others =
            self.rows.iter().filter(|(other, row)| *other != name && !row.staged.is_empty());
        let is_full = others.clone().count() >= STAGING_TRANSFERS_MAX;
        let rivals =
            others.filter(|(other, _)| other.split('-').take(2).eq(name.split('-').take(2)));
        let tubes: BTreeSet<_> =
            rivals.flat_map(|(_, row)| &row.staged).map(|job| job.facts.tube.clone()).collect();
        move |tube| is_full || tubes.contains(tube)
    }

    /// Applies a step, and returns the jobs that it publishes. `admit` decides whether a tube has room for one more.
    pub(crate) fn apply(
        &mut self,
        step: &TransferStep,
        now: LogicalTime,
        admit: impl Fn(&TubeName, &BatchCounts) -> Result<(), StagingRefusal>,
    ) -> Vec<StagedJob> {
        let mut row = self.take(&step.transfer).unwrap_or_else(|| {
            self.make_room();
            Transfer { created: now, ..Transfer::default() }
        });
        let mut published = Vec::new();
        row.refused.clear();
        match &step.change {
            TransferChange::Open { source, host, sample } => {
                if !sample.is_empty() {
                    row.sample.clone_from(sample);
                }
                (row.source, row.host) = (source.clone(), host.clone());
                // No command deletes a job at the source before all of its body is staged.
                row.staged.retain(|job| job.missing_bytes() == 0);
            }
            TransferChange::Stage { jobs, job_size_max } => {
                row.stage(jobs, now, |facts, batch| match facts.bytes > *job_size_max {
                    true => Err(StagingRefusal::TooBig),
                    false => admit(&facts.tube, batch),
                });
            }
            TransferChange::Append(piece) => {
                let fits = |job: &&mut StagedJob| {
                    (1..=job.missing_bytes()).contains(&(piece.len() as u64))
                };
                if let Some(job) = row.staged.last_mut().filter(fits) {
                    job.pieces.push(piece.clone());
                }
            }
            TransferChange::Publish { publish, discard, done } => {
                published.extend(publish.iter().filter_map(|id| row.take_complete(*id)));
                row.staged.retain(|job| !discard.contains(&job.facts.id));
                row.staged.shrink_to_fit();
                row.done.clone_from(done);
            }
            TransferChange::Adopt { transfer, number } => {
                self.hand_over(transfer, *number, &mut row)
            }
        }
        if !matches!(step.change, TransferChange::Stage { .. } | TransferChange::Append(_)) {
            row.batch_from = row.staged.len();
        }
        let is_opening = matches!(step.change, TransferChange::Open { .. });
        row.number = if is_opening { row.number + 1 } else { step.number };
        (row.command, row.used) = (step.command, now);
        self.insert(step.transfer.clone(), row.into());
        published
    }

    fn take(&mut self, name: &str) -> Option<Transfer> {
        let row = self.rows.remove(name)?;
        self.bytes -= row.bytes();
        Some(Arc::unwrap_or_clone(row))
    }

    fn make_room(&mut self) {
        if self.rows.len() >= TRANSFERS_MAX {
            let idle = self.rows.iter().filter(|(_, row)| row.staged.is_empty());
            let oldest = idle.min_by_key(|(_, row)| row.used).map(|(name, _)| name.clone());
            self.take(&oldest.unwrap_or_default());
        }
    }

    /// Moves the staged jobs of the transfer `name` to `heir`, if its last step is still `number`.
    fn hand_over(&mut self, name: &str, number: u64, heir: &mut Transfer) {
        let Some(mut row) = self.take(name) else { return };
        if row.number == number
            && row.staged.len() + heir.staged.len() <= STAGED_JOBS_MAX
            && row.bytes() + heir.bytes() <= STAGED_BYTES_MAX
        {
            row.staged.retain(|job| heir.position(job.facts.id).is_none());
            heir.staged.extend(std::mem::take(&mut row.staged));
        }
        self.insert(name.to_owned(), row.into());
    }
}

impl Transfer {
    /// Estimates its size in memory and in a checkpoint, with all bodies complete.
    pub fn bytes(&self) -> u64 {
        let jobs: u64 = self.staged.iter().map(|job| STAGED_JOB_BYTES + job.facts.bytes).sum();
        TRANSFER_BYTES + jobs + 16 * (self.done.len() + self.refused.len()) as u64
    }

    /// Whether a restored record is within the bounds that the arithmetic here relies on.
    pub(crate) fn is_plausible(&self) -> bool {
        self.staged.len() <= STAGED_JOBS_MAX
            && self.staged.iter().all(|job| job.facts.bytes <= STAGED_BYTES_MAX)
    }

    pub(crate) fn position(&self, id: u64) -> Option<usize> {
        self.staged.iter().position(|job| job.facts.id == id)
    }

    fn stage(
        &mut self,
        jobs: &[(JobFacts, Bytes)],
        now: LogicalTime,
        admit: impl Fn(&JobFacts, &BatchCounts) -> Result<(), StagingRefusal>,
    ) {
        let (mut batch, mut bytes) = (BatchCounts::new(), self.bytes());
        for job in self.staged.iter().skip(self.batch_from) {
            *batch.entry(job.facts.tube.clone()).or_default() += 1;
        }
        for (facts, piece) in jobs {
            if let Some(position) = self.position(facts.id) {
                let job = &mut self.staged[position];
                job.facts =
                    JobFacts { bytes: job.facts.bytes, hash: job.facts.hash, ..facts.clone() };
                job.at = now;
                continue;
            }
            let fits = self.staged.len() < STAGED_JOBS_MAX
                && bytes.saturating_add(facts.bytes) <= STAGED_BYTES_MAX;
            match admit(facts, &batch).and(fits.then_some(()).ok_or(StagingRefusal::Busy)) {
                Err(why) => self.refused.push((facts.id, why)),
                Ok(()) => {
                    *batch.entry(facts.tube.clone()).or_default() += 1;
                    bytes += STAGED_JOB_BYTES + facts.bytes;
                    self.staged.push(StagedJob {
                        facts: facts.clone(),
                        at: now,
                        pieces: vec![piece.clone()],
                    });
                }
            }
        }
    }

    fn take_complete(&mut self, id: u64) -> Option<StagedJob> {
        let position = self.position(id).filter(|at| self.staged[*at].missing_bytes() == 0)?;
        Some(self.staged.remove(position))
    }
}

impl StagedJob {
    pub(crate) fn missing_bytes(&self) -> u64 {
        self.facts.bytes.saturating_sub(self.pieces.iter().map(|piece| piece.len() as u64).sum())
    }

    /// The rest of its delay, rounded up to seconds.
    pub(crate) fn delay_at(&self, now: LogicalTime) -> u32 {
        self.facts
            .delay
            .saturating_sub(u32::try_from(now.since(self.at).as_secs()).unwrap_or(u32::MAX))
    }

    pub(crate) fn body(&self) -> Bytes {
        match &self.pieces[..] {
            [whole] => whole.clone(),
            pieces => pieces.concat().into(),
        }
    }
}
