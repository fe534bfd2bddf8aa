//! Which members are in step, as the leader sees it.
//!
//! A member is in step if it lacks only what was applied within the last second, and is alive. The
//! lag is measured in time because a number of entries means little: an entry can be of any size.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use crate::cluster::Cluster;
use crate::cluster::refusal::until;
use crate::replica::DIGEST_TOLD_EVERY;
use beanpole_member::lease::ticks;

impl Cluster {
    pub(in crate::cluster) fn is_in_step(&self, member: u64) -> bool {
        if member == self.member() {
            return true;
        }
        let needed = self.applied_indexes.a_second_ago().unwrap_or_else(|| self.log.last_index());
        // Under load a member reports only every entry at a multiple of this.
        let is_applied = |applied| applied + DIGEST_TOLD_EVERY > needed;
        self.matched(member).is_some_and(|matched| matched >= needed)
            && self.failure_detector.applied(member).is_some_and(is_applied)
            && !self.rollbacks.contains(member)
            && self.reachability.is_linked(member)
            && self.was_heard_within(member, self.timing.silent_after)
    }

    /// Waits until a member is in step, or `is_over`, for at most `limit`. Returns whether it was in step: a
    /// moment later it may lack an entry again.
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

    /// The last entry up to which a member's log is known to equal the leader's.
    pub(in crate::cluster) fn matched(&self, member: u64) -> Option<u64> {
        self.with_metrics(|metrics| match member == metrics.id {
            true => metrics.last_log_index.filter(|_| metrics.current_leader == Some(member)),
            false => Some(metrics.replication.as_ref()?.get(&member)?.as_ref()?.index),
        })
    }
}
