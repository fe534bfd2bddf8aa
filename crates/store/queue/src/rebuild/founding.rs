//! Builds the records of a new queue from imported jobs. [`Queue::restore`] loads them like a
//! checkpoint.

use beanpole_protocol::TubeName;
use bytes::Bytes;

use crate::Level;
use crate::ids::{JobId, LogicalTime};
use crate::state::transfers::Transfer;
use crate::state::{Body, ColdShelves, Job, JobState, Queue, Record, Tallies};

/// The initial clock and counters of the new queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FoundingNumbers {
    /// The current time.
    pub now: LogicalTime,
    /// The number of imported jobs.
    pub jobs: u64,
    /// The id of the next job. It must be greater than all imported ids.
    pub next_job: JobId,
    /// The next burial sequence number. It must be greater than all imported ones.
    pub next_burial: u64,
}

/// An imported job.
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

/// The state of an imported job.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FoundingPlace {
    /// It is ready.
    Ready,
    /// It becomes ready at this time, or at once if that has passed.
    Delayed(LogicalTime),
    /// It is buried, with this sequence number. `kick` takes the lowest first.
    Buried(u64),
}

/// The records of a queue with these jobs. `tubes` lists their tubes, in the order of `list-tubes`.
///
/// # Panics
///
/// If a job's tube is not in `tubes`.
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

/// The records by which a new queue remembers that it has all `jobs` of the import `name`. They precede the jobs.
pub fn import_records(name: String, sample: Vec<u64>, jobs: u64, now: LogicalTime) -> [Record; 2] {
    let done = Vec::from_iter((jobs > 0).then_some((0, jobs)));
    let transfer = Transfer { sample, created: now, used: now, done, ..Transfer::default() };
    [Record::Level(Level::NEWEST), Record::Transfer(name, transfer.into())]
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
