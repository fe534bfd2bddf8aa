//! Takes the steps of a key rotation on this member: in its files, its TLS configuration and its member links.

use std::sync::Arc;

use parking_lot::Mutex;

use super::issuing::Issuing;
use super::settings::Settings;
use beanpole_link::Secret;
use beanpole_protocol::admin::{NewKeys, RotationStep};
use beanpole_server::{Enrolment, Keyring, KeyringState};
use beanpole_setup::RotationFiles;
use beanpole_tls::{FileError, Tls, certificates};

/// The keys of a member that `cluster create` or `join` has set up.
#[derive(Debug)]
pub struct MemberKeyring {
    files: RotationFiles,
    issuing: Arc<Issuing>,
    tls: Arc<Tls>,
    secret: Secret,
    state: Mutex<KeyringState>,
    /// Held during a step, so that `state` is not locked while files are written.
    stepping: Mutex<()>,
}

impl MemberKeyring {
    /// `None` if the settings name files that somebody else manages. `tls` and `secret` are those that the server uses.
    /// Nothing is written before [`Self::resume`].
    pub(super) fn open(
        settings: &Settings,
        ca_key: &std::path::Path,
        issuing: &Arc<Issuing>,
        (tls, secret): (&Arc<Tls>, &Secret),
    ) -> Result<Option<Self>, FileError> {
        let files = || {
            let cluster = settings.cluster.as_ref().filter(|it| it.old_secret_file.is_none())?;
            let (ca, key) = (settings.tls_ca.as_deref()?, settings.tls_key.as_deref()?);
            RotationFiles::at([ca, ca_key, key, cluster.secret_file.as_deref()?])
        };
        let ca = issuing.enrolment.issuer.certificate();
        // The rotation would drop further CAs in the file.
        let Some(files) = files().filter(|_| certificates(ca).eq([ca])) else { return Ok(None) };
        let pending = files.pending()?;
        let failure = pending.as_ref().map(|_| "it is starting".to_owned());
        let state =
            KeyringState { pending, failure, ..KeyringState::new(Arc::clone(&issuing.enrolment)) };
        Ok(Some(Self {
            files,
            issuing: Arc::clone(issuing),
            tls: Arc::clone(tls),
            secret: secret.clone(),
            state: Mutex::new(state),
            stepping: Mutex::default(),
        }))
    }

    /// Completes a step that a restart or an error has interrupted. Blocks.
    ///
    /// # Errors
    ///
    /// A text for people.
    pub fn resume(&self) -> Result<(), String> {
        let _stepping = self.stepping.lock();
        let state = self.state();
        state.pending.filter(|_| state.failure.is_some()).map_or(Ok(()), |keys| self.step(keys))
    }

    /// Takes a step that has been recorded.
    fn step(&self, keys: NewKeys) -> Result<(), String> {
        let installed = self.state().installed;
        let stepped = successor(&installed, &keys).and_then(|next| {
            self.put_into_effect(&keys, &installed, &next).map_err(|error| error.to_string())?;
            Ok(next)
        });
        let mut state = self.state.lock();
        (state.failure, state.pending) = (stepped.as_ref().err().cloned(), Some(keys.clone()));
        match (stepped.map_err(|why| format!("cannot rotate the keys: {why}"))?, keys.step) {
            (_, RotationStep::Trust) => {}
            (next, RotationStep::Sign | RotationStep::Announce) => state.issuing = next,
            (next, RotationStep::Retire) => *state = KeyringState::new(next),
        }
        Ok(())
    }

    /// Each call does all that its step and the earlier ones need, because it may be the first after a restart.
    fn put_into_effect(
        &self,
        keys: &NewKeys,
        installed: &Enrolment,
        next: &Arc<Enrolment>,
    ) -> Result<(), Box<dyn std::error::Error>> {
        let secret = |keys: &Enrolment| Secret::new(keys.secret.0.as_bytes());
        let (old, new) = (secret(installed)?, secret(next)?);
        self.secret.replace(&match keys.step {
            RotationStep::Trust => old.after(&new),
            RotationStep::Sign | RotationStep::Announce => new.after(&old),
            RotationStep::Retire => new,
        });
        self.tls.trust_also(Some(&keys.ca));
        if keys.step >= RotationStep::Sign {
            self.files.prefer_next_key()?;
            self.issuing.switch_to(Arc::clone(next))?;
        }
        if keys.step == RotationStep::Retire {
            self.files.install(keys)?;
            self.tls.trust_also(None);
        }
        self.tls.reload()?;
        if keys.step == RotationStep::Retire {
            self.tls.end_connections();
            self.files.finish()?;
        }
        Ok(())
    }
}

impl Keyring for MemberKeyring {
    fn state(&self) -> KeyringState {
        self.state.lock().clone()
    }

    fn take(&self, mut keys: NewKeys) -> Result<(), String> {
        let _stepping = self.stepping.lock();
        let KeyringState { installed, pending, failure, .. } = self.state();
        let are_new = pending.as_ref().is_none_or(|pending| pending.ca != keys.ca);
        match &pending {
            None if keys.ca == installed.issuer.certificate() => return Ok(()),
            Some(pending) if !are_new => {
                keys.step = keys.step.max(pending.step);
                keys.recipients.extend(&pending.recipients);
            }
            // Keys that nobody signs with can be dropped, as when the leader that made them is lost.
            Some(pending) if pending.step > RotationStep::Trust => {
                return Err("it already signs with other new keys".to_owned());
            }
            _ => {
                let next = successor(&installed, &keys)?;
                if next.issuer.predecessors().next() != Some(installed.issuer.certificate()) {
                    return Err("the new CA does not succeed its CA".to_owned());
                }
            }
        }
        if failure.is_none() && pending.as_ref() == Some(&keys) {
            return Ok(());
        }
        self.files.save(&keys, are_new).map_err(|error| error.to_string())?;
        self.step(keys)
    }
}

fn successor(installed: &Enrolment, keys: &NewKeys) -> Result<Arc<Enrolment>, String> {
    let issuer = installed.issuer.with_ca(keys.ca.clone(), keys.ca_key.0.clone());
    let issuer = issuer.map_err(|error| error.to_string())?;
    Ok(Arc::new(Enrolment { issuer, secret: keys.secret.clone() }))
}
