//! Moves jobs away from run files that cannot be written, are damaged, or are mostly dead.

use std::collections::BTreeSet;

use super::cold::EVICTED_JOBS_MAX;
use crate::ids::JobId;
use crate::state::{Body, Queue};

impl Queue {
    /// Makes cold jobs hot. Ignores jobs that are deleted or hot already.
    pub fn recall(&mut self, ids: impl IntoIterator<Item = JobId>) {
        for id in ids {
            if self.jobs.contains(&id) || self.cold.find(id).is_some() {
                self.load(id);
            }
        }
    }

    /// Evicts unreserved jobs whose bodies are in these run files, because the store moves only the bodies of cold jobs.
    pub fn evict_users_of(&mut self, files: &BTreeSet<u128>) {
        let is_there = |body: &Body| matches!(body, Body::Cold(at) if files.contains(&{ at.file }));
        let users =
            self.jobs.iter().filter(|(id, job)| is_there(job.body()) && job.shelf(**id).is_some());
        self.evict_jobs(users.map(|(id, _)| *id).take(EVICTED_JOBS_MAX).collect());
    }

    /// Loads the bodies that hot jobs have in these run files.
    pub fn recall_bodies(&mut self, files: &BTreeSet<u128>) {
        let is_there = |body: &Body| matches!(body, Body::Cold(at) if files.contains(&{ at.file }));
        let chosen: Vec<JobId> =
            self.jobs.iter().filter(|(_, job)| is_there(job.body())).map(|(id, _)| *id).collect();
        for id in chosen {
            let Body::Cold(at) = *self.job(id).body() else { continue };
            let Some(body) = self.cold.body(at) else { continue };
            let job = self.jobs.change(&id).expect("it was just looked at");
            self.job_counts.remove_bytes(job);
            job.replace_body(Body::Here(body));
            self.job_counts.add_bytes(job);
            self.cold.let_go(at);
        }
    }
}
