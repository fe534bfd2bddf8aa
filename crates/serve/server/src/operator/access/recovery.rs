//! Shows the recovery key, and encrypts the cluster's keys with it for a backup. Also reports that a restore or
//! recovery has superseded this cluster.

use crate::Enrolment;
use crate::operator::state::Operator;
use beanpole_protocol::admin::{AccessReply, Reply, Request, SealedKeys, SecretText, Setup};
use beanpole_raft::Refusal;
use beanpole_system::task;
use beanpole_tls::{KeyFiles, RecoveryKey, fingerprint};

pub(in crate::operator) const SUPERSEDED: &str =
    "this cluster was superseded by a restore or recovery";

impl Operator {
    pub(in crate::operator) async fn recovery_key(&self) -> Result<AccessReply, Refusal> {
        let missing = "this member has no recovery key, because it was not set up by `cluster create` or \
                       `join`: keep copies of its secret, certificates and tokens file with your backups";
        let files = self.key_files().await.and_then(|it| it.ok_or_else(|| missing.to_owned()));
        let key = files.map_err(Refusal::Request)?.recovery_key();
        Ok(AccessReply::RecoveryKey { key: SecretText(key.reveal()) })
    }

    /// Answers a request for a checkpoint, and adds the keys.
    pub(in crate::operator) async fn checkpoint_with_keys(&self, request: Request) -> Reply {
        let is_emergency = matches!(request, Request::Checkpoint(it) if it.is_stale_enough);
        let mut reply = self.member.administer(request).await;
        let Reply::Checkpoint(checkpoint) = &mut reply else { return reply };
        // Hosts are leaving the old keys, and nobody has the recovery key for the new ones yet.
        if !is_emergency
            && let Err(refusal) =
                self.require_newest_generation().and(self.require_settled_keys("make a backup"))
        {
            return refusal.into();
        }
        let files = self.key_files().await.unwrap_or_else(|error| {
            // The jobs are worth a backup even so.
            tracing::error!("this backup will lack the cluster's keys: {error}");
            None
        });
        let needs_files = self.setup != Setup::Manual && self.keyring.is_some();
        self.survey.lock().lacks_key_files = needs_files && files.is_none();
        let addresses = match files {
            Some(_) => self.member_addresses().await.into_iter().map(|it| it.address).collect(),
            None => Vec::new(),
        };
        checkpoint.keys =
            files.zip(self.current_enrolment()).map(|(files, enrolment)| SealedKeys {
                key_id: files.recovery_key().id(),
                sealed: files.seal(&checkpoint.cluster),
                certificate_seconds: enrolment.issuer.life().as_secs(),
                settings: self.settings.clone(),
                ca: fingerprint(files.ca()),
                addresses,
            });
        reply
    }

    /// Begins or ends that problem.
    pub(in crate::operator) async fn look_for_key_files(&self) {
        let Some(keyring) = self.keyring.as_ref().filter(|_| self.setup != Setup::Manual) else {
            return;
        };
        // A rotation may replace the files while they are being read.
        if keyring.state().pending.is_none() {
            let are_intact = matches!(self.key_files().await, Ok(Some(_)));
            self.survey.lock().lacks_key_files = !are_intact;
        }
    }

    /// A superseded cluster must not gain hosts, nor make the backup that looks newest. It keeps serving, because the
    /// restore may have been a mistake.
    pub(in crate::operator) fn require_newest_generation(&self) -> Result<(), Refusal> {
        match self.is_superseded() {
            true => Err(Refusal::Request(format!("{SUPERSEDED}: {}", self.superseded_fix()))),
            false => Ok(()),
        }
    }

    pub(in crate::operator) fn superseded_fix(&self) -> String {
        let how = match self.peers {
            Some(_) => "start them with empty data directories",
            None => "run `beanpole join` on their hosts with a token of the new cluster",
        };
        format!("stop its members instead of replacing any, and {how}")
    }

    pub(in crate::operator) fn is_superseded(&self) -> bool {
        self.tls.as_ref().is_some_and(|it| it.generations().highest() > it.own_generation())
    }

    /// The settings may name a secret or a tokens file outside of the credentials directory.
    async fn key_files(&self) -> Result<Option<KeyFiles>, String> {
        let (Some(dir), Some(enrolment)) = (self.checkpoints.dir.clone(), self.current_enrolment())
        else {
            return Ok(None);
        };
        let tokens = self.names().map(|it| it.path().to_owned());
        let read =
            task::blocking(move || KeyFiles::read_with_tokens(&dir, tokens.as_deref())).await;
        let files = read.map_err(|error| error.to_string())?.map_err(|error| error.to_string())?;
        let Some(keyring) = &self.keyring else {
            return Ok(files.map(|it| it.with_secret(&enrolment.secret.0)));
        };
        // A rotation replaces the files one by one.
        let state = keyring.state();
        match files {
            Some(files) if state.pending.is_none() && !are_in_use(&files, &state.installed) => {
                Err("this member's key files are damaged: they differ from the keys that it uses"
                    .to_owned())
            }
            files => Ok(files),
        }
    }
}

/// The recovery key follows from the files, so nobody could open a backup with damaged ones.
fn are_in_use(files: &KeyFiles, used: &Enrolment) -> bool {
    let key = RecoveryKey::derive(used.issuer.key(), &used.secret.0);
    files.recovery_key().id() == key.id() && files.ca().contains(used.issuer.certificate().trim())
}
