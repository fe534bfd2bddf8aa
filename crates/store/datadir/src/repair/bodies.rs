//! The repair of damaged bodies in place, which needs neither a download nor a restart.

use std::sync::Arc;

use bytes::Bytes;

use super::Standing;
use crate::cold::{self, ColdRuns};
use crate::damage::{Damage, DataFile, JOBS_MAX};
use crate::open::Store;
use beanpole_cold::{BodyPointer, RunBodies, RunUid};
use beanpole_queue::{Body, Job, JobId};
use beanpole_system::offload;
use beanpole_wal::error::StorageError;

/// Each body from another member costs a round trip and an fsync.
const FETCHED_BODIES_MAX: usize = 1000;

/// The place of one job's body in a run file.
pub struct BodyPlace {
    at: BodyPointer,
    bodies: Arc<RunBodies>,
    damage: Arc<Damage>,
}

impl Store {
    /// `None` if the body is in memory.
    pub fn body_place(&self, job: &Job) -> Option<BodyPlace> {
        let Body::Cold(at) = *job.body() else { return None };
        let at = cold::pointer(at);
        let bodies = Arc::new(self.cold()?.with(|set| set.bodies_of(at.file))?);
        Some(BodyPlace { at, bodies, damage: Arc::clone(self.damage()?) })
    }

    /// Adds the damaged bodies of a run file to the unreadable jobs, as far as there is room, and returns their ids. `None`
    /// if more than bodies is damaged, or if there are so many that another member's copy is the quicker repair.
    pub async fn list_unreadable(&self, file: DataFile, has_peers: bool) -> Option<Vec<JobId>> {
        let DataFile::Run(uid) = file else { return None };
        let bodies = self.cold()?.with(|set| set.bodies_of(RunUid(uid)))?;
        let limit = if has_peers { FETCHED_BODIES_MAX } else { JOBS_MAX };
        let ids = offload::blocking(move || bodies.unreadable(limit)).await.ok()?;
        let jobs = &self.damage()?.unreadable;
        let is_too_many = has_peers && ids.len() == limit;
        // Readers wait for a new job, which is of no use if nobody can be asked for it.
        let standing = if has_peers { Standing::New } else { Standing::Lost };
        if !has_peers && !ids.is_empty() {
            tracing::error!(target: "beanpole", "{} bodies of a run file are unreadable: setting their jobs aside. See docs/operate/damage.md", ids.len());
        }
        (!is_too_many)
            .then(|| ids.into_iter().map(JobId).take_while(|id| jobs.add(*id, standing)).collect())
    }

    /// Has the jobs of a damaged run file moved to new ones. Call it until the queue no longer needs the file, because a
    /// reserved job stays where it is.
    pub fn abandon(&self, file: DataFile) {
        let (DataFile::Run(uid), Some(cold)) = (file, self.cold()) else { return };
        cold.with(|set| set.abandon(RunUid(uid)));
        if !cold.with(|set| set.is_out_of_room()) {
            self.state.lock().queue.evict_users_of(&[uid].into());
        }
    }

    /// Saves the list of the unreadable jobs.
    pub async fn save_unreadable(&self) {
        if let Some(damage) = self.damage().filter(|it| !it.is_displaced()).cloned() {
            offload::blocking(move || damage.unreadable.save()).await;
        }
    }

    fn cold(&self) -> Option<&ColdRuns> {
        Some(&self.files.as_ref()?.context.cold)
    }
}

impl BodyPlace {
    /// The length of the body, bytes.
    pub fn length(&self) -> usize {
        self.at.length as usize
    }

    /// Whether `body` is the one that belongs here.
    pub fn fits(&self, body: &[u8]) -> bool {
        self.at.describes(body)
    }

    /// Reads the body.
    ///
    /// # Errors
    ///
    /// Why it is unreadable.
    pub async fn verify(&self) -> Result<(), StorageError> {
        let (at, bodies) = (self.at, Arc::clone(&self.bodies));
        offload::blocking(move || bodies.verify(&at)).await
    }

    /// Has the whole file verified, which may have more unreadable bodies.
    pub fn suspect(&self) {
        self.damage.suspects.add(DataFile::from(&self.at.file));
    }

    /// Records the damage that `cause` has shown, and writes a body that [fits](Self::fits), durably.
    ///
    /// # Errors
    ///
    /// When the file is missing or cut short, or an error of the disk.
    pub async fn restore(&self, body: Bytes, cause: StorageError) -> Result<(), StorageError> {
        let (at, bodies, damage) = (self.at, Arc::clone(&self.bodies), Arc::clone(&self.damage));
        offload::blocking(move || {
            damage.add(DataFile::from(&at.file), &cause);
            bodies.restore(&at, &body)
        })
        .await
    }
}
