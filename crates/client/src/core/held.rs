//! The jobs that a session's user has received, and has not finished.

use std::collections::VecDeque;

use super::entry::Entry;

/// The most jobs that are remembered. The oldest is forgotten first, because a worker finishes it first.
const JOBS_MAX: usize = 1024;

/// Oldest first. A job stays here beyond its TTR, because its worker may still be running it.
#[derive(Debug, Default)]
pub(crate) struct HeldJobs(VecDeque<u64>);

impl HeldJobs {
    /// Follows a command whose reply the user takes.
    pub(super) fn follow(&mut self, entry: &Entry) {
        if let Some(job) = entry.reserved_job() {
            self.remove(job);
            if self.0.len() == JOBS_MAX {
                self.0.pop_front();
            }
            self.0.push_back(job);
        } else if let Some(job) = entry.finished_job() {
            self.remove(job);
        }
    }

    pub(crate) fn remove(&mut self, job: u64) {
        self.0.retain(|it| *it != job);
    }

    pub(super) fn contains(&self, job: u64) -> bool {
        self.0.contains(&job)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn to_vec(&self) -> Vec<u64> {
        self.0.iter().copied().collect()
    }
}
