//! The jobs that a session's user has received, and has not finished.

use std::collections::VecDeque;

use bytes::Bytes;

use super::entry::Entry;

/// The most jobs that are remembered. The oldest is forgotten first, because a worker finishes it first.
const JOBS_MAX: usize = 1024;

#[derive(Debug, Default)]
pub(crate) struct HeldJobs {
    /// Oldest first. A job stays here beyond its TTR, because its worker may still be running it. Each has
    /// its statistics at the reservation, which are empty if the member has sent none.
    jobs: VecDeque<(u64, Bytes)>,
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
            self.jobs.push_back((job, Bytes::new()));
            self.has_received_any = true;
        } else if let Some(job) = entry.finished_job() {
            self.remove(job);
        }
    }

    pub(crate) fn remove(&mut self, job: u64) {
        self.jobs.retain(|(it, _)| *it != job);
    }

    pub(super) fn contains(&self, job: u64) -> bool {
        self.jobs.iter().any(|(it, _)| *it == job)
    }

    pub(crate) fn stats(&mut self, job: u64) -> Option<&mut Bytes> {
        self.jobs.iter_mut().rev().find(|(it, _)| *it == job).map(|(_, stats)| stats)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.jobs.is_empty()
    }

    pub(crate) fn to_vec(&self) -> Vec<u64> {
        self.jobs.iter().map(|(job, _)| *job).collect()
    }
}
