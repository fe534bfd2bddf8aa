//! Preconditions of bulk commands at level 2, where the log cannot carry them.
//!
//! The leader checks the precondition itself, and proposes the result as a plain `Part::Operator`. That is exact if
//! nothing changes a job between the check and the part. So the part has an entry of its own, no other entry is in
//! flight, and no timer fires in it. Clients wait for one more commit per step.

use std::collections::VecDeque;
use std::time::Duration;

use beanpole_queue::{Batch, LogicalTime, OperatorAction, Part, Precondition, Queue};

/// The most steps that wait. Further ones are dropped, and their requests are retried or time out.
const WAITING_MAX: usize = 64;

/// Steps of bulk commands that wait for the leader's check.
#[derive(Debug, Default)]
pub struct Prechecked(VecDeque<(u64, OperatorAction, Box<Precondition>)>);

impl Prechecked {
    /// Moves the steps that the level does not allow in the log out of `parts`. Returns true if there were any.
    pub fn take_from(&mut self, parts: &mut Vec<Part>, queue: &Queue) -> bool {
        let count = parts.len();
        let is_too_new = |part: &mut Part| {
            matches!(part, Part::OperatorIf { .. }) && part.level() > queue.level()
        };
        for part in parts.extract_if(.., is_too_new) {
            if let Part::OperatorIf { number, action, precondition } = part
                && self.0.len() < WAITING_MAX
            {
                self.0.push_back((number, action, precondition));
            }
        }
        parts.len() < count
    }

    /// True if a step only waits for the entries in flight. No other entry should be proposed then.
    pub fn is_next(&self, queue: &Queue) -> bool {
        !self.0.is_empty() && !queue.work_pending()
    }

    /// The entry for the next step, if [`Self::is_next`]. `queue` must have applied everything that was proposed.
    pub fn next_batch(&mut self, queue: &Queue, now: LogicalTime) -> Option<Batch> {
        if !self.is_next(queue) {
            return None;
        }
        let (number, action, precondition) = self.0.pop_front()?;
        let before_timers = queue.next_deadline().map(|at| at.before(Duration::from_nanos(1)));
        let now = before_timers.map_or(now, |limit| limit.min(now));
        let action = queue.restrict(&action, &precondition, now);
        Some(Batch { now, parts: vec![Part::Operator { number, action }] })
    }
}

#[cfg(test)]
mod tests {
    use beanpole_protocol::admin::JobState;
    use beanpole_protocol::{TubeName, TubePattern};
    use beanpole_queue::{JobId, Level, Nobody};

    use super::*;

    fn apply(queue: &mut Queue, part: Part) {
        queue.apply(&Batch { now: LogicalTime(1), parts: vec![part] }, &mut Nobody);
    }

    /// Two jobs that are delayed by one second, and a step that deletes them while they are delayed.
    fn queue_and_step(level: u32) -> (Queue, Vec<Part>) {
        let mut queue = Queue::new();
        apply(&mut queue, Part::Level { level: Level(level) });
        for number in 0..2 {
            let (tube, body) = (TubeName::default_tube(), "x".into());
            let action =
                OperatorAction::Put { tube, priority: 0, delay: 1, ttr: 9, body, replaces: None };
            apply(&mut queue, Part::Operator { number, action });
        }
        let precondition = Box::new(Precondition {
            tubes: TubePattern::new("*").expect("a pattern"),
            states: vec![JobState::Delayed],
            age_min: 0,
            start: queue.command_start(),
        });
        let action = OperatorAction::Delete { jobs: vec![JobId(1), JobId(2)] };
        (queue, vec![Part::OperatorIf { number: 7, action, precondition }])
    }

    #[test]
    fn at_level_2_a_step_is_checked_last_and_stamped_before_the_next_timer() {
        let ((mut queue, mut parts), mut steps) = (queue_and_step(2), Prechecked::default());
        assert!(steps.take_from(&mut parts, &queue) && parts.is_empty());
        let action = OperatorAction::Kick { jobs: vec![JobId(1)] };
        apply(&mut queue, Part::Operator { number: 8, action });
        let batch = steps.next_batch(&queue, LogicalTime(1_000_000_500)).expect("a step waits");
        assert_eq!((batch.now, batch.parts[0].level()), (LogicalTime(1_000_000_000), Level(2)));
        queue.apply(&batch, &mut Nobody);
        assert_eq!([1, 2].map(|id| queue.find_job(JobId(id)).is_some()), [true, false]);
    }

    #[test]
    fn at_level_3_the_log_carries_the_precondition() {
        let (queue, mut parts) = queue_and_step(3);
        assert!(!Prechecked::default().take_from(&mut parts, &queue));
        assert_eq!(parts.len(), 1);
    }
}
