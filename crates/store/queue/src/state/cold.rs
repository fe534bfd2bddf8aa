//! Cold jobs as the queue sees them: the trait for their store, and the counts that the queue keeps.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;
use std::num::Wrapping;
use std::ops::Bound::{Excluded, Unbounded};
use std::ops::{Index, IndexMut, Range};

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::job::{ColdBody, Job, JobState, URGENT_BELOW};
use crate::ids::{JobId, TubeId};

/// The orders in which the jobs of a tube are taken. A reserved job is in none of them, and only its
/// body may be cold.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Order {
    /// By priority.
    Ready,
    /// By the time at which they become ready.
    Delayed,
    /// By the sequence of burying.
    Buried,
}

/// The cold jobs of one order of one tube.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Shelf {
    /// The tube.
    pub tube: TubeId,
    /// The order.
    pub order: Order,
}

/// The place of a job in its order: its priority, time or sequence, and then its id.
pub type Place = (u64, JobId);

/// A store of cold jobs.
///
/// It must hand back the jobs that it was given, or end the process, because a member that lacks a job would differ
/// from the others. Only a body may be unreadable: no state depends on its bytes.
pub trait ColdJobs: Debug + Send + Sync {
    /// Takes jobs in, which can be found from now on. None of them is reserved, and none is there
    /// already.
    fn store(&mut self, jobs: Vec<(JobId, Job)>);

    /// The first place of a shelf.
    fn first(&self, shelf: Shelf) -> Option<Place>;

    /// Copies of the jobs of a shelf behind a place, in order, at most `count`. Their bodies may be cold.
    fn behind(&self, shelf: Shelf, place: Place, count: usize) -> Vec<(JobId, Job)>;

    /// A copy of a job; its body may be cold.
    fn find(&self, id: JobId) -> Option<Job>;

    /// Announces jobs that will be asked for one after the other, so that they can be read together.
    fn expect(&self, _ids: &[JobId]) {}

    /// Announces that the first job of a shelf will be asked for, so that it need not be searched by its id.
    fn expect_first(&self, _shelf: Shelf) {}

    /// Announces that many jobs will be taken from the front of a shelf, so that they can be read together.
    fn expect_shelf(&self, _shelf: Shelf) {}

    /// Announces that a body will be read, so that several can be read together.
    fn expect_body(&self, _at: ColdBody) {}

    /// True if reads have taken so long that the caller should do its other work first. It stays true until
    /// [`renew_budget`](Self::renew_budget). Reads still succeed.
    fn is_budget_spent(&self) -> bool {
        false
    }

    /// Notes that the caller has done its other work.
    fn renew_budget(&self) {}

    /// Hands a job out. Its body may stay here, and can be read as long as the job exists.
    fn take(&mut self, id: JobId) -> Option<Job>;

    /// Takes in the bodies of reserved jobs, none of them empty. Returns where they are, in the same
    /// order. Each can be read until it is [let go](Self::let_go), or until its job is stored with it.
    fn keep(&mut self, bodies: Vec<(JobId, Bytes)>) -> Vec<ColdBody>;

    /// Reads a body; `None` if it is unreadable.
    fn body(&self, at: ColdBody) -> Option<Bytes>;

    /// Reports that the body of this job was needed, and is unreadable.
    fn miss(&self, _job: JobId) {}

    /// True for a short time after a [miss](Self::miss), while the body may still come from another member. Such a miss
    /// spends the budget, so that the reader pauses and tries again.
    fn awaits_body(&self) -> bool {
        false
    }

    /// Like [`Self::body`], for a range within a body. Only a range of the whole body is verified.
    fn inspect_body(&self, at: ColdBody, range: Range<usize>) -> Option<Bytes> {
        self.body(at).map(|body| body.slice(range))
    }

    /// Lets a second job have an unreadable body. Each of the two lets it go.
    fn share(&mut self, _at: ColdBody) {}

    /// Drops the body of a job that has ended.
    fn let_go(&mut self, at: ColdBody);

    /// All jobs, in order of their ids. It reads everything, so it is for tests and checks only.
    fn all(&self) -> Vec<(JobId, Job)>;
}

/// What the queue remembers of a tube's cold jobs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ColdShelves {
    shelves: [ColdShelf; 3],
    /// Cold ready jobs that count as urgent.
    pub(crate) urgent: u64,
    /// The total length of their bodies. A released record cannot gain a field, so this has one of its own.
    #[serde(skip)]
    pub(crate) bytes: Wrapping<u64>,
}

/// What the queue remembers of a shelf.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ColdShelf {
    pub(crate) count: u64,
    pub(crate) first: Option<Place>,
}

impl Index<Order> for ColdShelves {
    type Output = ColdShelf;

    fn index(&self, order: Order) -> &ColdShelf {
        &self.shelves[order as usize]
    }
}

impl IndexMut<Order> for ColdShelves {
    fn index_mut(&mut self, order: Order) -> &mut ColdShelf {
        &mut self.shelves[order as usize]
    }
}

