//! Cold jobs, which are in run files: moves them there ([`Evictor`]) and gives the queue access to
//! them ([`ColdRuns`]).

use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use parking_lot::Mutex;

use crate::codec;
use crate::damage::{Damage, DataFile};
use crate::read_budget::ReadBudget;
use crate::repair::Standing;
use beanpole_cold::{self as runs, BodyPointer, Found, Group, RunSet, RunUid};
use beanpole_planted::{self as planted, Bug};
use beanpole_queue::{Body, ColdBody, ColdJobs, Job, JobId, Order, Place, Queue, Shelf};
use beanpole_system::chain::Chain;
use beanpole_system::clock::since_boot;
use beanpole_system::memory::Memory;
use beanpole_system::simulated::reached;
use beanpole_wal::error::StorageError;

/// One eviction moves this part of the memory for hot jobs to one run file.
const EVICTED_SHARE: u64 = 8;

/// The most that is evicted between two entries, bytes, because no entry is applied meanwhile.
const EVICTED_BYTES_MAX: u64 = 8 << 20;

/// Less than this part of a normal eviction is not worth a run file, even if there is no memory for
/// another job.
const LEAST_SHARE: u64 = 8;

/// As many runs may always wait to be written: one is being written, one is ready, one is being
/// filled.
const SEALED_RUNS_MIN: usize = 3;

/// The most runs that wait to be written, however small: a job is searched for in all of them.
const SEALED_RUNS_MAX: usize = 16;

/// The memory of a job whose body is in a run file, with a failure record. It is an upper estimate, bytes.
pub(crate) const FAILED_JOB_MEMORY_BYTES: u64 = 512;

/// The run files of the state, for the queue. Clones share them.
#[derive(Clone)]
pub(crate) struct ColdRuns {
    runs: Arc<Mutex<Runs>>,
    /// Set only for the run files of a server's own state.
    damage: Arc<OnceLock<Arc<Damage>>>,
    evicted_again: Arc<AtomicU64>,
}

struct Runs {
    set: RunSet,
    /// The job that was found last, because it is mostly taken next.
    found: Option<Found>,
    budget: ReadBudget,
}

/// Moves jobs from memory to run files.
pub(crate) struct Evictor {
    pub(crate) runs: ColdRuns,
    /// The memory for hot jobs, bytes.
    hot_bytes_max: u64,
    memory: Arc<Memory>,
    writes: RunWrites,
}

impl Evictor {
    pub(crate) fn new(runs: ColdRuns, hot_bytes_max: u64, memory: Arc<Memory>) -> Self {
        Self { runs, hot_bytes_max, memory, writes: RunWrites::default() }
    }

    /// How much one eviction moves if `hot_bytes_max` may be hot, bytes.
    pub(crate) fn share(hot_bytes_max: u64) -> u64 {
        (hot_bytes_max / EVICTED_SHARE).max(1)
    }

    /// The memory that jobs may have now before they are evicted, bytes.
    pub(crate) fn allowance(&self) -> u64 {
        self.memory.scarcity.cap(self.hot_bytes_max)
    }

    /// How far run files are written.
    pub(crate) fn writes(&self) -> RunWrites {
        self.writes
    }

    /// Evicts jobs if too many are hot. Called after each entry. While many runs wait to be
    /// written, jobs stay hot, because an eviction would free no memory.
    pub(crate) fn evict(&mut self, queue: &mut Queue) {
        let waiting = self.runs.with(|set| set.sealed_runs());
        self.writes.written += self.writes.waiting.saturating_sub(waiting) as u64;
        self.writes.waiting = waiting;
        let evictable_max = self.allowance();
        let evicted_bytes = Self::share(evictable_max).min(EVICTED_BYTES_MAX);
        let hot_bytes_max = self.hot_bytes_max.saturating_sub(self.memory.squeeze());
        let is_much = queue.hot_bytes() + queue.table_bytes() > hot_bytes_max
            || queue.evictable_bytes() > evictable_max;
        // If reserved jobs and tables take up most of the memory, each new job would else be
        // written at once, and there would be many small run files.
        let least = evicted_bytes / LEAST_SHARE;
        let worth_it = if self.memory.jobs_room() > 0 { evicted_bytes } else { least };
        let is_worth_it = queue.evictable_bytes() >= worth_it;
        if is_much && is_worth_it && self.may_seal(evicted_bytes) {
            reached("jobs evicted");
            self.memory.sealed.add(queue.evict(evicted_bytes, least));
            self.writes.waiting = self.runs.with(|set| set.sealed_runs());
        }
        self.memory.scarcity.set_evictable(queue.evictable_bytes());
    }

    /// True if another run with so many bytes may wait to be written.
    fn may_seal(&self, bytes: u64) -> bool {
        if self.runs.with(|set| set.is_out_of_room()) {
            return false;
        }
        let has_room = self.memory.sealed.used() + bytes <= self.memory.sealed.limit;
        self.writes.waiting < if has_room { SEALED_RUNS_MAX } else { SEALED_RUNS_MIN }
    }
}

