//! [`Cluster`]: the state that a member's tasks share, and lookups of the leader and the
//! membership.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use openraft::async_runtime::WatchReceiver as _;
use openraft::{Instant as _, Raft};
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::super::log_store::LogStore;
use super::super::replica::Replica;
use super::super::roles::Roles;
use super::super::session_host::SessionHost;
use super::super::state_machine::StateMachine;
use super::super::types::{LogId, Metrics, TypeConfig, leading};
use super::delegate::Delegate;
use super::known_findings::KnownFindings;
use super::repair_state::RepairState;
use beanpole_coordination::applied_indexes::AppliedIndexes;
use beanpole_coordination::clock::LogicalClock;
use beanpole_coordination::complaints::Complaints;
use beanpole_coordination::crowding::Crowding;
use beanpole_coordination::elections::Elections;
use beanpole_coordination::failure_detector::{FailureDetector, Liveness};
use beanpole_coordination::inbox::Inbox;
use beanpole_coordination::incarnation::OwnIncarnation;
use beanpole_coordination::intake::Intake;
use beanpole_coordination::leadership::Leadership;
use beanpole_coordination::lease::{Lease, TICK};
use beanpole_coordination::outbox::Outbox;
use beanpole_coordination::progress::Standing;
use beanpole_coordination::quorum_space::SpaceReports;
use beanpole_coordination::reachability::Reachability;
use beanpole_coordination::rollbacks::Rollbacks;
use beanpole_coordination::timer_room::TimerRoom;
use beanpole_coordination::timing::{Pace, Timing};
use beanpole_coordination::versions::MemberInfo;
use beanpole_datadir::Store;
use beanpole_datadir::snapshot::Receiver;
use beanpole_link::{LinkPool, LocalIdentity};
use beanpole_protocol::TubeName;
use beanpole_protocol::admin::Setup;
use beanpole_system::throttle::Throttle;

/// The reason that a removed member gives when it exits.
pub(crate) const REMOVED: &str = "this member was removed from its cluster. To reuse the host, empty its data \
                                  directory, and add it like a new one";

/// The reason that a member with a diverged state gives when it exits.
pub(crate) const DIVERGED: &str = "this member's state differs from that of two others, which agree: keep its data \
                                   directory, report this, and replace the member";

/// What a follower keeps between its pings to one leader.
#[derive(Default)]
pub(crate) struct Pinging {
    pub(super) leader: u64,
    /// The applied index at the last ping.
    pub(super) applied: u64,
    /// The tick of the last ping that declined the lease.
    pub(super) declined_at: u64,
    /// The last ping declined the lease.
    pub(super) is_declining: bool,
    /// The tick of the ping that the answer to the last heartbeat has carried.
    pub(super) carried: Option<u64>,
    /// A ping on the member's own link was still unanswered when the next one was due.
    pub(super) is_link_late: bool,
}

/// One member's view of its cluster, shared by all of its tasks.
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
    pub(crate) crowding: Arc<Crowding>,
    pub(crate) reachability: Arc<Reachability>,
    pub(crate) rollbacks: Arc<Rollbacks>,
    pub(crate) links: LinkPool,
    pub(crate) timing: Timing,
    pub(crate) info: MemberInfo,
    /// The advertised address of the member port; `None` without a `[cluster]` table.
    pub(crate) address: Option<String>,
    /// Receives snapshots, and is locked while it handles a chunk. `None` without a data directory.
    pub(crate) receiver: tokio::sync::Mutex<Option<Receiver>>,
    pub(crate) store: Arc<Store>,
    pub(crate) repair: RepairState,
    pub(crate) shortages: Shortages,
    pub(crate) intake: Mutex<Intake>,
    pub(crate) known: Mutex<KnownFindings>,
    pub(crate) inbox: Arc<Inbox>,
    pub(crate) leadership: Leadership,
    pub(crate) elections: Elections,
    /// Notified when this member should ask for votes.
    pub(crate) want_campaign: Notify,
    pub(crate) complaints: Mutex<Complaints>,
    /// Each snapshot that a voter is taking from this member holds a reference.
    pub(crate) snapshots_under_way: Arc<()>,
    pub(crate) failure_detector: FailureDetector,
    pub(crate) applied_indexes: AppliedIndexes,
    pub(crate) metrics: Mutex<Metrics>,
    /// The local address of the member port.
    pub(crate) bound: OnceLock<SocketAddr>,
    /// For each member, the process id from its last accepted handshake. Used to detect clones.
    pub(crate) processes: Mutex<BTreeMap<u64, Option<u64>>>,
    pub(crate) clone_warnings: Throttle,
    /// The longest downgrade window that the other members have last reported to this leader, seconds.
    pub(crate) others_window: AtomicU64,
    /// Notified when this member detects that its own data directory was rolled back.
    pub(crate) rolled_back: Notify,
    /// Notified when the next beat must not wait for its time.
    pub(crate) want_beat: Notify,
    /// `Some` while this member has a working link for its pings.
    pub(crate) pinging: Mutex<Option<Pinging>>,
    /// Notified when a heartbeat has made the next ping unnecessary.
    pub(crate) ping_carried: Notify,
    /// The verdict of the last beat.
    pub(crate) standing: Mutex<Standing>,
    /// Notified when the lease is suspect, so that this member must catch up before it replies
    /// again.
    pub(crate) want_catch_up: Notify,
    /// The tick of the leader's next periodic heartbeat. One that confirms a read postpones it: a follower has only one in
    /// flight, so a needless periodic one would delay the next read by up to a round trip.
    pub(crate) heartbeat_due: AtomicU64,
    /// Why the process must exit, once [`Self::fail`] has been called.
    pub(crate) failure: Mutex<Option<String>>,
    pub(crate) failed: Notify,
    /// Serializes membership changes.
    pub(crate) changing: tokio::sync::Mutex<()>,
    /// Executes operators' changes to tubes and jobs while this member leads.
    pub(crate) delegate: OnceLock<Weak<dyn Delegate>>,
}

