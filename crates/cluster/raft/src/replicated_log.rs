//! Gives the upkeep of the store access to openraft's log.

use openraft::Raft;

use super::log_store::LogStore;
use super::state_machine::StateMachine;
use super::types::{TypeConfig, leading};
use beanpole_datadir::Host;

/// The log for the upkeep of the store.
pub(super) struct ReplicatedLog {
    pub(super) raft: Raft<TypeConfig, StateMachine>,
    pub(super) log: LogStore,
}

impl Host for ReplicatedLog {
    fn synced_index(&self) -> u64 {
        self.log.synced_index()
    }

    async fn cut_due(&self) {
        self.log.cut_due().await;
    }

    fn recent_bytes(&self) -> u64 {
        self.log.recent_bytes() as u64
    }

    async fn write_blank(&self) {
        // Followers need not: the leader does it when its own disk is nearly full.
        if leading(&self.raft).is_some()
            && let Err(error) = self.raft.write_blank().await
        {
            tracing::warn!(%error, "cannot purge the log yet");
        }
    }

    async fn checkpoint_made(&self, purge: Option<u64>) {
        if let Err(fatal) = self.raft.trigger().snapshot().await {
            tracing::error!(%fatal, "the log has stopped: fatal Raft error, so this member exits");
        }
        // openraft purges only what the snapshot covers, and waits for it.
        if let Some(index) = purge {
            self.purge(index).await;
        }
    }

    /// May be called again for the same `index`: openraft ignores that.
    async fn purge(&self, index: u64) {
        if let Err(fatal) = self.raft.trigger().purge_log(index).await {
            tracing::error!(%fatal, "the log has stopped: fatal Raft error, so this member exits");
        }
    }
}
