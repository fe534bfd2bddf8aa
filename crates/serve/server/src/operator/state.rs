//! What all requests of an operator share.

use std::collections::BTreeMap;
use std::num::NonZeroUsize;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use super::files::Checkpoints;
use super::followers::Followers;
use super::last_backup::LastBackup;
use super::next_start::NextStart;
use super::notes::Notes;
use super::tube_row::PoolWaits;
use crate::context::ServerContext;
use crate::keyring::Keyring;
use crate::options::Enrolment;
use beanpole_declared::Peers;
use beanpole_metrics::Board;
use beanpole_protocol::admin::{PAGE_MAX, PHASE_SERVING};
use beanpole_queue::{LogicalTime, Queue};
use beanpole_raft::Administration;
use beanpole_tls::Tls;

/// The pause after each slice of a long read, so that clients are slowed down little.
pub(super) const SLICE_PAUSE: Duration = Duration::from_millis(1);

/// The most items in a page, for a request with this limit.
pub(super) fn page_length(limit: Option<NonZeroUsize>) -> usize {
    limit.map_or(PAGE_MAX, |limit| limit.get().min(PAGE_MAX))
}

/// The last results of the checks that take too long for each status.
#[derive(Clone, Default)]
pub(super) struct Survey {
    pub(super) has_neglected_tube: bool,
    pub(super) has_overdue_jobs: bool,
    /// The id of a hung job that keeps others from running.
    pub(super) blocking_job: Option<u64>,
    /// This member has been in drain mode for a minute.
    pub(super) keeps_draining: bool,
    /// Why this member has refused puts for a minute, while the cluster has accepted none.
    pub(super) refusing_all: Vec<&'static str>,
    /// Jobs have waited for ten minutes, in which no job has run.
    pub(super) is_stalled: bool,
    /// They are missing or damaged.
    pub(super) lacks_key_files: bool,
    /// The Unix socket for clients has been deleted.
    pub(super) lacks_socket: bool,
    /// A time zone that a schedule names, and this member does not know.
    pub(super) unknown_zone: Option<String>,
    /// The members that are reachable, but have not caught up for a while. Only the leader knows them.
    pub(super) lagging: Vec<u64>,
}

/// Answers the requests of the admin socket and the console.
pub(crate) struct Operator {
    pub(super) setup: beanpole_protocol::admin::Setup,
    pub(crate) server: Arc<ServerContext>,
    pub(crate) member: Administration,
    pub(crate) board: Arc<Board>,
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
    pub(super) next_start: NextStart,
    pub(super) notes: Notes,
    pub(super) survey: parking_lot::Mutex<Survey>,
    /// For how long this member has had a quorum. Only counted if it has tokens.
    pub(super) serving_seconds: AtomicU64,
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
    /// Reads the queue with `slice` for as long as that returns true, with a pause after each such read.
    pub(crate) async fn read_in_slices(&self, mut slice: impl FnMut(&Queue, LogicalTime) -> bool) {
        while self.member.read(&mut slice) {
            tokio::time::sleep(SLICE_PAUSE).await;
        }
    }

    /// Whether a quorum confirms in time that this member has all acknowledged changes.
    pub(super) async fn is_current_within(&self, limit: Duration) -> bool {
        let has_quorum = self.member.local_status().phase == PHASE_SERVING;
        has_quorum
            && matches!(
                tokio::time::timeout(limit, self.member.require_current()).await,
                Ok(Ok(()))
            )
    }

    /// The keys with which this member issues certificates now; `None` if it has no CA key.
    pub(super) fn current_enrolment(&self) -> Option<Arc<Enrolment>> {
        self.keyring.as_ref().map(|it| it.state().issuing).or_else(|| self.first_enrolment.clone())
    }
}
