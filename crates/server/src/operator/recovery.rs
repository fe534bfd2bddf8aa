//! Shows the recovery key, and encrypts the cluster's keys with it for a backup.

use super::state::Operator;
use beanpole_protocol::admin::{AccessReply, Reply, Request, SealedKeys, SecretText};
use beanpole_raft::Refusal;
use beanpole_system::task;
use beanpole_tls::KeyFiles;

impl Operator {
    pub(super) async fn recovery_key(&self) -> Result<AccessReply, Refusal> {
        let missing = "this member has no recovery key, because it was not set up by `beanpole cluster create` or \
                       `beanpole join`: keep copies of its secret, certificates and tokens file with your backups";
        let files = self.key_files().await.and_then(|it| it.ok_or_else(|| missing.to_owned()));
        let key = files.map_err(Refusal::Request)?.recovery_key();
        Ok(AccessReply::RecoveryKey { key: SecretText(key.reveal()) })
    }

    /// Answers a request for a checkpoint, and adds the keys.
    pub(super) async fn checkpoint_with_keys(&self, request: Request) -> Reply {
        let is_emergency = matches!(request, Request::Checkpoint(it) if it.is_stale_enough);
        let mut reply = self.member.administer(request).await;
        let Reply::Checkpoint(checkpoint) = &mut reply else { return reply };
        // Hosts are leaving the old keys, and nobody has the recovery key for the new ones yet.
        if !is_emergency && let Err(refusal) = self.require_settled_keys("make a backup") {
            return refusal.into();
        }
        let files = self.key_files().await.unwrap_or_else(|error| {
            // The jobs are worth a backup even so.
            tracing::error!("this backup will lack the cluster's keys: {error}");
            None
        });
        checkpoint.keys =
            files.zip(self.current_enrolment()).map(|(files, enrolment)| SealedKeys {
                key_id: files.recovery_key().id(),
                sealed: files.seal(&checkpoint.cluster),
                certificate_seconds: enrolment.issuer.life().as_secs(),
                settings: self.settings.clone(),
            });
        reply
    }

    async fn key_files(&self) -> Result<Option<KeyFiles>, String> {
        let Some(dir) = self.checkpoints.dir.clone().filter(|_| self.current_enrolment().is_some())
        else {
            return Ok(None);
        };
        let read = task::blocking(move || KeyFiles::read(&dir)).await;
        read.map_err(|error| error.to_string())?.map_err(|error| error.to_string())
    }
}
