//! The log record of one step of a transfer. [`StagingRequest`] describes the steps.

use beanpole_protocol::TubeName;
use beanpole_protocol::admin::{
    STAGING_ITEMS_MAX, STAGING_RANGES_MAX, StagingChange, StagingJob, StagingRequest,
};
use bytes::Bytes;
use serde::{Deserialize, Serialize};

/// The most characters in the name of a transfer, and in each text about its source.
const TEXT_CHARS_MAX: usize = 100;

/// The most numbers in the sample of a source.
pub(crate) const SAMPLE_MAX: usize = 64;

/// What a staged job needs beside its body, with the longest tube name, bytes.
pub(crate) const STAGED_JOB_BYTES: u64 = 512;

/// A step of a transfer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TransferStep {
    pub(crate) transfer: String,
    pub(crate) command: u64,
    pub(crate) number: u64,
    pub(crate) change: TransferChange,
}

/// See [`StagingChange`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum TransferChange {
    Open { source: String, host: String, sample: Vec<u64> },
    Stage { jobs: Vec<(JobFacts, Bytes)>, job_size_max: u64 },
    Append(Bytes),
    Publish { publish: Vec<u64>, discard: Vec<u64>, done: Vec<(u64, u64)> },
    Adopt { transfer: String, number: u64 },
}

/// A [`StagingJob`] without its body.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct JobFacts {
    pub(crate) id: u64,
    pub(crate) tube: TubeName,
    pub(crate) priority: u32,
    pub(crate) ttr: u32,
    pub(crate) delay: u32,
    pub(crate) is_buried: bool,
    pub(crate) age: u64,
    pub(crate) hash: u64,
    pub(crate) bytes: u64,
}

impl TransferStep {
    /// The record for a request. Jobs with more than `job_size_max` bytes will be refused.
    ///
    /// # Errors
    ///
    /// What is wrong with the request.
    pub fn new(request: &StagingRequest, job_size_max: u64) -> Result<Self, &'static str> {
        let StagingRequest::Step { transfer, command, number, change } = request.clone() else {
            return Err("it is not a step");
        };
        let is_plain = transfer.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-');
        if !is_plain || !(1..=TEXT_CHARS_MAX).contains(&transfer.len()) {
            return Err("the name of a transfer consists of up to 100 letters, digits and dashes");
        }
        let shown = |text: String| {
            text.chars().filter(|it| !it.is_control()).take(TEXT_CHARS_MAX).collect()
        };
        let change = match change {
            StagingChange::Open { source, host, sample } => {
                let sample = sample[..sample.len().min(SAMPLE_MAX)].to_vec();
                TransferChange::Open { source: shown(source), host: shown(host), sample }
            }
            StagingChange::Stage(jobs) if jobs.len() <= STAGING_ITEMS_MAX => {
                let jobs = jobs
                    .into_iter()
                    .map(|job| split(job, job_size_max))
                    .collect::<Result<_, _>>()?;
                TransferChange::Stage { jobs, job_size_max }
            }
            StagingChange::Append(piece) => TransferChange::Append(piece.0.into()),
            StagingChange::Publish { publish, discard, done }
                if publish.len() + discard.len() <= STAGING_ITEMS_MAX
                    && done.len() <= STAGING_RANGES_MAX =>
            {
                TransferChange::Publish { publish, discard, done }
            }
            StagingChange::Adopt { transfer, number } => TransferChange::Adopt { transfer, number },
            _ => return Err("it names too many jobs"),
        };
        Ok(Self { transfer, command, number, change })
    }

    /// Estimates its size in memory.
    pub(crate) fn bytes(&self) -> usize {
        match &self.change {
            TransferChange::Stage { jobs, .. } => {
                jobs.iter().map(|(_, piece)| STAGED_JOB_BYTES as usize + piece.len()).sum()
            }
            TransferChange::Append(piece) => piece.len(),
            TransferChange::Publish { publish, discard, done } => {
                size_of_val(&publish[..]) + size_of_val(&discard[..]) + size_of_val(&done[..])
            }
            TransferChange::Open { .. } | TransferChange::Adopt { .. } => 0,
        }
    }
}

fn split(job: StagingJob, job_size_max: u64) -> Result<(JobFacts, Bytes), &'static str> {
    let StagingJob { id, tube, priority, ttr, delay, is_buried, age, hash, bytes, body, .. } = job;
    let tube = TubeName::new(tube.as_bytes()).map_err(|_| "a job has an invalid tube name")?;
    if body.0.len() as u64 > bytes {
        return Err("a body is longer than its stated length");
    }
    // The log does not need the body of a job that will be refused.
    let piece = if bytes > job_size_max { Bytes::new() } else { body.0.into() };
    Ok((JobFacts { id, tube, priority, ttr, delay, is_buried, age, hash, bytes }, piece))
}
