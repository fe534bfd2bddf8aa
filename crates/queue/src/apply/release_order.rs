//! The order in which the jobs of an ended session become ready again.

use std::collections::VecDeque;

use crate::ids::{JobId, LogicalTime, SessionId};
use crate::level::Level;
use crate::state::{JobState, Queue, ReleaseOrder};

impl Queue {
    /// The state of a job that is reserved now.
    pub(super) fn new_reservation(&mut self, by: SessionId, ttr: u32) -> JobState {
        let mut sequence = 0;
        if self.level >= Level::RESERVATION_SEQUENCE {
            // The header of a checkpoint cannot gain a counter, and waits tolerate gaps in theirs.
            sequence = self.next.wait;
            self.next.wait += 1;
        }
        JobState::Reserved { by, deadline: self.end_of_reservation(ttr), held_millis: 0, sequence }
    }

    /// The next job of an ending session that becomes ready again.
    ///
    /// # Panics
    ///
    /// If the session has no job.
    pub(super) fn next_to_release(&mut self, session: SessionId) -> JobId {
        let held = &self.session(session).reserved;
        let (_, soonest) = *held.first().expect("an ending session that is asked holds a job");
        if self.level < Level::RELEASE_IN_RESERVATION_ORDER || held.len() == 1 {
            return soonest;
        }
        if self.release_order.session != Some(session) {
            let jobs = self.in_order_of_reservation(session);
            self.release_order = ReleaseOrder { session: Some(session), jobs };
        }
        loop {
            let next = self.release_order.jobs.pop_front();
            let next = next.expect("an ending session gets no further job");
            // Some have run out of time meanwhile.
            if self.holds(session, next) {
                return next;
            }
        }
    }

    /// Forgets a session that is gone: another may begin with the same id.
    pub(super) fn forget_release_order(&mut self, session: SessionId) {
        if self.release_order.session == Some(session) {
            self.release_order = ReleaseOrder::default();
        }
    }

    /// The jobs in the order of beanstalkd: as they were reserved. Those reserved before level 3 have no sequence
    /// number, and come first, by the time of their last `touch`.
    fn in_order_of_reservation(&self, session: SessionId) -> VecDeque<JobId> {
        let reserved_at = |(_, id): &(LogicalTime, JobId)| {
            let job = self.job(*id);
            let JobState::Reserved { sequence, .. } = job.state else {
                unreachable!("a session holds only reserved jobs")
            };
            ((sequence, job.touched()), *id)
        };
        let mut jobs: Vec<_> = self.session(session).reserved.iter().map(reserved_at).collect();
        jobs.sort_unstable();
        jobs.into_iter().map(|(_, id)| id).collect()
    }
}
