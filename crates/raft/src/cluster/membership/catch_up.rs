//! Decides, on the leader, which members have caught up.
//!
//! A member is caught up ("in step") if it is alive and its replication lag is at most one second.
//! Lag is measured in time because entries vary too much in size for their number to mean much.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use crate::cluster::Cluster;
use crate::cluster::refusal::until;
use crate::replica::DIGEST_TOLD_EVERY;
use beanpole_member::lease::ticks;

impl Cluster {
    /// True if `member` is reachable, and has stored and applied what this leader had applied a
    /// second ago.
    pub(in crate::cluster) fn is_in_step(&self, member: u64) -> bool {
        if member == self.member() {
            return true;
        }
        let needed = self.applied_indexes.a_second_ago().unwrap_or_else(|| self.log.last_index());
        // Under load, a member reports its applied index rounded down to a multiple of this
        // interval.
        let is_applied = |applied| applied + DIGEST_TOLD_EVERY > needed;
        self.matched(member).is_some_and(|matched| matched >= needed)
            && self.failure_detector.applied(member).is_some_and(is_applied)
            && !self.rollbacks.contains(member)
            && self.reachability.is_linked(member)
            && self.was_heard_within(member, self.timing.silent_after)
    }

    /// Waits up to `limit` until `member` has caught up or `is_over` returns true. Returns whether
    /// it had caught up, because a second check by the caller could find it lagging again.
    pub(super) async fn comes_in_step(
        &self,
        member: u64,
        limit: Duration,
        is_over: impl Fn() -> bool,
    ) -> bool {
        let was_in_step = AtomicBool::new(false);
        let is_done = || {
            was_in_step.store(self.is_in_step(member), Ordering::Relaxed);
            was_in_step.load(Ordering::Relaxed) || is_over()
        };
        until(limit, is_done).await;
        was_in_step.into_inner()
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
