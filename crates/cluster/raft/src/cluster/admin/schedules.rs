//! Proposes the scheduled runs of tubes while this member leads. The queue cannot start them
//! itself, because it reads no clock.

use std::sync::Arc;
use std::time::Duration;

use crate::cluster::Cluster;
use crate::roles::Roles;
use beanpole_coordination::lease::TICK;
use beanpole_coordination::schedule::{minute_of, turns_due};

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
                false => std::future::pending().await,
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
        let due = self.replica.with_state(|state| turns_due(&state.queue, minute));
        if due.is_empty() {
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
}
