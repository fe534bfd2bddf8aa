//! Counts and logs the failures of jobs.

use std::sync::atomic::{AtomicU64, Ordering};

use beanpole_queue::{Failure, FailureCause, FailureEvent, Fate, Peer};
use beanpole_system::throttle::Throttle;

/// The failures with one cause since this member started.
#[derive(Clone, Copy, Debug)]
pub struct FailureFigures {
    /// The cause.
    pub cause: FailureCause,
    /// All failures that tube rules have counted.
    pub failures: u64,
    /// Those after which a rule has buried or moved the job.
    pub given_up: u64,
}

#[derive(Default)]
pub(super) struct Failures([OfCause; FailureCause::ALL.len()]);

#[derive(Default)]
struct OfCause {
    failures: AtomicU64,
    given_up: AtomicU64,
    /// One per cause, so that an expiring backlog does not hide crashing workers.
    log: Throttle,
}

impl Failures {
    pub(super) fn add(&self, event: &FailureEvent) {
        let Failure { origin, cause, attempts, worker, .. } = &event.failure;
        let counts = &self.0[*cause as usize];
        counts.failures.fetch_add(1, Ordering::Relaxed);
        let dead_letter = match &event.fate {
            Fate::Requeued => return,
            Fate::Buried => None,
            Fate::MovedTo(tube) => Some(tube.as_str()),
        };
        counts.given_up.fetch_add(1, Ordering::Relaxed);
        let Some(suppressed) = counts.log.due() else { return };
        let worker = worker.as_deref();
        tracing::warn!(
            target: "beanpole",
            job = event.job.0,
            tube = origin.as_str(),
            attempts,
            worker = worker.and_then(Peer::name),
            address = worker.and_then(Peer::address).map(tracing::field::display),
            dead_letter,
            suppressed,
            "job failed and was {}: {}",
            if dead_letter.is_some() { "moved" } else { "buried" },
            cause.reason().text()
        );
    }

    pub(super) fn figures(&self) -> [FailureFigures; FailureCause::ALL.len()] {
        FailureCause::ALL.map(|cause| {
            let OfCause { failures, given_up, .. } = &self.0[cause as usize];
            let [failures, given_up] = [failures, given_up].map(|it| it.load(Ordering::Relaxed));
            FailureFigures { cause, failures, given_up }
        })
    }
}
