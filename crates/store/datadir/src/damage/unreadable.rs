//! Remembers the jobs whose bodies this member cannot read, and what has become of them.

use std::collections::BTreeMap;
use std::time::Duration;

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::sync::Notify;

use super::files::DataFiles;
use beanpole_queue::JobId;
use beanpole_system::clock::since_boot;
use beanpole_system::disk::replace_file;

const FILE: &str = "unreadable";

/// The most jobs that are remembered. A file with more unreadable bodies is replaced by another member's copy.
pub(crate) const JOBS_MAX: usize = 1000;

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

/// The jobs with unreadable bodies. They outlast a restart.
pub struct UnreadableJobs {
    files: DataFiles,
    jobs: Mutex<BTreeMap<JobId, Standing>>,
    /// What the file has. It is locked during a write, for which readers of `jobs` must not wait.
    saved: Mutex<BTreeMap<JobId, Standing>>,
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
            jobs: Mutex::new(jobs),
            added: Notify::new(),
            awaited_until: Mutex::default(),
        }
    }

    /// All of them.
    pub fn all(&self) -> BTreeMap<JobId, Standing> {
        self.jobs.lock().clone()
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
    pub(crate) fn add(&self, job: JobId) -> bool {
        let mut jobs = self.jobs.lock();
        if jobs.get(&job).is_some_and(|it| *it != Standing::Found) {
            return true;
        }
        if jobs.len() >= JOBS_MAX {
            let is_set_aside = |it: &Standing| matches!(it, Standing::Lost | Standing::Found);
            let Some((&oldest, _)) = jobs.iter().find(|(_, it)| is_set_aside(it)) else {
                return false;
            };
            jobs.remove(&oldest);
        }
        jobs.insert(job, Standing::New);
        *self.awaited_until.lock() = since_boot() + AWAITED_MAX;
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
