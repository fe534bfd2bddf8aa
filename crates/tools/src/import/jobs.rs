//! Jobs of beanstalkd as jobs of beanpole.

use beanpole_binlog::{Facts, Job, State};
use beanpole_queue::{FoundingJob, FoundingPlace, JobId, LogicalTime};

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
