//! Converts the records of a backup into those of a new queue.
//!
//! Members, sessions and unfinished work are dropped. Reserved jobs become ready, as after a lost
//! connection. The conversion takes two passes, because the new checkpoint starts with a header and
//! tubes that depend on all records: [`Backup`] is the first pass, and [`Record::for_new_queue`]
//! the second.

use std::collections::{BTreeMap, BTreeSet};

use crate::ids::{JobId, LogicalTime, TubeId};
use crate::state::validation::{Item, RestoreError, contradiction};
use crate::state::{ColdShelves, Header, Job, Lengths, PersistedTube, Record};

/// The number of job ids that the new queue skips. Clients may remember the ids of jobs that were
/// put after the backup, and must not find different jobs under them.
pub(super) const SKIPPED_JOBS: u64 = 1 << 32;

/// The summary from a first pass over the records of a backup.
#[derive(Debug, Default)]
pub struct Backup {
    header: Option<Header>,
    tubes: BTreeMap<TubeId, BackupTube>,
    /// The number of hot jobs in each tube.
    jobs: BTreeMap<TubeId, u64>,
    /// The jobs that the new queue will not have.
    left_out: BTreeSet<JobId>,
    keys: u64,
    /// The records that are copied unchanged: rules, last scheduled runs, pauses of patterns, credentials, transfers
    /// and the level.
    rules: Vec<Record>,
}

#[derive(Debug)]
struct BackupTube {
    persisted: PersistedTube,
    cold_jobs: u64,
}

impl Backup {
    /// Adds a record to the summary.
    pub fn look(&mut self, record: &Record) {
        match record {
            Record::Header(header) => self.header = Some(**header),
            Record::Tube(id, persisted, cold) => {
                let tube = BackupTube { persisted: persisted.clone(), cold_jobs: cold.jobs() };
                self.tubes.insert(*id, tube);
            }
            Record::Job(_, job) => *self.jobs.entry(job.tube).or_default() += 1,
            Record::Key(..) => self.keys += 1,
            Record::Rules(..)
            | Record::LastRun(..)
            | Record::LastLocalTurn(..)
            | Record::Transfer(..)
            | Record::PatternPauses(_)
            | Record::Credentials(_) => {
                self.rules.push(record.clone());
            }
            Record::Level(level) if level.is_kept_by_recovery() => self.rules.push(record.clone()),
            Record::Member(..)
            | Record::Session(..)
            | Record::Continuation(..)
            | Record::Rollout(_)
            | Record::OverrunCut(_)
            | Record::Peer(..)
            | Record::Pool(..)
            | Record::PoolClock(..)
            | Record::Shaping(..)
            | Record::Account(..)
            | Record::ColdBytes(..)
            | Record::WaitScope(..)
            | Record::Failed(..)
            | Record::ExpiredSessions(_)
            | Record::SessionEpoch(_)
            | Record::Level(_) => {}
        }
    }

    /// Takes a job out of the summary, after all records have been looked at.
    pub fn leave_out(&mut self, id: JobId, job: &Job) {
        self.left_out.insert(id);
        // Only the sum of a tube's hot and cold jobs matters.
        match self.tubes.get_mut(&job.tube).filter(|tube| tube.cold_jobs > 0) {
            Some(tube) => tube.cold_jobs -= 1,
            None => _ = self.jobs.entry(job.tube).and_modify(|jobs| *jobs -= 1),
        }
    }

    /// The jobs that were [left out](Self::leave_out).
    pub fn left_out(&self) -> &BTreeSet<JobId> {
        &self.left_out
    }

    /// The number of jobs.
    pub fn jobs(&self) -> u64 {
        let cold: u64 = self.tubes.values().map(|tube| tube.cold_jobs).sum();
        self.jobs.values().sum::<u64>() + cold
    }

    /// The number of tubes with jobs.
    pub fn tubes(&self) -> usize {
        self.tubes.iter().filter(|(id, tube)| self.has_jobs(**id, tube)).count()
    }

    /// The logical time of the backup.
    ///
    /// # Errors
    ///
    /// If there was no header.
    pub fn time(&self) -> Result<LogicalTime, RestoreError> {
        self.header.as_ref().map(|header| header.clock).ok_or(RestoreError::NoHeader)
    }

    /// The first records of the new queue. Jobs and keys [follow](Record::for_new_queue).
    ///
    /// # Errors
    ///
    /// If there was no header, or its next job id is out of range.
    pub fn head(&self) -> Result<Vec<Record>, RestoreError> {
        let mut header = self.header.ok_or(RestoreError::NoHeader)?;
        let next_job = header.next.job.checked_add(SKIPPED_JOBS);
        header.next.job =
            next_job.ok_or(contradiction(Item::Header, "has a number out of range"))?;
        let stays = |(id, tube): &(&TubeId, &BackupTube)| {
            **id == TubeId::DEFAULT
                || self.has_jobs(**id, tube)
                || tube.persisted.has_operator_pause()
        };
        let mut tubes: Vec<_> = self.tubes.iter().filter(stays).collect();
        tubes.sort_by_key(|(_, tube)| tube.persisted.place);
        header.lengths = Lengths {
            members: 0,
            tubes: tubes.len() as u64,
            sessions: 0,
            jobs: self.jobs(),
            continuations: 0,
            keys: self.keys,
        };
        let tube = |(place, (id, tube)): (u64, (&TubeId, &BackupTube))| {
            let persisted = PersistedTube { place, ..tube.persisted.clone() };
            Record::Tube(*id, persisted, ColdShelves::default())
        };
        let header = std::iter::once(Record::Header(Box::new(header)));
        let tubes = (0..).zip(tubes).map(tube);
        Ok(header.chain(tubes).chain(self.rules.iter().cloned()).collect())
    }

    fn has_jobs(&self, id: TubeId, tube: &BackupTube) -> bool {
        tube.cold_jobs > 0 || self.jobs.get(&id).is_some_and(|jobs| *jobs > 0)
    }
}

impl Record {
    /// Converts a record for the part of the new queue after its [head](Backup::head). `None` if it
    /// is dropped, or covered by the head.
    pub fn for_new_queue(self) -> Option<Self> {
        match self {
            Self::Job(id, job) => Some(Self::Job(id, job.let_go())),
            Self::Key(..) => Some(self),
            _ => None,
        }
    }
}

impl Job {
    fn let_go(mut self) -> Self {
        if let Some(touched) = self.touched() {
            self.set_ready(touched);
        }
        self
    }
}
