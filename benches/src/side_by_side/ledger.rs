//! Checks that each job is put, reserved and deleted exactly once.

use thiserror::Error;

const PUT: u8 = 1;
const RESERVED: u8 = 2;
const DELETED: u8 = 4;

/// The highest valid job id. A higher one is an error of the server, and must not make the table larger.
const JOB_ID_MAX: u64 = 1 << 28;

/// A job was not put, reserved and deleted exactly once.
#[derive(Debug, Error, PartialEq, Eq)]
pub(crate) enum LedgerError {
    /// The same step was acknowledged twice for one job.
    #[error("job {id} was {step} twice")]
    Twice { id: u64, step: &'static str },
    /// The id is too high.
    #[error("job id {0} is out of any range")]
    WildId(u64),
    /// A worker had to wait in vain although there was a job.
    #[error("TIMED_OUT with a job ready: {put} were put before the reserve, {reserved} reserved")]
    Withheld { put: u64, reserved: u64 },
    /// A reserved job was never put, or the sums differ.
    #[error("{put} jobs put, {reserved} reserved, {deleted} deleted: {reason}")]
    Unbalanced { put: u64, reserved: u64, deleted: u64, reason: &'static str },
}

/// The jobs of one server. A job may be reserved before its put is answered.
#[derive(Default)]
pub(crate) struct Ledger {
    jobs: Vec<u8>,
    put: u64,
    reserved: u64,
    deleted: u64,
}

impl Ledger {
    /// `INSERTED <id>` was read.
    pub(crate) fn put(&mut self, id: u64) -> Result<(), LedgerError> {
        self.put += 1;
        self.mark(id, PUT, "put")
    }

    /// `RESERVED <id>` was read.
    pub(crate) fn reserved(&mut self, id: u64) -> Result<(), LedgerError> {
        self.reserved += 1;
        self.mark(id, RESERVED, "handed out")
    }

    /// `TIMED_OUT` was read for a reserve that was sent when `put` jobs had been put.
    pub(crate) fn timed_out(&self, put: u64) -> Result<(), LedgerError> {
        let reserved = self.reserved;
        if reserved < put { Err(LedgerError::Withheld { put, reserved }) } else { Ok(()) }
    }

    /// `DELETED` was read for this job.
    pub(crate) fn deleted(&mut self, id: u64) -> Result<(), LedgerError> {
        self.deleted += 1;
        self.mark(id, DELETED, "deleted")
    }

    /// Jobs whose put was answered.
    pub(crate) fn put_jobs(&self) -> u64 {
        self.put
    }

    /// How many jobs the server must have when no command is under way.
    pub(crate) fn left(&self) -> u64 {
        self.put.saturating_sub(self.deleted)
    }

    /// Checks the sums when no command is under way: each reserved job was put, and then deleted.
    pub(crate) fn check_settled(&self) -> Result<(), LedgerError> {
        let unbalanced = |reason| {
            let Self { put, reserved, deleted, .. } = *self;
            Err(LedgerError::Unbalanced { put, reserved, deleted, reason })
        };
        if self.reserved != self.deleted {
            return unbalanced("each job handed out must have been deleted");
        }
        if self.jobs.iter().any(|&steps| !matches!(steps, 0 | PUT | 7)) {
            return unbalanced("a job was handed out that was not put");
        }
        Ok(())
    }

    fn mark(&mut self, id: u64, step: u8, name: &'static str) -> Result<(), LedgerError> {
        if id > JOB_ID_MAX {
            return Err(LedgerError::WildId(id));
        }
        let index = usize::try_from(id).map_err(|_| LedgerError::WildId(id))?;
        if index >= self.jobs.len() {
            self.jobs.resize(index + 1 + index / 2, 0);
        }
        let steps = &mut self.jobs[index];
        if *steps & step != 0 {
            return Err(LedgerError::Twice { id, step: name });
        }
        *steps |= step;
        Ok(())
    }
}