impl ColdShelves {
    pub(crate) fn jobs(&self) -> u64 {
        self.shelves.iter().map(|shelf| shelf.count).sum()
    }

    /// What the record of a tube has of them.
    pub(crate) fn without_bytes(self) -> Self {
        Self { bytes: Wrapping(0), ..self }
    }

    /// Counts a job in that is on the shelf, where it is at `place`.
    pub(crate) fn add(&mut self, job: &Job, (shelf, place): (Shelf, Place)) {
        self.urgent += u64::from(job.is_urgent());
        self.bytes += job.body.length();
        let shelf = &mut self[shelf.order];
        shelf.count += 1;
        shelf.first = Some(shelf.first.map_or(place, |first| first.min(place)));
    }

    /// Adds the counts of others.
    pub(crate) fn add_all(&mut self, others: &Self) {
        self.urgent += others.urgent;
        self.bytes += others.bytes;
        for (shelf, other) in self.shelves.iter_mut().zip(&others.shelves) {
            shelf.count += other.count;
            shelf.first = shelf.first.into_iter().chain(other.first).min();
        }
    }

    /// Whether the numbers agree with each other.
    pub(crate) fn is_plausible(&self) -> bool {
        let sound = |shelf: &ColdShelf| (shelf.count > 0) == shelf.first.is_some();
        self.shelves.iter().all(sound) && self.urgent <= self[Order::Ready].count
    }
}

impl Job {
    /// The shelf that a cold job is on, and where; `None` for one that is reserved.
    pub fn shelf(&self, id: JobId) -> Option<(Shelf, Place)> {
        let (order, key) = match self.state {
            JobState::Ready { .. } => (Order::Ready, u64::from(self.priority)),
            JobState::Delayed { until } => (Order::Delayed, until.0),
            JobState::Buried { sequence } => (Order::Buried, sequence),
            JobState::Reserved { .. } => return None,
        };
        Some((Shelf { tube: self.tube, order }, (key, id)))
    }

    pub(crate) fn is_urgent(&self) -> bool {
        matches!(self.state, JobState::Ready { .. }) && self.priority < URGENT_BELOW
    }
}

/// A store in memory: for a queue that never evicts anything, and as a model in tests.
#[derive(Debug, Default)]
pub struct ColdInMemory {
    jobs: BTreeMap<JobId, Job>,
    places: BTreeSet<(Shelf, Place)>,
    /// The bodies of reserved jobs, by a number of their own.
    bodies: BTreeMap<u64, Bytes>,
    /// How many bodies were ever stored.
    kept: u64,
}

impl ColdJobs for ColdInMemory {
    fn store(&mut self, jobs: Vec<(JobId, Job)>) {
        for (id, job) in jobs {
            let place = job.shelf(id).expect("a reserved job is never cold");
            assert!(self.places.insert(place), "{id:?} is on a shelf already");
            assert!(self.jobs.insert(id, job).is_none(), "{id:?} is cold already");
        }
    }

    fn first(&self, shelf: Shelf) -> Option<Place> {
        let least = (shelf, (0, JobId(0)));
        self.places.range(least..).next().filter(|(of, _)| *of == shelf).map(|(_, place)| *place)
    }

    fn behind(&self, shelf: Shelf, place: Place, count: usize) -> Vec<(JobId, Job)> {
        let places = self.places.range((Excluded((shelf, place)), Unbounded));
        let ids = places.take_while(|(of, _)| *of == shelf).take(count).map(|(_, (_, id))| *id);
        ids.map(|id| (id, self.jobs[&id].clone())).collect()
    }

    fn find(&self, id: JobId) -> Option<Job> {
        self.jobs.get(&id).cloned()
    }

    fn take(&mut self, id: JobId) -> Option<Job> {
        let job = self.jobs.remove(&id)?;
        let place = job.shelf(id).expect("a reserved job is never cold");
        assert!(self.places.remove(&place), "{id:?} is on no shelf");
        Some(job)
    }

    fn keep(&mut self, bodies: Vec<(JobId, Bytes)>) -> Vec<ColdBody> {
        let keep = |(_, body): (JobId, Bytes)| {
            self.kept += 1;
            let length = u32::try_from(body.len()).expect("a body is shorter than 4 GiB");
            self.bodies.insert(self.kept, body);
            ColdBody { file: 0, offset: self.kept, length, crc: 0 }
        };
        bodies.into_iter().map(keep).collect()
    }

    fn body(&self, at: ColdBody) -> Option<Bytes> {
        Some(self.bodies.get(&at.offset).expect("a body is there until it is let go").clone())
    }

    fn let_go(&mut self, at: ColdBody) {
        assert!(self.bodies.remove(&at.offset).is_some(), "{at:?} is let go twice");
    }

    fn all(&self) -> Vec<(JobId, Job)> {
        self.jobs.iter().map(|(id, job)| (*id, job.clone())).collect()
    }
}
