//! Evicts jobs during a restore, so that it can load more jobs than fit in memory.
//!
//! A member may have less memory than it had at the checkpoint, or than the member that sent it.

use std::collections::{BTreeMap, BinaryHeap};

use roaring::RoaringTreemap;

use crate::ids::{JobId, TubeId};
use crate::state::validation::{Item, RestoreError, check_job, contradiction, require};
use crate::state::{Body, ColdShelves, Job, Order, Place, Queue, Record, Tube};

/// The memory limit for jobs during a restore.
pub struct HotLimit<'a> {
    /// The most memory for hot jobs, in bytes.
    pub bytes_max: u64,
    /// The bytes to evict each time that the limit is exceeded.
    pub evicted_bytes: u64,
    /// Called before each eviction, and may block until the store can accept more. If it returns
    /// false, the jobs stay hot, and it is called again after another `evicted_bytes` have been
    /// loaded.
    pub before_eviction: &'a mut dyn FnMut() -> bool,
}

/// The progress of a restore.
pub(super) struct Loading<'a> {
    limit: HotLimit<'a>,
    hot_bytes: u64,
    /// The value of `hot_bytes` above which the next eviction starts.
    evict_above: u64,
    /// The evictable jobs, with the one that is needed last on top. The queue's own indexes are not
    /// built yet. `None` before the first eviction.
    candidates: Option<BinaryHeap<(Order, Place)>>,
    /// The ids of the evicted jobs, to detect duplicates. Unless jobs arrive in id order, a lookup
    /// in the store would search every file written so far.
    evicted_ids: RoaringTreemap,
    /// The cold counts that [`Self::end`] adds to each tube.
    evicted: BTreeMap<TubeId, ColdShelves>,
    /// The recorded bytes of the jobs that were cold at the checkpoint.
    cold_bytes: BTreeMap<TubeId, u64>,
}

impl<'a> Loading<'a> {
    pub(crate) fn new(limit: HotLimit<'a>) -> Self {
        let evict_above = limit.bytes_max;
        Self {
            limit,
            hot_bytes: 0,
            evict_above,
            candidates: None,
            evicted_ids: RoaringTreemap::new(),
            evicted: BTreeMap::new(),
            cold_bytes: BTreeMap::new(),
        }
    }

    /// Accounts for a record that is about to be added, and rejects a duplicate job.
    pub(super) fn look_at(&mut self, queue: &Queue, record: &Record) -> Result<(), RestoreError> {
        if let Record::ColdBytes(id, bytes) = record {
            let is_new = self.cold_bytes.insert(*id, *bytes).is_none();
            return require(is_new, Item::Tube(*id), "is recorded twice");
        }
        let Record::Job(id, job) = record else { return Ok(()) };
        self.hot_bytes += job.hot_bytes();
        if let Some(candidates) = &mut self.candidates {
            candidates.extend(rank(*id, job));
        }
        let is_twice = self.evicted_ids.contains(id.0) || queue.jobs.contains(id);
        require(!is_twice, Item::Job(*id), "is recorded twice")
    }

    /// Evicts if the limit is exceeded: first the jobs that are needed last, then bodies of
    /// reserved jobs.
    pub(crate) fn evict(&mut self, queue: &mut Queue) -> Result<(), RestoreError> {
        if self.hot_bytes <= self.evict_above {
            return Ok(());
        }
        let mut freed = 0;
        if (self.limit.before_eviction)() {
            freed = self.evict_loose(queue)?;
            freed += evict_reserved_bodies(queue, self.limit.evicted_bytes.saturating_sub(freed));
        }
        self.hot_bytes -= freed;
        // Each eviction writes a file, so after a small one the next waits for more jobs.
        let is_little = freed < self.limit.evicted_bytes;
        let next = self.hot_bytes + if is_little { self.limit.evicted_bytes } else { 0 };
        self.evict_above = self.limit.bytes_max.max(next);
        Ok(())
    }

    /// Evicts unreserved jobs. Returns the bytes freed.
    fn evict_loose(&mut self, queue: &mut Queue) -> Result<u64, RestoreError> {
        let (mut jobs, mut freed) = (Vec::new(), 0);
        while freed < self.limit.evicted_bytes {
            let all = || queue.jobs.iter().filter_map(|(id, job)| rank(*id, job)).collect();
            let Some((_, (_, id))) = self.candidates.get_or_insert_with(all).pop() else { break };
            let job = queue.jobs.remove(&id).expect("a candidate is hot");
            freed += job.hot_bytes();
            self.note(queue, id, &job)?;
            jobs.push((id, job));
        }
        if !jobs.is_empty() {
            queue.cold.store(jobs);
        }
        Ok(freed)
    }

    fn note(&mut self, queue: &Queue, id: JobId, job: &Job) -> Result<(), RestoreError> {
        check_job(&queue.next, id, job)?;
        let at = job.shelf(id).expect("a reserved job is not chosen");
        self.evicted.entry(job.tube).or_default().add(job, at);
        self.evicted_ids.insert(id.0);
        Ok(())
    }

    pub(super) fn evicted_jobs(&self) -> u64 {
        self.evicted.values().map(ColdShelves::jobs).sum()
    }

    /// Adds the recorded bytes and the evicted jobs to the cold counts of their tubes.
    pub(crate) fn end(self, queue: &mut Queue) -> Result<(), RestoreError> {
        let has_cold = |tube: &Tube| tube.cold != ColdShelves::default();
        let cold_tubes = queue.tubes.iter().filter(|(_, tube)| has_cold(tube)).count();
        queue.are_bytes_known = cold_tubes == self.cold_bytes.len();
        for (id, bytes) in self.cold_bytes {
            let tube = queue.tubes.change(&id).filter(|tube| has_cold(tube));
            let missing = contradiction(Item::Tube(id), "has bytes but no jobs on disk");
            tube.ok_or(missing)?.cold.bytes += bytes;
        }
        for (id, shelves) in self.evicted {
            let tube = queue.tubes.change(&id);
            let missing = contradiction(Item::Tube(id), "has jobs but does not exist");
            tube.ok_or(missing)?.cold.add_all(&shelves);
        }
        Ok(())
    }
}

/// Evicts bodies of reserved jobs until `bytes` are freed or none is left. Returns the bytes freed.
fn evict_reserved_bodies(queue: &mut Queue, bytes: u64) -> u64 {
    let (mut bodies, mut freed) = (Vec::new(), 0);
    for (id, job) in queue.jobs.iter() {
        if freed >= bytes {
            break;
        }
        if let Body::Here(body) = job.body()
            && job.spare_bytes() > 0
        {
            freed += job.spare_bytes();
            bodies.push((*id, body.clone()));
        }
    }
    queue.evict_bodies(bodies);
    freed
}

/// The later a job is needed, the greater its rank. `None` for a reserved job, which stays hot.
fn rank(id: JobId, job: &Job) -> Option<(Order, Place)> {
    job.shelf(id).map(|(shelf, place)| (shelf.order, place))
}
