//! Finds out whether workers are idle only because of `rate` rules.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tokio::time::sleep;

use crate::operator::SLICE_PAUSE;
use crate::operator::jobs::backlog::is_backlog;
use beanpole_queue::HoldRule;
use beanpole_raft::Administration;
use beanpole_system::periodic;

/// The time between two checks. One may read all tubes.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);

/// How many tubes are read in one go, while clients wait.
const SLICE: usize = 256;

/// Keeps `result` up to date. Never completes.
pub(super) async fn keep_checked(member: &Administration, result: &AtomicBool) {
    loop {
        result.store(is_rate_limited(member).await, Ordering::Relaxed);
        periodic::next(CHECK_INTERVAL).await;
    }
}

/// True if the backlog has ready jobs, and a `rate` holds back each of them.
async fn is_rate_limited(member: &Administration) -> bool {
    if !member.read(|queue, _| queue.has_rule(|rules| rules.rate().is_some())) {
        return false;
    }
    let (mut last, mut has_backlog) = (None, false);
    loop {
        let before = last;
        let are_held = member.read(|queue, now| {
            let tubes =
                queue.tubes_behind(before, now).take(SLICE).inspect(|(id, _)| last = Some(*id));
            tubes.filter(|(_, tube)| is_backlog(queue, tube)).all(|(id, _)| {
                has_backlog = true;
                queue.hold(id).is_some_and(|hold| hold.rule == HoldRule::Rate)
            })
        });
        if !are_held || last == before {
            return are_held && has_backlog;
        }
        sleep(SLICE_PAUSE).await;
    }
}
