//! Holds the timers that would bring more cold jobs into memory than workers are about to take.
//!
//! A job that becomes ready or expires has to be in memory, and cannot leave it while the disk is full. Which jobs are
//! cold differs between members, so the leader decides by [`Part::HoldTimers`]. In such an entry, a delay or an expiry
//! fires only if few jobs wait where it would put its job. So tubes with workers go on, and the others cost little.

use std::ops::Bound::{Excluded, Unbounded};
use std::time::Duration;

use crate::ids::LogicalTime;
use crate::level::Level;
use crate::log::{Batch, OperatorAction, Part};
use crate::state::work::WORK_QUOTA_JOBS;
use crate::state::{Continuation, Order, Queue, Timer, Timers};

/// While timers are held, they bring about so many jobs into memory, or one for each tube if that is more.
const WAITING_JOBS_MAX: u64 = 4096;

type Deadline = (LogicalTime, Timer);

/// Finds the next timers, and examines each one that is held only once.
pub(super) struct TimerCursor {
    waiting_jobs_max: Option<u32>,
    /// The last delay and the last expiry that were held.
    passed: [Option<Deadline>; 2],
}

impl TimerCursor {
    pub(super) fn new(waiting_jobs_max: Option<u32>) -> Self {
        Self { waiting_jobs_max, passed: [None; 2] }
    }

    /// The next timer but an expiry, and the next expiry. If both are due, they fire in this order.
    pub(super) fn firsts(&mut self, queue: &Queue) -> [Option<Deadline>; 2] {
        let (deadlines, [delay, age]) = (&queue.deadlines, &mut self.passed);
        let first = |timers: &Timers, passed: &mut Option<Deadline>| {
            let Some(max) = self.waiting_jobs_max else { return timers.first().copied() };
            timers.range((passed.map_or(Unbounded, Excluded), Unbounded)).copied().find(|it| {
                let is_held = it.0 <= queue.clock && queue.jobs_waiting_for(it.1) >= max.into();
                *passed = if is_held { Some(*it) } else { *passed };
                !is_held
            })
        };
        let others = deadlines.others.first().copied().into_iter();
        [others.chain(first(&deadlines.delays, delay)).min(), first(&deadlines.ages, age)]
    }
}

impl Batch {
    /// The limit of its [`Part::HoldTimers`].
    pub(crate) fn waiting_jobs_max(&self) -> Option<u32> {
        self.parts.iter().find_map(|part| match part {
            Part::HoldTimers { waiting_jobs_max } => Some(*waiting_jobs_max),
            _ => None,
        })
    }
}

impl Queue {
    /// The part by which the next entry holds timers; `None` if the level does not allow that.
    pub fn timer_hold(&self) -> Option<Part> {
        let share = (WAITING_JOBS_MAX / self.tube_count().max(1)).clamp(1, WORK_QUOTA_JOBS.into());
        let waiting_jobs_max = u32::try_from(share).expect("it is at most the quota");
        (self.level >= Level::HELD_TIMERS).then_some(Part::HoldTimers { waiting_jobs_max })
    }

    /// Whether the last entry has held timers. [`Self::next_deadline`] then leaves them out, so they need another entry
    /// when the hold is over.
    pub fn holds_timers(&self) -> bool {
        self.left_timers.beside_held.is_some()
    }

    /// Whether `batch` may bring jobs that are cold here into memory, other than to finish them.
    pub fn may_recall(&self, batch: &Batch) -> bool {
        let timers = self.deadlines.due_recalls(batch.now).take(WORK_QUOTA_JOBS as usize);
        let mut due = timers.filter_map(|timer| self.job_of_timer(timer));
        let kicks = self.continuations.iter().any(|it| matches!(it.1, Continuation::Kick { .. }));
        batch.waiting_jobs_max().is_none() && (kicks || due.any(|job| !self.jobs.contains(&job)))
            || batch.parts.iter().any(keeps_jobs)
    }

    /// The longest time that a delay or an expiry has waited. Unless a delay is held, the time before an entry first left
    /// one does not count. That may be an outage, or the age that a job had when its tube got the rule `expire`.
    pub fn timer_lateness(&self, now: LogicalTime) -> Duration {
        let first = self.deadlines.first_recall().zip(self.left_timers.behind_since);
        let held = self.deadlines.delays.first().filter(|_| self.holds_timers()).map(|it| it.0);
        let since = first.map(|((at, _), since)| since.max(at)).into_iter().chain(held).min();
        since.map_or(Duration::ZERO, |since| now.since(since.min(now)))
    }

    /// To be called at the end of each entry.
    pub(super) fn note_left_timers(&mut self, waiting_jobs_max: Option<u32>) {
        let next = |max| TimerCursor::new(Some(max)).firsts(self).into_iter().flatten().min();
        self.left_timers.beside_held = waiting_jobs_max.map(|max| next(max).map(|(at, _)| at));
        let is_behind = self.deadlines.first_recall().is_some_and(|(at, _)| at <= self.clock);
        let since = self.left_timers.behind_since.unwrap_or(self.clock);
        self.left_timers.behind_since = is_behind.then_some(since);
    }

    /// The number of jobs that are already where this timer would put another.
    fn jobs_waiting_for(&self, timer: Timer) -> u64 {
        match timer {
            Timer::Delay(_, tube) => self.tube(tube).count(Order::Ready),
            Timer::Age(tube) => {
                let to = self.dead_letter_name(tube).and_then(|name| self.tube_ids.get(name));
                match to.filter(|to| self.takes_dead_letters(**to, tube)) {
                    Some(to) => self.tube(*to).count(Order::Ready),
                    None => self.tube(tube).count(Order::Buried),
                }
            }
            _ => unreachable!("{timer:?} is never held"),
        }
    }
}

/// Whether a part changes jobs that stay in the queue.
fn keeps_jobs(part: &Part) -> bool {
    let changes = |action: &OperatorAction| {
        !action.jobs().is_empty() && !matches!(action, OperatorAction::Delete { .. })
    };
    matches!(part, Part::Ops { ops, .. } if ops.iter().any(|op| op.action.keeps_jobs()))
        || part.operator_action().is_some_and(changes)
}
