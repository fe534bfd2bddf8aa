//! Evicts the jobs that are needed last to the cold store, and loads them back.
//!
//! Each member decides independently which jobs are cold, so no outcome, statistic or digest may
//! depend on it. The store is behind the trait [`ColdJobs`]. For each tube and job state, the queue
//! keeps only the number of cold jobs and the position of the first.

use std::ops::Bound::{Excluded, Unbounded};
use std::ops::Range;

use bytes::Bytes;

use crate::ids::{JobId, TubeId};
use crate::state::{Body, ColdJobs, Job, Order, Place, Queue, Shelf, Tube};

/// The most jobs that one call evicts. Clients wait meanwhile, for about 3 µs per job.
pub(crate) const EVICTED_JOBS_MAX: usize = 4 << 10;

/// The most reserved jobs and sessions that one call examines for bodies to evict.
const RESERVED_LOOKED_AT_MAX: u32 = 16 << 10;

impl Queue {
    /// Evicts the jobs that are needed last, until at least `bytes` of memory are freed, no job is
    /// left, or `EVICTED_JOBS_MAX` are chosen. Returns the bytes freed.
    ///
    /// If that is not enough, it evicts the bodies of reserved jobs. They come last because most
    /// reserved jobs are deleted soon. The store writes one file for jobs and one for bodies, so
    /// either kind stays in memory if it has fewer than `least` bytes, which is not worth a file.
    pub fn evict(&mut self, bytes: u64, least: u64) -> u64 {
        let (mut chosen, mut freed) = (Vec::new(), 0);
        if self.job_counts.loose_bytes >= least {
            (chosen, freed) = self.choose_loose(bytes);
        }
        let are_more_left = chosen.len() >= EVICTED_JOBS_MAX;
        self.evict_jobs(chosen);
        let missing = bytes.saturating_sub(freed);
        if !are_more_left && missing >= least && self.job_counts.spare_bytes >= least {
            freed += self.evict_reserved_bodies(missing);
        }
        freed
    }

    /// The bytes that can be evicted: unreserved jobs, and the bodies of reserved ones.
    pub fn evictable_bytes(&self) -> u64 {
        self.job_counts.loose_bytes + self.job_counts.spare_bytes
    }

    /// Chooses unreserved jobs from the tubes in round-robin order, at least one from each tube
    /// that it visits. Returns them with their size in bytes.
    fn choose_loose(&mut self, bytes: u64) -> (Vec<JobId>, u64) {
        let (mut chosen, mut freed) = (Vec::new(), 0);
        let from = self.evict_from;
        for id in self.hot_tubes.range(from..).chain(self.hot_tubes.range(..from)) {
            if freed >= bytes || chosen.len() >= EVICTED_JOBS_MAX {
                self.evict_from = *id;
                break;
            }
            self.choose_cold(self.tube(*id), bytes, &mut chosen, &mut freed);
        }
        (chosen, freed)
    }

    /// Evicts bodies of reserved jobs until `bytes` are freed or the scan reaches its bound. The
    /// next call resumes there. Returns the bytes freed.
    fn evict_reserved_bodies(&mut self, bytes: u64) -> u64 {
        if bytes == 0 || self.job_counts.spare_bytes == 0 {
            return 0;
        }
        let (chosen, freed) = self.choose_reserved(bytes);
        self.evict_bodies(chosen);
        self.job_counts.hot_bytes -= freed;
        self.job_counts.spare_bytes -= freed;
        freed
    }

    /// Moves bodies of reserved jobs to the cold store. The caller updates the byte counts.
    pub(crate) fn evict_bodies(&mut self, bodies: Vec<(JobId, Bytes)>) {
        if bodies.is_empty() {
            return;
        }
        let ids: Vec<JobId> = bodies.iter().map(|(id, _)| *id).collect();
        let kept = self.cold.keep(bodies);
        assert_eq!(kept.len(), ids.len(), "every body is kept");
        for (id, at) in ids.into_iter().zip(kept) {
            self.job_mut(id).body = Body::Cold(at);
        }
    }

    fn choose_reserved(&mut self, bytes: u64) -> (Vec<(JobId, Bytes)>, u64) {
        let (mut chosen, mut freed, mut looked_at) = (Vec::new(), 0, 0);
        let (from, behind) = std::mem::take(&mut self.evict_bodies_from);
        for (id, session) in self.sessions.range(from..) {
            looked_at += 1;
            let behind = if *id == from { Excluded(behind) } else { Unbounded };
            for place in session.reserved.range((behind, Unbounded)) {
                let job = self.job(place.1);
                if let Body::Here(body) = &job.body
                    && job.spare_bytes() > 0
                {
                    freed += job.spare_bytes();
                    chosen.push((place.1, body.clone()));
                }
                looked_at += 1;
                let is_enough = freed >= bytes || chosen.len() >= EVICTED_JOBS_MAX;
                if is_enough || looked_at >= RESERVED_LOOKED_AT_MAX {
                    self.evict_bodies_from = (*id, *place);
                    return (chosen, freed);
                }
            }
        }
        (chosen, freed)
    }

