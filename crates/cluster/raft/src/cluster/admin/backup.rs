//! Creates the checkpoint for a backup. The backup tool copies the files itself.

use std::time::Duration;

use tokio::time::timeout;

use crate::cluster::Cluster;
use crate::cluster::refusal::{Refusal, until};
use beanpole_coordination::disk_health::DiskHealth;
use beanpole_coordination::early::Scope;
use beanpole_datadir::DataFile;
use beanpole_protocol::admin::{CheckpointRequest, NewestCheckpoint, Reply};

/// How long one request waits for the checkpoint. For a large one, the caller repeats the request.
const CHECKPOINT_TIMEOUT: Duration = Duration::from_secs(10);

/// The commit index is not stored, so a member applies nothing beyond its checkpoint until it hears from a leader.
const UNREPLAYED: &str = "it has had no quorum since it started, so it has not replayed its log, and a backup \
                          would lack the newest jobs. Start another member; or stop this one, and save all \
                          that it has with `beanpole cluster recover --data-dir DIR --to NEW`. It is safe to confirm that, \
                          as long as you start no server in NEW";

impl Cluster {
    /// Triggers a checkpoint that includes every change acknowledged before the request, and waits
    /// until it is written and its files are verified.
    pub(super) async fn checkpoint(&self, request: CheckpointRequest) -> Result<Reply, Refusal> {
        let (needed, is_confirmed) = match request.needed {
            Some(needed) => (needed, true),
            None => {
                self.store.damage().inspect(|damage| damage.distrust());
                self.needed_index(request.is_stale_enough).await?
            }
        };
        let newest = || self.store.state.lock().snapshot.as_ref().map(|it| it.applied.index);
        // A timeout is not an error: the reply reports the progress so far.
        let verified = timeout(CHECKPOINT_TIMEOUT, async {
            self.replica.applied_to(needed).await;
            // As long as no checkpoint lists a damaged run file, the log can rebuild it.
            if newest() < Some(needed) {
                self.require_intact(&self.store.run_files()).await?;
            }
            self.store.state.want_checkpoint(needed);
            until(CHECKPOINT_TIMEOUT, || newest() >= Some(needed)).await;
            self.verify_newest().await
        })
        .await;
        let is_full = self.standing().disk == DiskHealth::Full;
        let failure = self
            .store
            .state
            .checkpoint_failure()
            .or(is_full.then(|| "its disk is full".to_owned()));
        if let Some(why) = failure.filter(|_| newest() < Some(needed)) {
            return Err(Refusal::Request(format!("it cannot write a checkpoint: {why}")));
        }
        Ok(Reply::Checkpoint(NewestCheckpoint {
            cluster: format!("{:032x}", self.identity.cluster),
            needed,
            newest: verified.unwrap_or(Ok(None))?,
            is_confirmed,
            now_nanos: self.clock.now().0,
            applied_nanos: self.store.state.lock().queue.now().0,
            keys: None,
            has_old_rules: self.store.has_old_rules(),
        }))
    }

    /// Verifies the files of the newest checkpoint, and returns its index. A backup that is streamed can neither be read
    /// back nor start over at another member.
    async fn verify_newest(&self) -> Result<Option<u64>, Refusal> {
        let source = self.store.state.lock().source.clone();
        let Some(source) = source else { return Ok(None) };
        self.require_intact(&source.files()).await?;
        // A backup is also how an operator verifies a member. It does not contain the log, so it need not wait.
        self.store.verify_log();
        Ok(Some(source.info().head.applied_index))
    }

    async fn require_intact(&self, files: &[DataFile]) -> Result<(), Refusal> {
        let Some(damage) = self.store.damage() else { return Ok(()) };
        if damage.verify(files).await {
            return Ok(());
        }
        let (member, cause) = (self.member(), damage.main_error().unwrap_or_default());
        Err(match self.repair.obstacle.lock().is_some() {
            true => Refusal::RepairBlocked { member, cause },
            false => Refusal::Repairing { member, cause },
        })
    }

    /// The index that covers every acknowledged change, and whether a quorum confirmed it. Without
    /// a quorum, `is_stale` permits the local applied index instead.
    async fn needed_index(&self, is_stale: bool) -> Result<(u64, bool), Refusal> {
        match timeout(self.leader_limit(), self.read_index(Scope::NOTHING)).await {
            Ok(index) => Ok((index, true)),
            Err(_) if !self.replica.is_open() => Err(Refusal::Request(UNREPLAYED.to_owned())),
            Err(_) if is_stale => Ok((self.replica.applied_index(), false)),
            Err(_) => Err(Refusal::Unconfirmed),
        }
    }
}
