//! The judgments that all views share, so that they agree on what needs a person.

use beanpole_protocol::admin::{Problem, ProblemKind};

/// The warning for an answer that [may be stale](crate::Client::may_be_stale).
pub const STALE: &str = "this may be out of date, because no quorum has confirmed it";

/// Why an empty list of failed jobs does not mean that none has failed.
pub const FRAMEWORK_FAILURES: &str = "Frameworks delete a job after its last attempt, and keep their own list: Laravel in \
    the table failed_jobs (php artisan queue:failed), and Symfony in its failure transport (messenger:failed:show).";

/// How long the next job of an unwatched tube may wait while all workers are idle, and while any is busy, seconds. The
/// alert `BeanpoleTubeUnwatched` has the same numbers.
const IDLE_WAIT_MAX: u64 = 10;
const BUSY_WAIT_MAX: u64 = 300;

/// What the workers of the whole queue are doing.
#[derive(Clone, Copy, Debug)]
pub struct Workforce {
    workers: u64,
    reserved_jobs: u64,
}

impl Workforce {
    /// From the counters of `stats`.
    pub fn new(workers: u64, reserved_jobs: u64) -> Self {
        Self { workers, reserved_jobs }
    }

    /// Whether a tube with ready jobs that nobody watches now really has no worker. Laravel watches one tube at a time,
    /// and returns to the others only after a poll or a job. `wait` is that of the next job in seconds, if it is known.
    pub fn neglects(self, wait: Option<u64>) -> bool {
        match (self.workers, self.reserved_jobs) {
            (0, _) => true,
            (_, 0) => wait.is_none_or(|wait| wait >= IDLE_WAIT_MAX),
            _ => wait.is_some_and(|wait| wait >= BUSY_WAIT_MAX),
        }
    }
}

/// The problems to show to people. In a superseded cluster, the other fixes would repair what has to be stopped.
pub fn relevant(problems: &[Problem]) -> impl Iterator<Item = &Problem> {
    let supersedes = |it: &Problem| it.kind == ProblemKind::Superseded.name();
    let is_superseded = problems.iter().any(supersedes);
    problems.iter().filter(move |it| !is_superseded || supersedes(it))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn workers_get_time_to_return_to_a_tube() {
        let waits = [None, Some(0), Some(55), Some(300)];
        let neglects =
            |workers, reserved| waits.map(|it| Workforce::new(workers, reserved).neglects(it));
        assert_eq!(neglects(0, 0), [true; 4]);
        assert_eq!(neglects(1, 0), [true, false, true, true]);
        assert_eq!(neglects(1, 1), [false, false, false, true]);
    }
}
