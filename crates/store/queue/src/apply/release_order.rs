//! The order in which the reserved jobs of a closing session are released.

use std::collections::VecDeque;

use crate::ids::{JobId, LogicalTime, SessionId};
use crate::level::Level;
use crate::state::{JobState, Queue, ReleaseOrder};

impl Queue {
    /// The state of a job whose reservation starts now.
    pub(super) fn new_reservation(&mut self, by: SessionId, ttr: u32) -> JobState {
        let mut sequence = 0;
        if self.level >= Level::RESERVATION_SEQUENCE {
            // This shares the counter of waits, which tolerate gaps, because the format of the
            // checkpoint header cannot gain a field.
            sequence = self.next.wait;
            self.next.wait += 1;
        }
        let deadline = self.end_of_reservation(ttr);
        JobState::Reserved { by, deadline, held_millis: 0, sequence, is_overdue: false }
    }

    /// The next job of a closing session to release.
    ///
    /// # Panics
    ///
    /// If the session has no reserved job.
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
            // Some reservations may have expired since the order was computed.
            if self.holds(session, next) {
                return next;
            }
        }
    }

    /// Drops the cached order of a session that has ended, because its id can be used again.
    pub(super) fn forget_release_order(&mut self, session: SessionId) {
        if self.release_order.session == Some(session) {
            self.release_order = ReleaseOrder::default();
        }
    }

    /// The session's jobs in order of reservation, as beanstalkd releases them. Jobs reserved
    /// before level 3 have no sequence number. They come first, ordered by the time of their last
    /// `touch`.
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
