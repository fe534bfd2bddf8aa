//! [`Administration`]: the interface through which the server executes operators' requests.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures_util::future::BoxFuture;
use tokio::time::timeout;

use super::findings::MemberHealth;
use super::report::MemberFigures;
use crate::cluster::Cluster;
use crate::cluster::delegate::Delegate;
use crate::cluster::refusal::{Refusal, until};
use crate::cluster::rpc::messages::kind;
use crate::cluster::rpc::queries::ask_frame;
use crate::tube_times::TubeTimes;
use crate::types::leading;
use beanpole_coordination::early::Scope;
use beanpole_coordination::roster::Roster;
use beanpole_protocol::TubeName;
use beanpole_protocol::admin::{ClusterStatus, Findings, LimitsStatus, Reply, Request};
use beanpole_protocol::trunk::{ClusterView, MemberView};
use beanpole_queue::{
    Level, LogicalTime, MissedRun, OperatorAction, OperatorOutcome, Part, Peer, Precondition, Queue,
};
use beanpole_system::chain::Chain;
use beanpole_system::task;

/// The pause between two reads of the log, in which the member does its other work.
const READ_PAUSE: Duration = Duration::from_millis(1);

/// How long a read barrier that must succeed may take. It outlasts an election.
const BARRIER_LIMIT: Duration = Duration::from_secs(5);

/// A handle to a running member, for operators' requests.
#[derive(Clone)]
pub struct Administration {
    pub(crate) cluster: Arc<Cluster>,
}

