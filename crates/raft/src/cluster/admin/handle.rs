//! What the server needs to carry out an operator's requests about tubes and jobs.

use std::sync::{Arc, Weak};
use std::time::Duration;

use futures_util::future::BoxFuture;
use tokio::time::timeout;

use super::report::MemberFigures;
use crate::cluster::Cluster;
use crate::cluster::delegate::Delegate;
use crate::cluster::membership::reconfiguration::{CHANGE_TIMEOUT, PROPOSED_AGAIN_AFTER};
use crate::cluster::refusal::{LEADER_TIMEOUT, Refusal, until};
use crate::reads::confirmed;
use beanpole_member::early::Scope;
use beanpole_planted::{self as planted, Bug};
use beanpole_protocol::admin::{Reply, Request};
use beanpole_queue::{
    Level, LogicalTime, OperatorAction, OperatorOutcome, Part, Precondition, Queue,
};
use beanpole_system::task;

/// A running member, for operators' requests.
#[derive(Clone)]
pub struct Administration {
    pub(crate) cluster: Arc<Cluster>,
}

impl Administration {
    /// Answers a request about the cluster: its members, limits, memory and checkpoints.
    pub fn administer(&self, request: Request) -> BoxFuture<'_, Reply> {
        Box::pin(self.cluster.administer(request))
    }

    /// What this member knows itself.
    pub fn figures(&self) -> MemberFigures {
        self.cluster.figures()
    }

    /// Waits until the applied state has all acknowledged changes, and the early ops of `scope`. Without a quorum, it
    /// stays as it is.
    pub async fn observe(&self, scope: Scope) {
        self.cluster.observe(scope).await;
    }

    /// Reads the applied state, at the present time. Clients wait meanwhile.
    pub fn read<R>(&self, read: impl FnOnce(&Queue, LogicalTime) -> R) -> R {
        self.cluster
            .replica
            .with_state(|state| read(&state.queue, self.now().max(state.queue.now())))
    }

    /// The cluster's time.
    pub fn now(&self) -> LogicalTime {
        self.cluster.clock.now()
    }

    /// The time since 1970.
    pub fn wall(&self) -> Duration {
        self.cluster.clock.wall()
    }

    /// The level in the applied state.
    pub fn level(&self) -> Level {
        self.cluster.level()
    }

    /// Refuses a request of this level while a member that may lead runs an older version.
    pub fn require_members(&self, needed: Level) -> BoxFuture<'_, Result<(), Refusal>> {
        Box::pin(self.cluster.require_members(needed))
    }

    fn correct_address(&self) -> BoxFuture<'_, ()> {
        Box::pin(self.cluster.correct_address())
    }

    /// Ends the time in which a single server can be downgraded, because it becomes a cluster.
    /// It also stores this member's address, which a converted single server does not have yet.
    pub async fn prepare_to_invite(&self) {
        self.correct_address().await;
        let store = Arc::clone(&self.cluster.store);
        if self.cluster.others().is_empty()
            && let Ok(Err(error)) = task::blocking(move || store.raise_level(Level::NEWEST)).await
        {
            tracing::warn!(%error, "cannot mark the data directory for the newest level");
        }
    }

    /// Sets, once, who carries out changes of tubes and jobs while this member leads.
    pub fn delegate_to(&self, delegate: Weak<dyn Delegate>) {
        self.cluster.delegate.get_or_init(|| delegate);
    }

    /// Has the leader's [`Delegate`] carry out a change, and retries across a failover. Unless the request
    /// `is_repeatable`, it is not sent again once a leader may have received it.
    pub fn ask_leader<'a>(
        &'a self,
        request: &'a Request,
        is_repeatable: bool,
    ) -> BoxFuture<'a, Result<Reply, Refusal>> {
        Box::pin(self.cluster.ask_leader_patiently(request, is_repeatable))
    }

    /// Waits until this leader has applied everything that was acknowledged, and a quorum has confirmed that. A change
    /// that finds nothing to do writes no entry, so a deposed leader would report it as done from its stale state.
    pub async fn require_applied(&self) -> Result<(), Refusal> {
        let cluster = &self.cluster;
        if !until(LEADER_TIMEOUT, || cluster.inbox.is_open()).await {
            return Err(Refusal::Moved);
        }
        if !planted::is(Bug::DeposedSelects) {
            let current =
                async { cluster.replica.applied_to(confirmed(&cluster.read_index()).await).await };
            timeout(LEADER_TIMEOUT, current).await.map_err(|_| Refusal::Moved)?;
        }
        Ok(())
    }

    /// Has all members apply a change, and returns its outcome.
    pub async fn operate(
        &self,
        action: OperatorAction,
        precondition: Option<&Precondition>,
    ) -> Result<OperatorOutcome, Refusal> {
        let is_once = matches!(action, OperatorAction::Copy { .. } | OperatorAction::Put { .. });
        let (number, mut outcome) = self.cluster.replica.operated().expect();
        let mut part = Part::Operator { number, action: action.clone() };
        // Level 2 is enough for a precondition too: the proposer checks it then.
        self.cluster.require_level(&part)?;
        if let Some(precondition) = precondition {
            part =
                Part::OperatorIf { number, action, precondition: Box::new(precondition.clone()) };
        }
        let changed = async {
            // A new leader may not have taken over yet.
            while until(LEADER_TIMEOUT, || self.cluster.inbox.push_own(part.clone())).await {
                self.cluster.outbox.wake();
                // It is lost if openraft refuses its entry, as without a majority.
                let limit = if is_once { CHANGE_TIMEOUT } else { PROPOSED_AGAIN_AFTER };
                match timeout(limit, &mut outcome).await {
                    Ok(Ok(outcome)) => return Ok(outcome),
                    Err(_) if !is_once => {}
                    Ok(Err(_)) | Err(_) => return Err(Refusal::Uncertain),
                }
            }
            Err(Refusal::Moved)
        };
        let refusal = if is_once { Refusal::Uncertain } else { Refusal::TimedOut("the change") };
        timeout(CHANGE_TIMEOUT + LEADER_TIMEOUT, changed).await.unwrap_or(Err(refusal))
    }

    /// As the leader, proposes `part` until `is_done`. `what` names it if that takes too long.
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
