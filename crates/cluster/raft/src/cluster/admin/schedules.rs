//! Proposes the scheduled runs of tubes while this member leads. The queue cannot start them
//! itself, because it reads no clock.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use crate::cluster::Cluster;
use crate::roles::Roles;
use beanpole_coordination::lease::TICK;
use beanpole_coordination::schedule::{minute_of, turns_due};
use beanpole_queue::{Part, Queue};
use beanpole_system::clock::since_boot;

/// The delay before a run that is not applied yet is proposed again. Its entry may have been lost,
/// or there may be no quorum.
const RETRY: Duration = Duration::from_secs(1);

/// Checks the schedules at the start of each term, and then every minute, which is their
/// resolution. Runs until cancelled.
pub(in crate::cluster) async fn run(cluster: Arc<Cluster>) {
    let mut terms = Roles::of(&cluster.raft);
    loop {
        let look = async {
            match cluster.leads() {
                true => tokio::time::sleep(cluster.propose_turns()).await,
                false => {
                    cluster.shortages.held_runs.lock().clear();
                    std::future::pending().await
                }
            }
        };
        tokio::select! {
            () = look => {}
            changed = terms.changed() => if changed.is_err() {
                // openraft has stopped, so the process is about to exit.
                return std::future::pending().await;
            },
        }
    }
}

impl Cluster {
    /// Proposes the runs that are due, and returns the time until the next check.
    fn propose_turns(&self) -> Duration {
        // Until this leader has taken over, committed rules may not be applied yet.
        if !self.inbox.is_open() {
            return TICK;
        }
        let (minute, until_next) = minute_of(self.clock.wall());
        let mut due = self.replica.with_state(|state| turns_due(&state.queue, minute));
        let is_idle = due.is_empty();
        self.hold_runs(&mut due);
        if is_idle {
            return until_next;
        }
        if self.leads_a_majority() {
            for turn in due {
                // A run that the inbox rejects is proposed again at the next check.
                self.inbox.push_own(turn);
            }
            self.outbox.wake();
        }
        RETRY
    }

    /// While a put would be refused, a run waits until the tube has no ready job, because it would grow without a bound.
    fn hold_runs(&self, due: &mut Vec<Part>) {
        let gauges = &self.store.gauges;
        let has_space = || !gauges.awaits_space(&[0]) && gauges.admits(&[0]);
        let has_room = due.is_empty() || self.replica.memory().jobs_room() > 0 && has_space();
        let (before, now) = (std::mem::take(&mut *self.shortages.held_runs.lock()), since_boot());
        let mut held = BTreeMap::new();
        due.retain(|turn| {
            let (Part::Scheduled { tube, .. } | Part::ScheduledInZone { tube, .. }) = turn else {
                return true;
            };
            let has_ready = |queue: &Queue| {
                queue.own_tube_stats(tube, queue.now()).is_some_and(|it| it.current_jobs_ready > 0)
            };
            let waits = !has_room && self.replica.with_state(|state| has_ready(&state.queue));
            held.extend(waits.then(|| (tube.clone(), before.get(tube).copied().unwrap_or(now))));
            !waits
        });
        *self.shortages.held_runs.lock() = held;
    }

    /// On the leader, the longest time that a timer or a scheduled run has waited.
    pub(super) fn timer_lateness(&self) -> Duration {
        let now = self.clock.now();
        let of_timers = self.replica.with_state(|state| state.queue.timer_lateness(now));
        let held_since = self.shortages.held_runs.lock().values().min().copied();
        let of_runs = held_since.map_or(Duration::ZERO, |since| since_boot().saturating_sub(since));
        if self.leads() { of_timers.max(of_runs) } else { Duration::ZERO }
    }
}