impl Administration {
    /// Answers a request about the cluster: its members, limits, memory and checkpoints.
    pub fn administer(&self, request: Request) -> BoxFuture<'_, Reply> {
        Box::pin(self.cluster.administer(request))
    }

    /// This member's metrics, from local state only.
    pub fn figures(&self) -> MemberFigures {
        self.cluster.figures()
    }

    /// What each member has found out about itself, as far as this one knows. It contacts nobody.
    pub fn known_findings(&self) -> BTreeMap<u64, Findings> {
        self.cluster.all_known_findings()
    }

    /// The same, after every member has examined itself and tested its links.
    pub fn examine_all(&self) -> BoxFuture<'_, BTreeMap<u64, Findings>> {
        Box::pin(self.cluster.examine_all())
    }

    /// Looks now for lost files in this member's data directory. It waits for the disk.
    pub fn examine_files(&self) -> BoxFuture<'_, ()> {
        Box::pin(self.cluster.store.examine())
    }

    /// What this member knows about its log, its files and its quorum.
    pub fn health(&self) -> MemberHealth {
        self.cluster.health()
    }

    /// The address of a member's port for the others.
    pub fn address_of(&self, member: u64) -> Option<String> {
        self.cluster.address_of(member)
    }

    /// The members, with every set of voters whose majority is needed now.
    pub fn roster_in_force(&self) -> Roster {
        self.cluster.roster_in_force()
    }

    /// Whether `member` is known to run: it is this one, or has a link to it.
    pub fn is_running(&self, member: u64) -> bool {
        member == self.cluster.member() || self.cluster.reachability.is_linked(member)
    }

    /// The voters of the newest membership.
    pub fn voters(&self) -> Vec<u64> {
        self.cluster.with_metrics(|it| it.membership_config.voter_ids().collect())
    }

    /// The limits of the queue and their use, from local state only.
    pub fn limits(&self) -> LimitsStatus {
        self.cluster.limits_status()
    }

    /// The damage that this member knows of; `None` without a data directory.
    pub fn damage(&self) -> Option<&beanpole_datadir::Damage> {
        self.cluster.store.damage().map(Arc::as_ref)
    }

    /// Calls `read` with the times of jobs by tube. Clients are blocked meanwhile, and it must not call
    /// [`Self::read`].
    pub fn tube_times<R>(&self, read: impl FnOnce(&TubeTimes) -> R) -> R {
        read(&self.cluster.replica.job_times.by_tube.lock())
    }

    /// How many scheduled runs of a tube have put no job for this cause, since this member began to serve.
    pub fn missed_runs(&self, tube: &TubeName, cause: MissedRun) -> u64 {
        self.cluster.replica.job_times.missed_runs.count(tube, cause)
    }

    /// The Raft term in which this member leads, if it does.
    pub fn leading_term(&self) -> Option<u64> {
        leading(&self.cluster.raft).map(|leader| leader.term)
    }

    /// Completes several times a second, and at once when [`Self::leading_term`] has changed.
    pub async fn next_round(&self) {
        self.cluster.store.state.rounds.next().await;
    }

    /// What trunks are told about the members, from local state only.
    pub fn view(&self) -> ClusterView {
        let cluster = &self.cluster;
        let member = |id, socket: Option<SocketAddr>| {
            let status = cluster.replica.status_of(id);
            let is_up = status.is_some_and(|status| status.is_heard && !status.is_over);
            MemberView { id, is_up, ip: socket.map(|socket| socket.ip()) }
        };
        let mut members = vec![member(cluster.member(), None)];
        for (id, address) in cluster.others() {
            members.push(member(id, cluster.links.working_socket(&address)));
        }
        ClusterView::new(cluster.identity.cluster, members)
    }

    /// A read barrier: waits until all acknowledged changes, and the early ops of `scope`, are
    /// applied. Without a quorum it gives up, and the applied state may be stale.
    pub async fn observe(&self, scope: Scope) {
        self.cluster.observe(scope).await;
    }

    /// A read barrier that fails unless all acknowledged changes are applied here.
    pub async fn require_current(&self) -> Result<(), Refusal> {
        let cluster = &self.cluster;
        if timeout(BARRIER_LIMIT, cluster.apply_committed()).await.is_ok() {
            return Ok(());
        }
        Err(match (cluster.leads(), cluster.leadership.has_leader()) {
            (true, _) if !cluster.leads_a_majority() => Refusal::NoMajority(cluster.member()),
            (false, false) => Refusal::NoLeader,
            _ => Refusal::Request(format!(
                "member {} is not up to date: try again, or ask another member",
                cluster.member()
            )),
        })
    }

    /// Answers a request after [`Self::require_current`] has failed with `refusal`. Only giving up the lost one of two
    /// members can succeed.
    pub async fn administer_alone(&self, request: &Request, refusal: Refusal) -> Reply {
        if !matches!(refusal, Refusal::NoLeader | Refusal::NoMajority(_)) {
            return refusal.into();
        }
        Box::pin(self.cluster.execute_alone(request, refusal)).await.unwrap_or_else(Reply::from)
    }

    /// Calls `read` with the applied state and the current logical time. Clients are blocked
    /// meanwhile.
    pub fn read<R>(&self, read: impl FnOnce(&Queue, LogicalTime) -> R) -> R {
        self.cluster
            .replica
            .with_state(|state| read(&state.queue, self.now().max(state.queue.now())))
    }

    /// Like [`Self::read`], for a caller that may read cold jobs. It waits until the queue's read budget allows that,
    /// and `read` must return when [that is spent](Queue::is_read_budget_spent).
    pub async fn read_jobs<R>(&self, read: impl FnOnce(&Queue, LogicalTime) -> R) -> R {
        self.cluster.store.state.read_turn().await;
        self.read(read)
    }

    /// Reads the entries that were in the log at the start, so that the server learns of their tokens even if no
    /// quorum lets it apply them: see [`credentials_logged`](crate::SessionHost::credentials_logged).
    pub async fn read_logged_credentials(self) {
        loop {
            match self.cluster.log.read_credentials().await {
                Ok(true) => tokio::time::sleep(READ_PAUSE).await,
                Ok(false) => return,
                Err(error) => {
                    return tracing::warn!(%error, "cannot read the log: tokens are refused until it is applied");
                }
            }
        }
    }

    /// The current logical time.
    pub fn now(&self) -> LogicalTime {
        self.cluster.clock.now()
    }

    /// The wall clock, as the time since the Unix epoch.
    pub fn wall(&self) -> Duration {
        self.cluster.clock.wall()
    }

    /// The active level, according to the applied state.
    pub fn level(&self) -> Level {
        self.cluster.level()
    }

    /// Whether an older release can still open this member's data directory.
    pub fn can_be_downgraded(&self) -> bool {
        self.cluster.store.downgrade_window().is_some()
    }

    /// See [`Identity::has_old_rules`](beanpole_wal::identity::Identity::has_old_rules).
    pub fn has_old_rules(&self) -> bool {
        self.cluster.store.has_old_rules()
    }

    /// Changes that mark, and logs a failure to store it.
    pub async fn set_old_rules(&self, has_old_rules: bool) {
        let store = Arc::clone(&self.cluster.store);
        let stored = task::blocking(move || store.set_old_rules(has_old_rules)).await;
        if let Err(error) = stored.expect("marking a directory does not panic") {
            tracing::warn!(target: "beanpole", "cannot store the state of the tube rules: {}", Chain(&error));
        }
    }

    /// This member's id.
    pub fn id(&self) -> u64 {
        self.cluster.member()
    }

    /// The ids of the other members, learners included.
    pub fn other_members(&self) -> Vec<u64> {
        self.cluster.others().into_iter().map(|(member, _)| member).collect()
    }

    /// On the leader, keeps members from being added or removed until the result is dropped.
    pub async fn hold_membership(&self) -> Result<tokio::sync::MutexGuard<'_, ()>, Refusal> {
        self.cluster.lock_changes().await
    }

    /// On the leader, commits a member id for a process that is going to start with it, and is then added.
    pub async fn enrol(&self) -> Result<u64, Refusal> {
        let _no_other_change = self.cluster.lock_changes().await?;
        Ok(self.cluster.enrol().await?.0)
    }

    /// This member's own view of the cluster.
    pub fn local_status(&self) -> ClusterStatus {
        self.cluster.own_status()
    }

    /// The term and the index of the last entry in this member's log.
    pub fn log_end(&self) -> (u64, u64) {
        self.cluster.log.end()
    }

    /// Whether the removal of `member` is applied here.
    pub fn is_removed(&self, member: u64) -> bool {
        self.cluster.is_removed(member)
    }

    /// Ends this member as if it had been removed.
    pub fn expel(&self, reason: &str) {
        self.cluster.fail(reason);
    }

    /// Sends a request to a member over a new link to its registered address. `None` if there is
    /// no reply within `limit`.
    pub async fn ask_member(
        &self,
        member: u64,
        request: &Request,
        limit: Duration,
    ) -> Option<Reply> {
        let (address, body) =
            (self.cluster.address_of(member)?, beanpole_json::encode_request(request).ok()?);
        let answer =
            ask_frame(&self.cluster, (member, &address), kind::ADMIN, &body, limit).await?;
        beanpole_json::decode_reply(&answer.body).ok()
    }

    /// Records this member's address in the membership, which has none yet if it began as a single server.
    pub fn prepare_to_invite(&self) -> BoxFuture<'_, ()> {
        Box::pin(self.cluster.correct_address())
    }

    /// Registers the [`Delegate`] that changes tubes and jobs while this member leads. Only the
    /// first call has an effect.
    pub fn delegate_to(&self, delegate: Weak<dyn Delegate>) {
        self.cluster.delegate.get_or_init(|| delegate);
    }

    /// Sends a change to the leader's [`Delegate`], and retries across a failover. Unless
    /// `is_repeatable` is true, the request is not resent once a leader may have received it.
    pub fn ask_leader<'a>(
        &'a self,
        request: &'a Request,
        is_repeatable: bool,
    ) -> BoxFuture<'a, Result<Reply, Refusal>> {
        Box::pin(self.cluster.ask_leader_patiently(request, is_repeatable))
    }

    /// Confirms leadership with a quorum, and waits until every acknowledged change is applied. A
    /// change that finds nothing to do writes no entry, so without this check a deposed leader
    /// would report success from its stale state.
    pub async fn require_applied(&self) -> Result<(), Refusal> {
        self.cluster.require_applied(self.cluster.leader_limit()).await
    }

    /// Replicates a change, and returns its outcome once it is applied here. If there is a precondition, the log
    /// names the operator.
    pub async fn operate(
        &self,
        operator: Option<&str>,
        action: OperatorAction,
        precondition: Option<&Precondition>,
    ) -> Result<OperatorOutcome, Refusal> {
        let is_once = matches!(action, OperatorAction::Copy { .. } | OperatorAction::Put { .. });
        let (number, mut outcome) = self.cluster.replica.operated.expect();
        let mut part = Part::Operator { number, action: action.clone() };
        if let Some(precondition) = precondition.cloned().map(Box::new) {
            part = match operator.is_some() {
                true => Part::OperatorBy {
                    number,
                    action,
                    precondition,
                    operator: Arc::new(Peer::new(operator, None)),
                },
                false => Part::OperatorIf { number, action, precondition },
            };
        }
        self.cluster.require_level(&part)?;
        let changed = async {
            // A new leader's inbox stays closed until it has taken over.
            while until(self.cluster.leader_limit(), || self.cluster.inbox.push_own(part.clone()))
                .await
            {
                self.cluster.outbox.wake();
                // The part is lost if openraft rejects its entry, for example without a quorum.
                let limit = if is_once {
                    self.cluster.change_limit()
                } else {
                    self.cluster.proposal_limit()
                };
                match timeout(limit, &mut outcome).await {
                    Ok(Ok(outcome)) => return Ok(outcome),
                    Err(_) if !is_once => {}
                    Ok(Err(_)) | Err(_) => return Err(Refusal::Uncertain),
                }
            }
            Err(Refusal::Moved)
        };
        let refusal = if is_once { Refusal::Uncertain } else { Refusal::TimedOut("the change") };
        timeout(self.cluster.change_limit() + self.cluster.leader_limit(), changed)
            .await
            .unwrap_or(Err(refusal))
    }

    /// On the leader, proposes `part` repeatedly until `is_done` returns true. `what` names the
    /// operation in the timeout error.
    pub async fn propose_until(
        &self,
        part: Part,
        what: &'static str,
        is_done: impl Fn() -> bool,
    ) -> Result<(), Refusal> {
        self.cluster.require_level(&part)?;
        self.cluster.propose_until(part, what, is_done).await
    }
}
