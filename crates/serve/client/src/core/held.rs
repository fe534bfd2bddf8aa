//! The jobs that a session's user has received, and has not finished.

use std::collections::VecDeque;

use super::entry::Entry;

/// The most jobs that are remembered. The oldest is forgotten first, because a worker finishes it first.
const JOBS_MAX: usize = 1024;

#[derive(Debug, Default)]
pub(crate) struct HeldJobs {
    /// Oldest first. A job stays here beyond its TTR, because its worker may still be running it.
    jobs: VecDeque<u64>,
    pub(super) has_received_any: bool,
}

impl HeldJobs {
    /// Follows a command whose reply the user takes.
    pub(super) fn follow(&mut self, entry: &Entry) {
        if let Some(job) = entry.reserved_job() {
            self.remove(job);
            if self.jobs.len() == JOBS_MAX {
                self.jobs.pop_front();
            }
            self.jobs.push_back(job);
            self.has_received_any = true;
        } else if let Some(job) = entry.finished_job() {
            self.remove(job);
        }
    }

    pub(crate) fn remove(&mut self, job: u64) {
        self.jobs.retain(|it| *it != job);
    }

    pub(super) fn contains(&self, job: u64) -> bool {
        self.jobs.contains(&job)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.jobs.is_empty()
    }

    pub(crate) fn to_vec(&self) -> Vec<u64> {
        self.jobs.iter().copied().collect()
    }
}
