//! Makes the checkpoint for a backup. Whoever makes the backup copies the files.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::timeout;

use crate::cluster::Cluster;
use crate::cluster::refusal::{LEADER_TIMEOUT, Refusal, until};
use crate::reads::confirmed;
use beanpole_protocol::admin::{CheckpointRequest, NewestCheckpoint, Reply};

/// How long one request waits for the checkpoint. A large one takes longer: it is asked for again.
const CHECKPOINT_TIMEOUT: Duration = Duration::from_secs(10);

impl Cluster {
    /// Has a checkpoint made that covers the request, and waits for it.
    pub(super) async fn checkpoint(
        self: &Arc<Self>,
        request: CheckpointRequest,
    ) -> Result<Reply, Refusal> {
        let (needed, is_confirmed) = match request.needed {
            Some(needed) => (needed, true),
            None => self.needed_index(request.is_stale_enough).await?,
        };
        let newest = || self.store.state.lock().snapshot.as_ref().map(|it| it.applied.index);
        // If it takes longer, the reply says how far the member is.
        let _ = timeout(CHECKPOINT_TIMEOUT, async {
            self.replica.applied_to(needed).await;
            self.store.state.want_checkpoint(needed);
            until(CHECKPOINT_TIMEOUT, || newest() >= Some(needed)).await
        })
        .await;
        Ok(Reply::Checkpoint(NewestCheckpoint {
            cluster: format!("{:032x}", self.identity.cluster),
            needed,
            newest: newest(),
            is_confirmed,
            now_nanos: self.clock.now().0,
            applied_nanos: self.store.state.lock().queue.now().0,
        }))
    }

    /// The entry up to which clients may have been answered, and whether that is certain.
    async fn needed_index(self: &Arc<Self>, is_stale: bool) -> Result<(u64, bool), Refusal> {
        match timeout(LEADER_TIMEOUT, confirmed(&self.read_index())).await {
            Ok(index) => Ok((index, true)),
            Err(_) if is_stale => Ok((self.replica.applied_index(), false)),
            Err(_) => Err(Refusal::Unconfirmed),
        }
    }
}