    /// Chooses up to the last half of a tube's buried, delayed and ready jobs, in that order, until
    /// `freed` reaches `bytes`.
    fn choose_cold(&self, tube: &Tube, bytes: u64, chosen: &mut Vec<JobId>, freed: &mut u64) {
        let half = |count: usize| count.div_ceil(2);
        let buried = tube.buried.values().rev().take(half(tube.buried.len())).copied();
        let delayed = tube.delayed.iter().rev().take(half(tube.delayed.len())).map(|it| it.1);
        let ready = tube.ready.iter().rev().take(half(tube.ready.len())).map(|it| it.1);
        for job in buried.chain(delayed).chain(ready) {
            if *freed >= bytes || chosen.len() >= EVICTED_JOBS_MAX {
                return;
            }
            *freed += self.job(job).hot_bytes();
            chosen.push(job);
        }
    }

    /// Evicts these jobs, which must be hot and unreserved.
    pub(crate) fn evict_jobs(&mut self, ids: Vec<JobId>) {
        let jobs: Vec<(JobId, Job)> = ids.into_iter().map(|id| (id, self.evict_job(id))).collect();
        if !jobs.is_empty() {
            self.cold.store(jobs);
        }
    }

    fn evict_job(&mut self, id: JobId) -> Job {
        let job = self.jobs.remove(&id).expect("a job that is evicted is hot");
        let (shelf, place) = job.shelf(id).expect("a job that is evicted is not reserved");
        self.job_counts.remove_bytes(&job);
        let mut places = self.places(job.tube);
        places.unlist(id, job.priority, job.state);
        let cold = &mut places.tube.cold;
        cold.urgent += u64::from(job.is_urgent());
        cold.bytes += job.body.length();
        cold[shelf.order].count += 1;
        let first = cold[shelf.order].first;
        if first.is_none_or(|first| place < first) {
            places.set_cold_first(shelf.order, Some(place));
            self.cold_heads.extend(job.ready_since().map(|since| (job.tube, since)));
        }
        job
    }

    /// The place of a tube's first ready job, which is about to be delivered.
    pub(crate) fn expect_first_ready(&self, id: TubeId) -> Option<Place> {
        let tube = self.tube(id);
        let first = tube.first(Order::Ready)?;
        if tube.cold[Order::Ready].first == Some(first) {
            self.cold.expect_first(Shelf { tube: id, order: Order::Ready });
        }
        Some(first)
    }

    /// Makes a job hot, if it is cold. Its body may stay cold.
    pub(crate) fn load(&mut self, id: JobId) {
        if self.jobs.contains(&id) {
            return;
        }
        let job = self.cold.take(id).expect("a job that an index names exists");
        let (shelf, place) = job.shelf(id).expect("a reserved job is never cold");
        let tube = self.tube(job.tube);
        let was_first = tube.cold[shelf.order].first == Some(place);
        let next = if was_first { self.cold.first(shelf) } else { None };
        let mut places = self.places(job.tube);
        places.tube.cold.urgent -= u64::from(job.is_urgent());
        places.tube.cold.bytes -= job.body.length();
        places.tube.cold[shelf.order].count -= 1;
        if was_first {
            places.set_cold_first(shelf.order, next);
        }
        places.list(id, job.priority, job.state);
        if was_first && let Some(since) = job.ready_since() {
            // An estimate: with the same priority, the next job became ready shortly after this
            // one.
            match next {
                Some(_) => drop(self.cold_heads.insert(job.tube, since)),
                None => drop(self.cold_heads.remove(&job.tube)),
            }
        }
        self.job_counts.add_bytes(&job);
        assert!(self.jobs.insert(id, job), "{id:?} was hot and cold");
    }

    /// Replaces the cold store. The new one must have the same jobs.
    pub fn set_cold(&mut self, cold: Box<dyn ColdJobs>) {
        self.cold = cold;
    }

    /// The memory of the hot jobs, in bytes.
    pub fn hot_bytes(&self) -> u64 {
        self.job_counts.hot_bytes
    }

    /// Has the cold store begin to read a body, if it is there.
    pub fn expect_body(&self, body: &Body) {
        if let Body::Cold(at) = body {
            self.cold.expect_body(*at);
        }
    }

    /// Reads the body of a job from memory or the cold store. If it is unreadable, the store is told.
    pub(crate) fn body_of(&self, job: JobId, body: &Body) -> Option<Bytes> {
        let read = match body {
            Body::Here(bytes) => Some(bytes.clone()),
            Body::Cold(at) => self.cold.body(*at),
        };
        if read.is_none() {
            self.cold.miss(job);
        }
        read
    }

    /// Reads the part of `range` that is within a body, for an operator. See [`ColdJobs::inspect_body`].
    pub fn inspect_body(&self, body: &Body, range: Range<usize>) -> Option<Bytes> {
        let range = within(body, range);
        match body {
            Body::Here(bytes) => Some(bytes.slice(range)),
            Body::Cold(at) => self.cold.inspect_body(*at, range),
        }
    }

    /// See [`ColdJobs::is_budget_spent`]. Whoever reads any number of jobs must check it after each.
    pub fn is_read_budget_spent(&self) -> bool {
        self.cold.is_budget_spent()
    }

    /// See [`ColdJobs::awaits_body`].
    pub fn awaits_body(&self) -> bool {
        self.cold.awaits_body()
    }

    /// True if a job is hot, or the read budget allows a search for it. For callers that cannot wait.
    pub fn may_find_job(&self, id: JobId) -> bool {
        self.jobs.contains(&id) || !self.is_read_budget_spent()
    }

    /// See [`ColdJobs::renew_budget`].
    pub fn renew_read_budget(&self) {
        self.cold.renew_budget();
    }
}

fn within(body: &Body, range: Range<usize>) -> Range<usize> {
    let end = range.end.min(usize::try_from(body.length()).unwrap_or(usize::MAX));
    range.start.min(end)..end
}