/// How far run files are written.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct RunWrites {
    /// The number of runs that wait to be written or are being written.
    pub(crate) waiting: usize,
    /// The number of runs written since the start.
    pub(crate) written: u64,
}

/// The run files of a received snapshot, which may replace this member's own. When this is dropped,
/// the set that is in use becomes responsible for the files of the other set, and removes them when
/// it can.
pub(crate) struct ReplacementRuns {
    ours: ColdRuns,
    /// Those of the snapshot; after the replacement, the member's old ones.
    other: ColdRuns,
}

impl ReplacementRuns {
    /// `set` may replace the run files in `ours`.
    pub(crate) fn new(ours: ColdRuns, set: RunSet) -> Self {
        Self { ours, other: ColdRuns::new(set) }
    }

    /// The run files of the snapshot, until they replace the member's own.
    pub(crate) fn cold(&self) -> &ColdRuns {
        &self.other
    }

    /// Replaces the member's own run files, for all clones of its [`ColdRuns`].
    pub(crate) fn replace(self) {
        std::mem::swap(&mut *self.ours.runs.lock(), &mut *self.other.runs.lock());
    }
}

impl Drop for ReplacementRuns {
    fn drop(&mut self) {
        self.ours.with(|ours| self.other.with(|other| ours.inherit(other)));
    }
}

impl std::fmt::Debug for ColdRuns {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.write_str("ColdRuns")
    }
}

impl ColdRuns {
    pub(crate) fn new(set: RunSet) -> Self {
        let runs = Runs { set, found: None, budget: ReadBudget::default() };
        Self {
            runs: Arc::new(Mutex::new(runs)),
            damage: Arc::default(),
            evicted_again: Arc::default(),
        }
    }

    /// How many evictions were of jobs that had been cold before.
    pub(crate) fn evicted_again(&self) -> u64 {
        self.evicted_again.load(Ordering::Relaxed)
    }

    pub(crate) fn report_to(&self, damage: &Arc<Damage>) {
        self.damage.get_or_init(|| Arc::clone(damage));
    }

    pub(crate) fn damage(&self) -> Option<&Arc<Damage>> {
        self.damage.get()
    }

    /// Has the file verified at which `error` has occurred, if that points to damage.
    pub(crate) fn suspect(&self, error: &StorageError) {
        if let Some((damage, file)) = self.damage().zip(DataFile::lost_by(error)) {
            damage.suspects.add(file);
        }
    }

    /// Ends the process if the record of a cold job cannot be read. An entry cannot be applied without it, and
    /// a member that skipped it would differ from the others.
    fn or_end<T>(&self, result: Result<T, StorageError>) -> T {
        result.unwrap_or_else(|error| {
            self.damage().inspect(|damage| damage.restart_after(&error));
            tracing::error!(
                "cannot read a job from disk, aborting: {}. See docs/operate/damage.md",
                Chain(&error)
            );
            beanpole_system::stderr::abort();
        })
    }

    /// The most runs that wait to be written while a state is restored.
    pub(crate) const RESTORED_RUNS_MAX: usize = SEALED_RUNS_MIN;

    /// Runs `work` on the set of run files. It must be short.
    pub(crate) fn with<R>(&self, work: impl FnOnce(&mut RunSet) -> R) -> R {
        let mut runs = self.runs.lock();
        // `work` may take that job.
        runs.found = None;
        work(&mut runs.set)
    }

    /// Runs `work`, which may wait for the disk, and charges its time to the budget.
    fn read<R>(&self, work: impl FnOnce(&mut Runs) -> R) -> R {
        let mut runs = self.runs.lock();
        let began = since_boot();
        let result = work(&mut runs);
        runs.budget.charge(began, since_boot());
        result
    }
}

impl ColdJobs for ColdRuns {
    fn store(&mut self, jobs: Vec<(JobId, Job)>) {
        let again = jobs.iter().filter(|(_, job)| matches!(job.body(), Body::Cold(_))).count();
        self.evicted_again.fetch_add(again as u64, Ordering::Relaxed);
        let mut buffer = Vec::new();
        let records = jobs.into_iter().map(|(id, job)| record(id, job, &mut buffer)).collect();
        self.with(|set| set.seal(records));
    }

    fn first(&self, shelf: Shelf) -> Option<Place> {
        let first = self.or_end(self.read(|runs| runs.set.first(group(shelf))));
        first.map(|place| (place.order, JobId(place.id)))
    }

    fn behind(&self, shelf: Shelf, (order, id): Place, count: usize) -> Vec<(JobId, Job)> {
        let group = group(shelf);
        let place = runs::Place { group, order, id: id.0 };
        let found = self.or_end(self.read(|runs| runs.set.after(group, Some(place), count)));
        found.iter().map(|it| (JobId(it.place.id), job(it, it.body))).collect()
    }

    fn find(&self, id: JobId) -> Option<Job> {
        self.read(|runs| {
            runs.found = self.or_end(runs.set.find(id.0));
            runs.found.as_ref().map(|found| job(found, found.body))
        })
    }

