//! Fires the timers whose deadlines have passed.

use std::time::Duration;

use beanpole_planted::{self as planted, Bug};
use beanpole_protocol::Reply;

use super::held_timers::TimerCursor;
use crate::ids::{JobId, LogicalTime, SessionId};
use crate::level::Level;
use crate::state::work::Work;
use crate::state::{Queue, Timer};

/// A waiter gets `DEADLINE_SOON` this long before its first reservation expires (protocol.txt).
pub(super) const SAFETY_MARGIN: Duration = Duration::from_secs(1);

impl Queue {
    /// Fires due timers in deadline order, until only `moves_kept` of the quota is left.
    pub(super) fn fire_due(&mut self, cursor: &mut TimerCursor, moves_kept: u32, work: &mut Work) {
        loop {
            self.serve_shaped(moves_kept, work);
            self.watch_heads();
            let due = cursor.firsts(self).into_iter().flatten().find(|(at, _)| *at <= self.clock);
            let Some((at, timer)) = due.filter(|_| work.moves_left > moves_kept) else { return };
            match timer {
                Timer::Delay(job, _) => {
                    work.spend(1);
                    self.make_ready(job, work);
                }
                Timer::Pause(tube) => {
                    self.end_pause(tube, moves_kept, work);
                    // This needs a bound, because the pauses of all tubes can end at the same time.
                    work.spend(u32::from(self.level >= Level::PAUSE_END_COSTS_WORK));
                }
                Timer::DeadlineSoon(session) => {
                    self.fire_wait_end(session, Reply::DeadlineSoon, work);
                }
                Timer::Pace(tube) => self.fire_pace(tube, work),
                Timer::Expiry(job) => self.fire_expiry(job, at, work),
                Timer::Overrun(tube) => self.fire_overrun(tube, at, work),
                Timer::Grace(member) => self.fire_grace(member, work),
                Timer::Lease(session) => self.fire_lease(session, at, work),
                Timer::Age(tube) => self.fire_age(tube, work),
                Timer::WaitOver(session) => self.fire_wait_end(session, Reply::TimedOut, work),
            }
        }
    }

    fn fire_expiry(&mut self, id: JobId, deadline: LogicalTime, work: &mut Work) {
        work.spend(1);
        if planted::is(Bug::ExpiryForgotten) {
            return self.end_reservations_at(self.clock.after(Duration::from_hours(24)), [id]);
        }
        if !self.begin_overrun(id) {
            self.time_out(id, deadline, work);
        }
    }

    fn fire_wait_end(&mut self, session: SessionId, reply: Reply, work: &mut Work) {
        work.spend(1);
        self.spend_wait_end(session, 0, work);
        self.end_wait(session);
        // If the connection's incarnation has ended, there may be no client to answer.
        if self.is_answered(session) {
            work.outcomes.push((session, reply.into()));
        }
    }
}

/// The time of `DEADLINE_SOON` for a reservation that expires at `deadline`.
pub(crate) fn warning_time(deadline: LogicalTime) -> LogicalTime {
    deadline.before(SAFETY_MARGIN)
}
