//! Finds out whether workers are idle only because of `rate` rules.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use crate::operator::Operator;
use crate::operator::jobs::backlog::is_backlog;
use beanpole_queue::{HoldRule, Queue};
use beanpole_system::periodic;

/// The time between two checks. One may read all tubes.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);

/// How many tubes are read in one go, while clients wait.
const SLICE: usize = 256;

/// Keeps `result` up to date. Never completes.
pub(super) async fn keep_checked(operator: &Operator, result: &AtomicBool) {
    loop {
        result.store(is_rate_limited(operator).await, Ordering::Relaxed);
        periodic::next(CHECK_INTERVAL).await;
    }
}

/// True if the backlog has ready jobs, and a `rate` holds back each of them.
async fn is_rate_limited(operator: &Operator) -> bool {
    if !operator.member.read(|queue, _| queue.has_rule(|rules| rules.rate().is_some())) {
        return false;
    }
    let (mut last, mut has_backlog, mut are_held) = (None, false, true);
    let slice = |queue: &Queue, now| {
        let before = last;
        let tubes = queue.tubes_behind(before, now).take(SLICE).inspect(|(id, _)| last = Some(*id));
        are_held = tubes.filter(|(_, tube)| is_backlog(queue, tube)).all(|(id, _)| {
            has_backlog = true;
            queue.hold(id).is_some_and(|hold| hold.rule == HoldRule::Rate)
        });
        are_held && last != before
    };
    operator.read_in_slices(slice).await;
    are_held && has_backlog
}