    fn expect(&self, ids: &[JobId]) {
        let ids: Vec<u64> = ids.iter().map(|id| id.0).collect();
        self.read(|runs| runs.set.expect(&ids));
    }

    fn expect_first(&self, shelf: Shelf) {
        // This leaves a hint for `take`. Errors are left to the calls that need the data.
        drop(self.read(|runs| runs.set.first(group(shelf))));
    }

    fn expect_shelf(&self, shelf: Shelf) {
        self.read(|runs| runs.set.expect_group(group(shelf)));
    }

    fn expect_body(&self, at: ColdBody) {
        self.read(|runs| runs.set.expect_body(&pointer(at)));
    }

    fn is_budget_spent(&self) -> bool {
        self.runs.lock().budget.is_spent()
    }

    fn renew_budget(&self) {
        self.runs.lock().budget.renew();
    }

    fn take(&mut self, id: JobId) -> Option<Job> {
        self.read(|runs| {
            let found = match runs.found.take() {
                Some(found) if found.place.id == id.0 => found,
                _ => self.or_end(runs.set.find(id.0))?,
            };
            let body = self.or_end(runs.set.take(&found));
            Some(job(&found, body))
        })
    }

    fn keep(&mut self, bodies: Vec<(JobId, Bytes)>) -> Vec<ColdBody> {
        let bodies = bodies.into_iter().map(|(id, body)| (id.0, body)).collect();
        self.with(|set| set.seal_bodies(bodies)).into_iter().map(cold_body).collect()
    }

    fn body(&self, at: ColdBody) -> Option<Bytes> {
        // The repair finds out why.
        let body = self.read(|runs| runs.set.body(&pointer(at))).ok()?;
        Some(match planted::is(Bug::ColdBodyCut) {
            true => body.slice(..body.len().saturating_sub(1)),
            false => body,
        })
    }

    fn miss(&self, job: JobId) {
        if let Some(damage) = self.damage() {
            damage.unreadable.add(job, Standing::New);
        }
        if self.awaits_body() {
            self.runs.lock().budget.spend();
        }
    }

    fn awaits_body(&self) -> bool {
        self.damage().is_some_and(|it| it.unreadable.is_awaited())
    }

    fn inspect_body(&self, at: ColdBody, range: Range<usize>) -> Option<Bytes> {
        let is_whole = range.len() == at.length as usize;
        let read = self.read(|runs| match is_whole {
            true => runs.set.body(&pointer(at)),
            false => runs.set.body_range(&pointer(at), range),
        });
        read.inspect_err(|error| self.suspect(error)).ok()
    }

    fn share(&mut self, at: ColdBody) {
        self.runs.lock().set.share(&pointer(at));
    }

    fn let_go(&mut self, at: ColdBody) {
        self.runs.lock().set.let_go(&pointer(at));
    }

    fn all(&self) -> Vec<(JobId, Job)> {
        let set = &self.runs.lock().set;
        let mut jobs = Vec::new();
        for (group, count) in self.or_end(set.groups()) {
            let count = usize::try_from(count).unwrap_or(usize::MAX);
            let found = self.or_end(set.after(group, None, count));
            jobs.extend(found.iter().map(|it| (JobId(it.place.id), job(it, it.body))));
        }
        jobs.sort_by_key(|(id, _)| *id);
        jobs
    }
}

fn group(Shelf { tube, order }: Shelf) -> Group {
    let kind = match order {
        Order::Ready => 0,
        Order::Delayed => 1,
        Order::Buried => 2,
    };
    Group { tube: tube.number(), kind }
}

/// Encoding into a reused `buffer` saves the allocations of a growing one.
fn record(id: JobId, mut job: Job, buffer: &mut Vec<u8>) -> runs::Record {
    let (shelf, (order, _)) = job.shelf(id).expect("a reserved job is never cold");
    let body = match job.replace_body(Body::Here(Bytes::new())) {
        Body::Here(bytes) => runs::RecordBody::Given(bytes),
        Body::Cold(at) => runs::RecordBody::At(pointer(at)),
    };
    buffer.clear();
    codec::append(&job, buffer);
    let place = runs::Place { group: group(shelf), order, id: id.0 };
    runs::Record { place, facts: Bytes::copy_from_slice(buffer), body }
}

pub(crate) fn job(found: &Found, body: BodyPointer) -> Job {
    job_of(&found.facts, body)
}

/// The job with these facts, whose body is at `body`.
pub(crate) fn job_of(facts: &[u8], body: BodyPointer) -> Job {
    let mut job: Job =
        codec::decode("cold job", facts).expect("what passed its checksum is what was written");
    job.replace_body(Body::Cold(cold_body(body)));
    job
}

fn cold_body(at: BodyPointer) -> ColdBody {
    let BodyPointer { file, offset, length, crc } = at;
    ColdBody { file: file.0, offset, length, crc }
}

pub(crate) fn pointer(at: ColdBody) -> BodyPointer {
    let ColdBody { file, offset, length, crc } = at;
    BodyPointer { file: RunUid(file), offset, length, crc }
}
