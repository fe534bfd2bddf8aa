//! The current permissions of one name, which all its connections share.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use parking_lot::RwLock;
use tokio::sync::watch;

use super::rights::{Right, Rights};
use beanpole_protocol::admin::ClientStatus;
use beanpole_protocol::{TubeName, TubePattern};
use beanpole_queue::WorkScope;
use beanpole_system::throttle::Throttle;

/// The longest permissions in a list of clients, bytes.
const LISTED_BYTES_MAX: usize = 2048;

/// What somebody may do. It changes when the file does.
#[derive(Debug, Default)]
pub struct Access {
    name: String,
    rights: RwLock<Rights>,
    /// Derived from `rights`, because each reserve needs it.
    work_scope: RwLock<WorkScope>,
    /// Changes when a right is lost.
    pub(super) losses: watch::Sender<()>,
    /// Somebody has authenticated since the last call of `take_use`.
    pub(super) was_used: AtomicBool,
    pub(super) refused: AtomicU64,
    is_revoked: AtomicBool,
    log: Throttle,
}

impl Access {
    pub(super) fn new(name: &str, rights: Rights) -> Arc<Self> {
        Arc::new(Self {
            name: name.to_owned(),
            work_scope: RwLock::new(rights.work_scope()),
            rights: RwLock::new(rights),
            ..Self::default()
        })
    }

    pub(super) fn change(&self, rights: Rights) -> bool {
        *self.work_scope.write() = rights.work_scope();
        let mut own = self.rights.write();
        let old = std::mem::replace(&mut *own, rights);
        if !own.include(&old) {
            self.losses.send_replace(());
        }
        *own != old
    }

    /// Ends its connections even if it had no tubes, because its certificate may have opened some for other tokens.
    pub(super) fn revoke(&self) {
        self.is_revoked.store(true, Ordering::Relaxed);
        self.losses.send_replace(());
    }

    pub(crate) fn is_revoked(&self) -> bool {
        self.is_revoked.load(Ordering::Relaxed)
    }

    /// What a list of clients shows for a token that has not been seen.
    pub(crate) fn status(&self) -> ClientStatus {
        let rights = self.rights.read();
        let kinds = [
            (rights.is_admin() || rights.inspected().is_some(), "operator"),
            (rights.reads_metrics(), "monitor"),
            (rights.takes_backups(), "backup"),
        ];
        let kind = kinds.into_iter().find_map(|(is, kind)| is.then_some(kind)).unwrap_or("client");
        let mut allow = rights.to_string().trim().to_owned();
        if allow.len() > LISTED_BYTES_MAX {
            allow.replace_range(LISTED_BYTES_MAX.., "..");
        }
        ClientStatus {
            name: self.name.clone(),
            kind: kind.to_owned(),
            allow,
            ..ClientStatus::default()
        }
    }

    /// The name.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Tells when a right is lost. The connections of this name have to end then: a command that was allowed
    /// may still wait.
    pub fn losses(&self) -> watch::Receiver<()> {
        self.losses.subscribe()
    }

    /// Whether any of `rights` is there for this tube.
    pub fn allows(&self, rights: &[Right], tube: &TubeName) -> bool {
        self.rights.read().allow(rights, tube)
    }

    /// Whether any of `rights` applies to every tube.
    pub(crate) fn allows_everywhere(&self, rights: &[Right]) -> bool {
        self.rights.read().cover(rights, "*")
    }

    /// Whether any of `rights` applies to some tube that matches `pattern`.
    pub(crate) fn allows_some(&self, rights: &[Right], pattern: &TubePattern) -> bool {
        self.rights.read().patterns(rights).any(|own| own.overlaps(pattern))
    }

    /// Up to `bytes_max` of the patterns of `rights`, including one that matches `tube`; `None` if none does.
    pub(crate) fn scope(
        &self,
        rights: &[Right],
        tube: &TubeName,
        bytes_max: usize,
    ) -> Option<Box<[TubePattern]>> {
        self.rights.read().scope(rights, tube, bytes_max)
    }

    pub(crate) fn work_scope(&self) -> WorkScope {
        self.work_scope.read().clone()
    }

    /// The patterns of all tubes for which it has any of `rights`, each once.
    pub(crate) fn patterns(&self, rights: &[Right]) -> Vec<TubePattern> {
        let mut patterns: Vec<_> = self.rights.read().patterns(rights).cloned().collect();
        patterns.sort();
        patterns.dedup();
        patterns
    }

    pub(crate) fn is_admin(&self) -> bool {
        self.rights.read().is_admin()
    }

    pub(crate) fn takes_backups(&self) -> bool {
        self.rights.read().takes_backups()
    }

    pub(crate) fn reads_metrics(&self) -> bool {
        self.rights.read().reads_metrics()
    }

    /// The tubes that it may see as a read-only operator; `None` if it is none, or has `admin`.
    pub(crate) fn inspected(&self) -> Option<Vec<TubePattern>> {
        let rights = self.rights.read();
        rights.inspected().filter(|_| !rights.is_admin())
    }

    /// True for a read-only operator who may not see all tubes.
    pub fn has_hidden_tubes(&self) -> bool {
        self.inspected().is_some() && !self.allows_everywhere(&[Right::Look])
    }

    /// Whether any of `rights` is there for some tube.
    pub fn has(&self, rights: &[Right]) -> bool {
        self.rights.read().have(rights)
    }

    /// Counts a command that was refused, and logs it, at most one a second.
    pub fn refuse(&self, what: &dyn fmt::Display) {
        self.refused.fetch_add(1, Ordering::Relaxed);
        if let Some(suppressed) = self.log.due() {
            tracing::info!(name = self.name, suppressed, "permission denied: {what}");
        }
    }
}
