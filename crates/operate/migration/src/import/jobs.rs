//! Jobs of beanstalkd as jobs of beanpole.

use crate::binlog::{Facts, Job, State};
use beanpole_queue::{FoundingJob, FoundingPlace, JobId, LogicalTime};
use beanpole_system::clock::{Clock, SystemClock};

const NANOS_PER_SECOND: u64 = 1_000_000_000;

/// The seconds that are left of a job's delay, rounded up.
pub(super) fn delay_of(job: &Job) -> u32 {
    let now = SystemClock::new(None).wall_nanos();
    let left = job.facts.deadline.saturating_sub(now).div_ceil(NANOS_PER_SECOND);
    if job.facts.state == State::Delayed { u32::try_from(left).unwrap_or(u32::MAX) } else { 0 }
}

/// The job for a queue whose time is the wall clock's.
pub(super) fn founding(job: Job) -> FoundingJob {
    let Job { facts, tube, order, body, .. } = job;
    let Facts { id, priority, delay, ttr, created, deadline, state, .. } = facts;
    let Facts { reserves, timeouts, releases, buries, kicks, .. } = facts;
    let place = match state {
        State::Ready | State::Deleted => FoundingPlace::Ready,
        State::Delayed => FoundingPlace::Delayed(LogicalTime(deadline)),
        State::Buried => FoundingPlace::Buried(order),
    };
    FoundingJob {
        id: JobId(id),
        tube,
        priority,
        delay,
        ttr,
        created: LogicalTime(created),
        place,
        reserves,
        timeouts,
        releases,
        buries,
        kicks,
        body,
    }
}
