//! Proposes the turns of schedules while this member leads: the queue reads no clock.

use std::sync::Arc;
use std::time::Duration;

use openraft::async_runtime::WatchReceiver as _;

use crate::cluster::Cluster;
use beanpole_member::lease::TICK;
use beanpole_member::schedule::{minute_of, turns_due};

/// Time until a turn is proposed again that the queue does not know yet: its entry may be lost, or there is no
/// majority.
const RETRY: Duration = Duration::from_secs(1);

/// Looks at the schedules each minute, because turns are whole minutes, and at the beginning of a term. Runs for as
/// long as it is polled.
pub(in crate::cluster) async fn run(cluster: Arc<Cluster>) {
    let mut terms = cluster.raft.server_metrics();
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
                // openraft has ended, and the process ends, too.
                return std::future::pending().await;
            },
        }
    }
}

impl Cluster {
    /// Proposes the turns that have come, and returns when to look again.
    fn propose_turns(&self) -> Duration {
        // Until the takeover, rules may be missing that are committed.
        if !self.inbox.is_open() {
            return TICK;
        }
        let (minute, until_next) = minute_of(self.clock.wall());
        let due = self.replica.with_state(|state| turns_due(&state.queue, minute));
        if due.is_empty() {
            return until_next;
        }
        if self.leads_a_majority() {
            // A restored queue has its rules a moment before its level.
            for turn in due.into_iter().filter(|turn| turn.level() <= self.level()) {
                // What the inbox does not take comes again at the next look.
                self.inbox.push_own(turn);
            }
            self.outbox.wake();
        }
        RETRY
    }
}
