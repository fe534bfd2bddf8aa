//! Decides, on the leader, which members have caught up.
//!
//! A member is caught up ("in step") if it is alive and its replication lag is at most one second, or more on a slow cluster.
//! Lag is measured in time because entries vary too much in size for their number to mean much.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use crate::cluster::Cluster;
use crate::cluster::refusal::until;
use crate::replica::DIGEST_TOLD_EVERY;
use beanpole_coordination::lease::ticks;

/// How long a learner's process must have been up before it votes. Once the second member votes, its crash stops the
/// cluster, and a process that cannot run on its host usually fails at once.
const PROBATION: Duration = Duration::from_millis(200);

impl Cluster {
    /// True if `member` has caught up, and is a voter already or has passed its probation.
    pub(super) fn is_fit_to_vote(&self, member: u64) -> bool {
        self.is_in_step(member)
            && (self.votes(member) || self.failure_detector.pinged_for(member) >= ticks(PROBATION))
    }

    /// True if `member` is reachable, and has stored and applied what this leader had applied a
    /// moment ago.
    pub(in crate::cluster) fn is_in_step(&self, member: u64) -> bool {
        if member == self.member() {
            return true;
        }
        let needed = self.applied_indexes.due().unwrap_or_else(|| self.log.last_index());
        // Under load, a member reports its applied index rounded down to a multiple of this
        // interval.
        let is_applied = |applied| applied + DIGEST_TOLD_EVERY > needed;
        self.matched(member).is_some_and(|matched| matched >= needed)
            && self.failure_detector.applied(member).is_some_and(is_applied)
            && !self.rollbacks.contains(member)
            && self.reachability.is_linked(member)
            && self.was_heard_within(member, self.timing.silent_after + self.pace().round_trip)
    }

    /// True if a member has pinged this leader within `duration`.
    pub(super) fn was_heard_within(&self, member: u64, duration: Duration) -> bool {
        let since = self.lease.tick().saturating_sub(ticks(duration));
        self.failure_detector.was_heard_since(member, since)
    }

    /// The match index of `member`: the last index at which its log is known to equal the leader's.
    pub(in crate::cluster) fn matched(&self, member: u64) -> Option<u64> {
        self.with_metrics(|metrics| match member == metrics.id {
            true => metrics.last_log_index.filter(|_| metrics.current_leader == Some(member)),
            false => Some(metrics.replication.as_ref()?.get(&member)?.as_ref()?.index),
        })
    }
}

/// Waits up to `limit` until `is_ready` or `is_over` returns true. Returns the last result of `is_ready`, because a
/// second check by the caller could find the member lagging again.
pub(super) async fn becomes(
    is_ready: impl Fn() -> bool,
    limit: Duration,
    is_over: impl Fn() -> bool,
) -> bool {
    let was_ready = AtomicBool::new(false);
    let is_done = || {
        was_ready.store(is_ready(), Ordering::Relaxed);
        was_ready.load(Ordering::Relaxed) || is_over()
    };
    until(limit, is_done).await;
    was_ready.into_inner()
}
