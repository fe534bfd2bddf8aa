//! [`Cluster`]: what the tasks of a member share, and who leads and who belongs to the cluster.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::{Arc, OnceLock, Weak};

use openraft::async_runtime::WatchReceiver as _;
use openraft::{Instant as _, Raft};
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::super::log_store::LogStore;
use super::super::replica::Replica;
use super::super::session_host::SessionHost;
use super::super::state_machine::StateMachine;
use super::super::types::{Metrics, TypeConfig, leading};
use super::delegate::Delegate;
use beanpole_datadir::Store;
use beanpole_datadir::snapshot::Receiver;
use beanpole_link::{DialError, Link, LinkPool, LocalIdentity, Purpose};
use beanpole_member::applied_indexes::AppliedIndexes;
use beanpole_member::clock::LogicalClock;
use beanpole_member::disk_health::DiskHealth;
use beanpole_member::elections::Elections;
use beanpole_member::failure_detector::FailureDetector;
use beanpole_member::inbox::Inbox;
use beanpole_member::incarnation::OwnIncarnation;
use beanpole_member::leadership::Leadership;
use beanpole_member::lease::Lease;
use beanpole_member::outbox::Outbox;
use beanpole_member::reachability::Reachability;
use beanpole_member::rollbacks::Rollbacks;
use beanpole_member::timing::Timing;
use beanpole_member::versions::MemberInfo;
use beanpole_queue::MemberId;
use beanpole_system::throttle::Throttle;

/// Why a removed member ends.
pub(crate) const REMOVED: &str = "this member was removed from its cluster";

pub(crate) struct Cluster {
    pub(crate) identity: Arc<LocalIdentity>,
    pub(crate) raft: Raft<TypeConfig, StateMachine>,
    pub(crate) replica: Arc<Replica>,
    pub(crate) host: Arc<dyn SessionHost>,
    pub(crate) log: LogStore,
    pub(crate) outbox: Arc<Outbox>,
    pub(crate) clock: Arc<LogicalClock>,
    pub(crate) incarnation: Arc<OwnIncarnation>,
    pub(crate) lease: Arc<Lease>,
    pub(crate) reachability: Arc<Reachability>,
    pub(crate) rollbacks: Arc<Rollbacks>,
    pub(crate) links: LinkPool,
    pub(crate) timing: Timing,
    pub(crate) info: MemberInfo,
    /// Where others dial this member; `None` without a `[cluster]` table.
    pub(crate) address: Option<String>,
    pub(crate) receiver: tokio::sync::Mutex<Option<Receiver>>,
    pub(crate) store: Arc<Store>,
    pub(crate) inbox: Arc<Inbox>,
    pub(crate) leadership: Leadership,
    pub(crate) elections: Elections,
    /// Held for reading while a vote is saved. Until then, the metrics show the old term.
    pub(crate) voting: tokio::sync::RwLock<()>,
    pub(crate) failure_detector: FailureDetector,
    pub(crate) applied_indexes: AppliedIndexes,
    pub(crate) metrics: Mutex<Metrics>,
    /// The local address of the member port.
    pub(crate) bound: OnceLock<SocketAddr>,
    /// The process that was last accepted as each member.
    pub(crate) processes: Mutex<BTreeMap<u64, Option<u64>>>,
    pub(crate) clone_warnings: Throttle,
    /// This member has found that it was rolled back.
    pub(crate) rolled_back: Notify,
    /// At the last tick.
    pub(crate) disk_health: Mutex<DiskHealth>,
    pub(crate) want_catch_up: Notify,
    /// Why the process has to end.
    pub(crate) failure: Mutex<Option<String>>,
    pub(crate) failed: Notify,
    /// Held while the membership changes.
    pub(crate) changing: tokio::sync::Mutex<()>,
    /// Carries out changes of tubes and jobs while this member leads.
    pub(crate) delegate: OnceLock<Weak<dyn Delegate>>,
}

impl Cluster {
    /// Opens a link to another member for one caller.
    pub(crate) async fn dial(
        &self,
        member: u64,
        address: &str,
        purpose: Purpose,
    ) -> Result<Link, DialError> {
        self.links.dial(member, address, purpose).await
    }

    pub(crate) fn with_metrics<R>(
        &self,
        read: impl FnOnce(&openraft::RaftMetrics<TypeConfig>) -> R,
    ) -> R {
        read(&self.metrics.lock().borrow_watched())
    }

    pub(crate) fn member(&self) -> u64 {
        self.identity.member
    }

    /// The leader and its address; `None` if this member leads, or no leader is known.
    pub(crate) fn other_leader(&self) -> Option<(u64, String)> {
        self.with_metrics(|metrics| {
            let leader = metrics.current_leader.filter(|leader| *leader != self.member())?;
            let node = metrics.membership_config.membership().get_node(&leader)?;
            Some((leader, node.addr.clone()))
        })
    }

    /// Completes when this member learns that `leader` no longer leads.
    pub(crate) async fn leader_changed(&self, leader: u64) {
        let mut metrics = self.raft.server_metrics();
        while self.other_leader().is_some_and(|(now, _)| now == leader) {
            if metrics.changed().await.is_err() {
                return;
            }
        }
    }

    /// The other members and their addresses.
    pub(crate) fn others(&self) -> Vec<(u64, String)> {
        self.with_metrics(|metrics| {
            let nodes = metrics.membership_config.nodes();
            let others = nodes.filter(|(member, _)| **member != self.member());
            others.map(|(member, node)| (*member, node.addr.clone())).collect()
        })
    }

    /// The address of `member` in the membership.
    pub(super) fn address_of(&self, member: u64) -> Option<String> {
        self.with_metrics(|metrics| Some(metrics.membership_config.get_node(&member)?.addr.clone()))
    }

    /// True if `member` was removed, which is for good, in the part of the log that is applied
    /// here.
    pub(crate) fn is_removed(&self, member: MemberId) -> bool {
        self.replica
            .with_state(|state| state.queue.member(member).is_some_and(|status| status.is_removed))
    }

    /// True if this member has a `[cluster]` table, so that it can be one of several.
    pub(crate) fn meets_others(&self) -> bool {
        self.address.is_some()
    }

    /// True if this member is the leader, as far as it knows.
    pub(crate) fn leads(&self) -> bool {
        leading(&self.raft).is_some()
    }

    /// True if this member leads and a majority has confirmed that within the election timeout.
    pub(crate) fn leads_a_majority(&self) -> bool {
        let Ok(leader) = self.raft.as_leader() else { return false };
        if !self.leads() {
            return false;
        }
        let alone = self.with_metrics(|metrics| metrics.membership_config.voter_ids().count()) == 1;
        let acked = leader.last_quorum_acked();
        alone || acked.is_some_and(|acked| acked.elapsed() < self.timing.election_max)
    }

    /// Has the process end because of `reason`; the first one counts.
    pub(crate) fn fail(&self, reason: &str) {
        self.failure.lock().get_or_insert_with(|| reason.to_owned());
        self.failed.notify_one();
    }

    /// Completes when the process has to end, and says why.
    pub(crate) async fn failed(&self) -> String {
        loop {
            if let Some(reason) = self.failure.lock().clone() {
                return reason;
            }
            self.failed.notified().await;
        }
    }
}
