//! The records of a queue that begins with jobs from elsewhere. [`Queue::restore`] takes them, as those
//! of a checkpoint.
//!
//! [`Queue::restore`]: crate::Queue::restore

use beanpole_protocol::TubeName;
use bytes::Bytes;

use crate::ids::{JobId, LogicalTime};
use crate::state::{Body, ColdShelves, Job, JobState, Queue, Record, Tallies};

/// The numbers of a queue that is founded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FoundingNumbers {
    /// The present time.
    pub now: LogicalTime,
    /// The number of jobs that come.
    pub jobs: u64,
    /// The id of the next job, greater than those of all that come.
    pub next_job: JobId,
    /// Greater than the order of all buried jobs that come.
    pub next_burial: u64,
}

/// A job from elsewhere.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the other fields are those of `stats-job`")]
pub struct FoundingJob {
    pub id: JobId,
    pub tube: TubeName,
    pub priority: u32,
    /// Seconds.
    pub delay: u32,
    /// Seconds, at least 1.
    pub ttr: u32,
    /// When it was put.
    pub created: LogicalTime,
    pub place: FoundingPlace,
    pub reserves: u32,
    pub timeouts: u32,
    pub releases: u32,
    pub buries: u32,
    pub kicks: u32,
    pub body: Bytes,
}

/// Where a job from elsewhere is in its tube.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FoundingPlace {
    /// It is ready.
    Ready,
    /// It becomes ready at this time, or at once if that has passed.
    Delayed(LogicalTime),
    /// It is buried. `kick` takes the one with the least number first.
    Buried(u64),
}

/// The records of a queue with these jobs. `tubes` are those of the jobs, in the order in which clients
/// see them.
///
/// # Panics
///
/// When a job is in none of the tubes.
pub fn founding_records<E>(
    numbers: FoundingNumbers,
    tubes: &[TubeName],
    jobs: impl Iterator<Item = Result<FoundingJob, E>>,
) -> impl Iterator<Item = Result<Record, E>> {
    let mut queue = Queue::new();
    queue.clock = numbers.now;
    queue.next.job = numbers.next_job.0;
    queue.next.bury = numbers.next_burial;
    queue.limits.tubes = queue.limits.tubes.max(tubes.len() as u64);
    for name in tubes {
        queue.tube_named(name).expect("the limit leaves room for them");
    }
    let mut header = queue.header();
    header.lengths.jobs = numbers.jobs;
    let tubes = queue.tubes.iter();
    let tubes =
        tubes.map(|(id, tube)| Record::Tube(*id, tube.persisted.clone(), ColdShelves::default()));
    let head: Vec<Record> =
        std::iter::once(Record::Header(Box::new(header))).chain(tubes).collect();
    head.into_iter().map(Ok).chain(jobs.map(move |job| Ok(queue.founding_record(job?))))
}

impl Queue {
    fn founding_record(&self, job: FoundingJob) -> Record {
        let FoundingJob { id, tube, priority, delay, ttr, created, place, body, .. } = job;
        let FoundingJob { reserves, timeouts, releases, buries, kicks, .. } = job;
        let state = match place {
            FoundingPlace::Ready => JobState::Ready { since: None },
            FoundingPlace::Delayed(until) => JobState::Delayed { until },
            FoundingPlace::Buried(sequence) => JobState::Buried { sequence },
        };
        let tube = *self.tube_ids.get(&tube).expect("the tubes of all jobs were given");
        let tallies = Tallies { reserves, timeouts, releases, buries, kicks };
        let body = Body::Here(body);
        let mut job =
            Job { tube, priority, delay, ttr, created, state, tallies, body, failure: None };
        if matches!(state, JobState::Ready { .. }) {
            job.set_ready(self.clock);
        }
        Record::Job(id, job)
    }
}
