//! Wakes a task when the vote, the leader or the membership changes.
//!
//! openraft's server metrics also have the time of the last contact with the leader, so on a follower they change with
//! each entry.

use openraft::Raft;
use openraft::async_runtime::WatchReceiver as _;
use openraft::metrics::RaftServerMetrics;

use super::state_machine::StateMachine;
use super::types::{ServerMetrics, TypeConfig};

/// A subscription to those changes.
pub(crate) struct Roles {
    metrics: ServerMetrics,
    seen: RaftServerMetrics<TypeConfig>,
}

/// openraft has stopped, so nothing changes any more.
#[derive(Debug)]
pub(crate) struct Closed;

impl Roles {
    pub(crate) fn of(raft: &Raft<TypeConfig, StateMachine>) -> Self {
        let metrics = raft.server_metrics();
        let seen = metrics.borrow_watched().clone();
        Self { metrics, seen }
    }

    /// Completes when there was a change since the subscription, or since this last completed. Cancel-safe.
    pub(crate) async fn changed(&mut self) -> Result<(), Closed> {
        loop {
            self.metrics.changed().await.map_err(|_| Closed)?;
            let now = self.metrics.borrow_watched();
            self.seen.last_leader_contact = now.last_leader_contact;
            if self.seen != *now {
                self.seen = now.clone();
                return Ok(());
            }
        }
    }
}
