//! One version of the files, ready for connections, and the rule for replacing it by the next.

use std::sync::Arc;

use parking_lot::RwLock;
use rustls::pki_types::UnixTime;

use super::config::Configs;
use super::failure::{date_of, seconds};
use super::files::{FileError, Own, Trust};
use super::validation::{Problem, Role};
use beanpole_system::shell;

/// The contents of the files, and the rustls configurations built from them.
pub(super) struct Loaded {
    pub(super) own: Option<Arc<Own>>,
    pub(super) configs: Configs,
    /// When the first certificate of the chain expires, seconds since 1970.
    pub(super) expiry: Option<i64>,
    pub(super) trust: Option<Arc<Trust>>,
    /// Shared by all versions.
    pub(super) role: Arc<RwLock<Role>>,
}

impl Loaded {
    pub(super) fn new(
        own: Option<Arc<Own>>,
        trust: Option<Arc<Trust>>,
        role: Arc<RwLock<Role>>,
        now: UnixTime,
    ) -> Result<Self, FileError> {
        let configs = Configs::new(own.as_deref(), trust.as_deref())?;
        let expiry = own.as_ref().map(|own| {
            // Bundles can carry an expired cross-certificate. If peers need it, validation fails.
            let ends = own.chain.iter().map(|certificate| certificate.not_after);
            ends.filter(|end| *end >= seconds(now)).fold(own.chain[0].not_after, i64::min)
        });
        Ok(Self { own, configs, expiry, trust, role })
    }

    /// The version with these contents; `None` if nothing has changed.
    ///
    /// Fails only for a problem that this version does not have: a deployment that works despite a
    /// problem must remain able to renew its certificate.
    pub(super) fn successor(
        &self,
        own: Option<Arc<Own>>,
        trust: Option<Arc<Trust>>,
        now: UnixTime,
    ) -> Result<Option<Self>, FileError> {
        let is_same_own = own.as_ref().map(|it| it.digest) == self.own.as_ref().map(|it| it.digest);
        let is_same_trust =
            trust.as_ref().map(|it| it.digest) == self.trust.as_ref().map(|it| it.digest);
        if is_same_own && is_same_trust {
            return Ok(None);
        }
        let next = Self::new(own, trust, Arc::clone(&self.role), now)?;
        let known = self.problems(now);
        // An expired or revoked certificate is not worth keeping.
        if !known.iter().any(|problem| problem.is_expired() || problem.is_revoked()) {
            next.verify(now, |problem| {
                // Ignoring a CRL that revokes our certificate would not make peers accept it.
                (is_same_own && problem.is_revoked())
                    || known.iter().any(|old| old.is_same_kind(problem))
            })?;
        }
        Ok(Some(next))
    }

    /// Fails with the first problem of the certificate that is not tolerated.
    pub(super) fn verify(
        &self,
        now: UnixTime,
        is_tolerated: impl Fn(&Problem) -> bool,
    ) -> Result<(), FileError> {
        let problem = self.problems(now).into_iter().find(|problem| !is_tolerated(problem));
        match self.own.as_ref().zip(problem) {
            Some((own, problem)) => Err(FileError::new(&own.path, problem.describe())),
            None => Ok(()),
        }
    }

    /// Servers may trust a CA for clients that the clients themselves do not know.
    pub(super) fn may_be_accepted_despite(&self, problem: &Problem) -> bool {
        *self.role.read() == Role::Client && problem.is_untrusted()
    }

    /// The texts do not depend on `now`, so that a caller can log each of them once.
    pub(super) fn warnings(&self, now: UnixTime) -> Vec<String> {
        let mut warnings = Vec::new();
        if let Some(own) = &self.own {
            let describe = |it: &Problem| format!("{}: {}", own.path.display(), it.describe());
            warnings.extend(self.problems(now).iter().map(describe));
            if own.is_key_world_readable {
                let path = own.key_path.display();
                warnings.push(format!("{path}: the private key is world-readable: give it to this user, and run `chmod 600 {}`", shell::word(&path)));
            }
        }
        let Some(trust) = &self.trust else { return warnings };
        let last_expiry = trust.authorities.iter().map(|authority| authority.not_after).max();
        if let Some(expiry) = last_expiry.filter(|expiry| *expiry < seconds(now)) {
            warnings.push(format!(
                "{}: the CA certificate expired on {}; members and agents still accept it, but \
                 other TLS clients do not: renew it",
                trust.path.display(),
                date_of(expiry)
            ));
        }
        let is_known = |subject: &str| {
            let chain = self.own.iter().flat_map(|own| &own.chain);
            chain.chain(&trust.authorities).any(|certificate| certificate.subject == subject)
        };
        warnings.extend(trust.crls.iter().flat_map(|crls| crls.warnings(seconds(now), is_known)));
        warnings
    }

    fn problems(&self, now: UnixTime) -> Vec<Problem> {
        let Some(own) = &self.own else { return Vec::new() };
        let role = self.role.read().clone();
        role.problems(own, self.configs.verifiers.as_ref(), now)
    }
}
