//! How long the steps of an operator's request may take. Each limit grows with the pace of the cluster.

use std::time::Duration;

use super::Cluster;

impl Cluster {
    /// For committing one entry or a joint pair of them, or for a leadership transfer.
    pub(super) fn change_limit(&self) -> Duration {
        self.pace().allow(Duration::from_millis(2_500)) * 2
    }

    /// For a new leader to establish contact with the other members.
    pub(super) fn leader_limit(&self) -> Duration {
        self.pace().allow(Duration::from_secs(2))
    }

    /// For a proposed record to be applied, before it is proposed again.
    pub(super) fn proposal_limit(&self) -> Duration {
        self.pace().allow(Duration::from_secs(1))
    }
}
