//! What all requests of an operator share.

use std::collections::BTreeMap;
use std::num::NonZeroUsize;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use super::files::Checkpoints;
use super::followers::Followers;
use super::last_backup::LastBackup;
use super::notes::Notes;
use super::shortages::Shortages;
use super::tube_row::PoolWaits;
use crate::context::ServerContext;
use crate::keyring::Keyring;
use crate::options::Enrolment;
use beanpole_metrics::Board;
use beanpole_peers::Peers;
use beanpole_protocol::admin::PAGE_MAX;
use beanpole_queue::LogicalTime;
use beanpole_raft::Administration;
use beanpole_tls::Tls;

/// The pause after each slice of a long read, so that clients are slowed down little.
pub(crate) const SLICE_PAUSE: Duration = Duration::from_millis(1);

/// The most items in a page, for a request with this limit.
pub(super) fn page_length(limit: Option<NonZeroUsize>) -> usize {
    limit.map_or(PAGE_MAX, |limit| limit.get().min(PAGE_MAX))
}

/// Answers the requests of the admin socket and the console.
pub(crate) struct Operator {
    pub(super) setup: beanpole_protocol::admin::Setup,
    pub(crate) server: Arc<ServerContext>,
    pub(crate) member: Administration,
    pub(super) board: Arc<Board>,
    /// The keys at the start. Use [`Self::current_enrolment`].
    pub(super) first_enrolment: Option<Arc<Enrolment>>,
    pub(super) keyring: Option<Arc<dyn Keyring>>,
    pub(super) peers: Option<Arc<Peers>>,
    pub(super) followers: Followers,
    /// Held while the leader takes a step of a key rotation.
    pub(super) rotating: tokio::sync::Mutex<()>,
    pub(super) tls: Option<Arc<Tls>>,
    /// The settings that should be the same on all members.
    pub(super) settings: BTreeMap<String, String>,
    /// Where clients connect without TLS.
    pub(super) client_address: String,
    pub(super) checkpoints: Checkpoints,
    pub(super) last_backup: LastBackup,
    pub(super) notes: Notes,
    pub(super) shortages: Shortages,
    /// The puts that this member has refused in the last hour.
    pub(crate) recently_refused: AtomicU64,
    /// The last result of [`Self::pool_waits`], and when it expires.
    pub(super) cached_pool_waits: parking_lot::Mutex<(PoolWaits, LogicalTime)>,
    /// Held while tokens or invitations change.
    pub(super) changing_access: tokio::sync::Mutex<()>,
    /// Held while the rules of tubes change.
    pub(super) changing_rules: tokio::sync::Mutex<()>,
}

impl Operator {
    /// The keys with which this member issues certificates now; `None` if it has no CA key.
    pub(super) fn current_enrolment(&self) -> Option<Arc<Enrolment>> {
        self.keyring.as_ref().map(|it| it.state().issuing).or_else(|| self.first_enrolment.clone())
    }
}
