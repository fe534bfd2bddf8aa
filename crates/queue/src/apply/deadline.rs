//! Timers: what happens when a deadline has passed.

use std::time::Duration;

use beanpole_planted::{self as planted, Bug};
use beanpole_protocol::Reply;

use crate::ids::{JobId, LogicalTime, SessionId};
use crate::level::Level;
use crate::state::work::Work;
use crate::state::{Queue, Timer};

/// A session that waits for a job is warned this long before the first of its own jobs runs out of time
/// (protocol.txt, `DEADLINE_SOON`).
pub(super) const SAFETY_MARGIN: Duration = Duration::from_secs(1);

impl Queue {
    /// Fires the timers that are due, in order of time, until `moves_kept` of the moves are left.
    pub(super) fn fire_due(&mut self, moves_kept: u32, work: &mut Work) {
        loop {
            self.watch_heads();
            let due = self.deadlines.due(self.clock);
            let Some((at, timer)) = due.filter(|_| work.moves_left > moves_kept) else { return };
            match timer {
                Timer::Delay(job) => {
                    work.spend(1);
                    self.make_ready(job, work);
                }
                Timer::Pause(tube) => {
                    self.end_pause(tube, moves_kept, work);
                    // The pauses of all tubes can end at the same time.
                    work.spend(u32::from(self.level >= Level::PAUSE_END_COSTS_WORK));
                }
                Timer::DeadlineSoon(session) => {
                    self.fire_wait_end(session, Reply::DeadlineSoon, work);
                }
                Timer::Expiry(job) => self.fire_expiry(job, work),
                Timer::Grace(member) => self.fire_grace(member, work),
                Timer::Lease(session) => self.fire_lease(session, at, work),
                Timer::Age(tube) => self.fire_age(tube, work),
                Timer::WaitOver(session) => self.fire_wait_end(session, Reply::TimedOut, work),
            }
        }
    }

    fn fire_expiry(&mut self, id: JobId, work: &mut Work) {
        work.spend(1);
        if planted::is(Bug::ExpiryForgotten) {
            return self.end_reservations_at(self.clock.after(Duration::from_hours(24)), [id]);
        }
        self.totals.job_timeouts += 1;
        self.time_out(id, work);
    }

    fn fire_wait_end(&mut self, session: SessionId, reply: Reply, work: &mut Work) {
        work.spend(1);
        self.end_wait(session);
        // Nobody is left to answer if the incarnation of the connection is over.
        if self.is_answered(session) {
            work.outcomes.push((session, reply.into()));
        }
    }
}

/// When a session is warned whose first job runs out of time at `deadline`.
pub(crate) fn warning_time(deadline: LogicalTime) -> LogicalTime {
    deadline.before(SAFETY_MARGIN)
}
