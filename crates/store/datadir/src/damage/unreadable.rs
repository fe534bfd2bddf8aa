//! Remembers the jobs whose bodies this member cannot read, and what has become of them.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound::{Excluded, Unbounded};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::sync::Notify;

use super::files::DataFiles;
use beanpole_queue::JobId;
use beanpole_system::clock::since_boot;
use beanpole_system::disk::replace_file;

const FILE: &str = "unreadable";

/// The most jobs that are remembered. Their list fits into a small file.
pub(crate) const JOBS_MAX: usize = 100_000;

/// How long readers wait for the first attempt to get a body. All clients of this member wait meanwhile.
const AWAITED_MAX: Duration = Duration::from_secs(1);

/// What is known about an unreadable body. It is stored, so the order of the variants is fixed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Standing {
    /// No other member has been asked yet.
    New,
    /// A member that may have it has not answered, or it could not be written.
    Wanted,
    /// All members lack it, so the job is set aside.
    Lost,
    /// It is readable again, but the job is still set aside.
    Found,
}

impl Standing {
    /// Whether the job has been buried, or is about to be.
    pub fn is_set_aside(self) -> bool {
        matches!(self, Self::Lost | Self::Found)
    }
}

/// The jobs with unreadable bodies. They outlast a restart.
pub struct UnreadableJobs {
    files: DataFiles,
    jobs: Mutex<BTreeMap<JobId, Standing>>,
    /// What the file has. It is locked during a write, for which readers of `jobs` must not wait.
    saved: Mutex<BTreeMap<JobId, Standing>>,
    /// Those that are new, or that a reader has missed again, since [`Self::take_urgent`].
    urgent: Mutex<BTreeSet<JobId>>,
    are_rechecked: AtomicBool,
    added: Notify,
    /// The time since boot until which readers wait for the new jobs.
    awaited_until: Mutex<Duration>,
}

impl UnreadableJobs {
    pub(super) fn read(files: DataFiles) -> Self {
        let jobs: BTreeMap<JobId, Standing> = files.read_small(FILE).unwrap_or_default();
        Self {
            files,
            saved: Mutex::new(jobs.clone()),
            urgent: Mutex::new(jobs.keys().copied().collect()),
            are_rechecked: AtomicBool::new(jobs.is_empty()),
            jobs: Mutex::new(jobs),
            added: Notify::new(),
            awaited_until: Mutex::default(),
        }
    }

    /// All of them.
    pub fn all(&self) -> BTreeMap<JobId, Standing> {
        self.jobs.lock().clone()
    }

    /// Whether there is none.
    pub fn is_empty(&self) -> bool {
        self.jobs.lock().is_empty()
    }

    /// What has become of a job, if it is one of them.
    pub fn standing(&self, job: JobId) -> Option<Standing> {
        self.jobs.lock().get(&job).copied()
    }

    /// Up to `count` of them after `job`, by id.
    pub fn after(&self, job: JobId, count: usize) -> Vec<JobId> {
        self.jobs.lock().range((Excluded(job), Unbounded)).take(count).map(|it| *it.0).collect()
    }

    /// Those that are new, or that a reader has missed again, since the last call.
    pub fn take_urgent(&self) -> BTreeSet<JobId> {
        std::mem::take(&mut self.urgent.lock())
    }

    /// False until the bodies that the start has found in the list are tried again, because it may have rebuilt them.
    pub fn are_rechecked(&self) -> bool {
        self.are_rechecked.load(Ordering::Relaxed)
    }

    /// See [`Self::are_rechecked`].
    pub fn set_rechecked(&self) {
        self.are_rechecked.store(true, Ordering::Relaxed);
    }

    /// Records what has become of a job; `None` forgets it.
    pub fn set(&self, job: JobId, standing: Option<Standing>) {
        let mut jobs = self.jobs.lock();
        match standing {
            Some(standing) => _ = jobs.entry(job).and_modify(|it| *it = standing),
            None => _ = jobs.remove(&job),
        }
    }

    /// Completes when a job has been added since the last call. Cancel-safe.
    pub async fn added(&self) {
        self.added.notified().await;
    }

    /// Returns false if there is no room. A job that is set aside makes room, because it still shows as buried.
    pub(crate) fn add(&self, job: JobId, standing: Standing) -> bool {
        let mut jobs = self.jobs.lock();
        if jobs.get(&job).is_some_and(|it| *it != Standing::Found) {
            self.urgent.lock().insert(job);
            return true;
        }
        if jobs.len() >= JOBS_MAX {
            let Some((&oldest, _)) = jobs.iter().find(|(_, it)| it.is_set_aside()) else {
                return false;
            };
            jobs.remove(&oldest);
        }
        jobs.insert(job, standing);
        self.urgent.lock().insert(job);
        if standing == Standing::New {
            *self.awaited_until.lock() = since_boot() + AWAITED_MAX;
        }
        self.added.notify_one();
        true
    }

    /// Whether a job has just been added, and the other members are still being asked for it.
    pub(crate) fn is_awaited(&self) -> bool {
        let until = *self.awaited_until.lock();
        since_boot() < until && self.jobs.lock().values().any(|it| *it == Standing::New)
    }

    /// Blocks. The caller repeats it, and other tasks report a disk that is full or has failed.
    pub(crate) fn save(&self) {
        let (mut saved, jobs) = (self.saved.lock(), self.all());
        let DataFiles { disk, dir, .. } = &self.files;
        if jobs != *saved
            && replace_file(&**disk, dir, FILE, &self.files.encode_small(&jobs)).is_ok()
        {
            *saved = jobs;
        }
    }
}
