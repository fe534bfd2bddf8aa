//! Gives the upkeep of the store access to openraft's log.

use std::time::Duration;

use openraft::Raft;
use openraft::errors::Fatal;
use tokio::sync::watch;
use tokio::time::timeout;

use super::log_store::LogStore;
use super::state_machine::StateMachine;
use super::types::{TypeConfig, leading};
use beanpole_datadir::{Host, Upkeep};

/// How often a purge is tried again while openraft does not accept the checkpoint that covers it.
const PURGE_INTERVAL: Duration = Duration::from_millis(100);

/// The log for the upkeep of the store.
pub(super) struct ReplicatedLog {
    raft: Raft<TypeConfig, StateMachine>,
    log: LogStore,
    /// The last entry that the upkeep has asked to purge.
    purge: watch::Sender<u64>,
}

impl ReplicatedLog {
    /// Runs `upkeep` for as long as it is polled.
    pub(super) async fn keep(raft: Raft<TypeConfig, StateMachine>, log: LogStore, upkeep: Upkeep) {
        let (purge, wanted) = watch::channel(0);
        let host = Self { raft: raft.clone(), log, purge };
        let purging = async {
            if let Err(fatal) = complete_purges(&raft, wanted).await {
                tracing::error!(%fatal, "the log has stopped: fatal Raft error, so this member exits");
            }
        };
        tokio::join!(upkeep.run(host), purging);
    }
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
        if let Some(index) = purge {
            self.purge(index).await;
        }
    }

    /// Returns at once. [`complete_purges`] does the work.
    async fn purge(&self, index: u64) {
        self.purge.send_modify(|wanted| *wanted = index.max(*wanted));
    }
}

/// openraft lowers a purge to the last snapshot that it knows, and forgets the rest. It learns of a checkpoint a moment after
/// it is told, or, after a [replay](StateMachine::replay), only once a leader has confirmed those entries.
async fn complete_purges(
    raft: &Raft<TypeConfig, StateMachine>,
    mut wanted: watch::Receiver<u64>,
) -> Result<(), Fatal<TypeConfig>> {
    let mut snapshot = raft.watch_snapshot_progress();
    while wanted.changed().await.is_ok() {
        loop {
            let (index, known) = (*wanted.borrow_and_update(), snapshot.get());
            raft.trigger().purge_log(index).await?;
            if known.is_some_and(|it| it.index >= index) {
                break;
            }
            raft.trigger().snapshot().await?;
            drop(timeout(PURGE_INTERVAL, snapshot.changed()).await);
        }
    }
    Ok(())
}