/// What this member knows about a lack of disk space in the cluster.
#[derive(Default)]
pub(crate) struct Shortages {
    pub(crate) space_reports: Mutex<SpaceReports>,
    pub(crate) timer_room: Mutex<TimerRoom>,
    /// On the leader, the tubes whose scheduled runs wait for room, with the boot times since when they do.
    pub(crate) held_runs: Mutex<BTreeMap<TubeName, Duration>>,
}

impl Cluster {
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
        let mut roles = Roles::of(&self.raft);
        while self.other_leader().is_some_and(|(now, _)| now == leader) {
            if roles.changed().await.is_err() {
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

    /// True if the locally applied state records the removal of `member`. Removal is permanent.
    pub(crate) fn is_removed(&self, member: u64) -> bool {
        self.replica.status_of(member).is_some_and(|status| status.is_removed)
    }

    /// The number of voters in the effective membership.
    pub(super) fn voter_count(&self) -> usize {
        self.with_metrics(|metrics| metrics.membership_config.voter_ids().count())
    }

    /// On the leader, whether `member` is alive at `tick`.
    pub(super) fn liveness(&self, member: u64, tick: u64) -> Liveness {
        self.failure_detector.liveness(member, &self.reachability, tick)
    }

    /// True if this member has a `[cluster]` table, without which it cannot have peers.
    pub(crate) fn meets_others(&self) -> bool {
        self.address.is_some()
    }

    /// True if this member is the leader, as far as it knows.
    pub(crate) fn leads(&self) -> bool {
        leading(&self.raft).is_some()
    }

    /// The last entry that the cluster is known to have committed. This member may lack it.
    pub(super) fn committed_index(&self) -> u64 {
        self.last_committed().map_or(0, |it| it.index)
    }

    /// openraft forgets the cluster's commit index in each new term, until the leader has committed an entry of its own.
    pub(super) fn last_committed(&self) -> Option<LogId> {
        self.with_metrics(|metrics| metrics.cluster_committed.max(metrics.local_committed))
    }

    pub(crate) fn standing(&self) -> Standing {
        *self.standing.lock()
    }

    pub(crate) fn pace(&self) -> Pace {
        self.standing().pace
    }

    /// True if this member leads, a quorum has acknowledged that recently, and its entries get committed.
    pub(crate) fn leads_a_majority(&self) -> bool {
        self.quorum_silence().is_some()
    }

    /// The tick from which this leader renews a lease that was requested at `tick`; `None` if it renews none.
    ///
    /// Its patience with the quorum follows the round trips, but a lease is a promise. It begins at most `election_max` after the
    /// last acknowledged heartbeat, so that a new leader knows when it ends.
    pub(crate) fn lease_start(&self, tick: u64) -> Option<u64> {
        let excess = self.quorum_silence()?.saturating_sub(self.timing.election_max);
        Some(tick.saturating_sub(excess.as_nanos().div_ceil(TICK.as_nanos()) as u64))
    }

    /// If [`Self::leads_a_majority`], the time since the last heartbeat that a quorum has acknowledged.
    fn quorum_silence(&self) -> Option<Duration> {
        let leader = self.raft.as_leader().ok().filter(|_| self.leads())?;
        if self.voter_count() == 1 {
            return Some(Duration::ZERO);
        }
        let (silence, standing) = (leader.last_quorum_acked()?.elapsed(), self.standing());
        (silence < self.timing.silence_max(standing.pace) && !standing.is_stalled)
            .then_some(silence)
    }

    /// Tells the process to exit. Only the first `reason` is kept.
    pub(crate) fn fail(&self, reason: &str) {
        self.failure.lock().get_or_insert_with(|| reason.to_owned());
        self.failed.notify_one();
    }

    /// Waits until [`Self::fail`] is called, and returns the reason.
    pub(crate) async fn failed(&self) -> String {
        loop {
            if let Some(reason) = self.failure.lock().clone() {
                return reason;
            }
            self.failed.notified().await;
        }
    }

    /// `None` in the first moments after a start.
    pub(super) fn setup(&self) -> Option<Setup> {
        Some(self.delegate.get()?.upgrade()?.setup())
    }

    /// The cause and the remedy, for operators.
    pub(super) fn explain_rollback(&self, member: u64) -> String {
        let how = self.setup().map(|it| it.how_to_replace(member));
        let how =
            how.as_deref().unwrap_or("\"beanpole cluster status\" on another member says how");
        format!("{}: {how}", beanpole_coordination::rollbacks::explanation(member))
    }
}
