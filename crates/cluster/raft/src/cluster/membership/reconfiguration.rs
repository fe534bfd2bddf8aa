//! Membership changes on the leader: adds, removes and replaces members, and transfers leadership.
//!
//! [`Roster`] computes the steps. A change can safely stop after any of them: a learner is promoted
//! only once it has caught up, and a member that is being replaced stays a voter until its
//! replacement is one. Any later leader completes an interrupted step and promotes a learner, but
//! does not know which member that learner was to replace.

use std::collections::BTreeMap;
use std::time::Duration;

use openraft::errors::{ChangeMembershipError, ClientWriteError, LearnerNotFound, RaftError};
use openraft::{BasicNode, ChangeMembers, Membership, Precondition};
use tokio::sync::MutexGuard;

use super::catch_up::becomes;
use crate::cluster::Cluster;
use crate::cluster::refusal::{POLL, Refusal, until};
use crate::types::{Payload, TypeConfig};
use beanpole_coordination::lease::ticks;
use beanpole_coordination::roster::{Change, Members, Roster, Step};
use beanpole_planted::{self as planted, Bug};
use beanpole_queue::Part;
use beanpole_system::simulated::reached;

type WriteError = RaftError<TypeConfig, ClientWriteError<TypeConfig>>;

impl Cluster {
    pub(in crate::cluster) async fn add(&self, address: &str) -> Result<String, Refusal> {
        let newcomer = self.admit(address).await?;
        self.give_vote(address, newcomer, self.members_at(address)).await?;
        Ok(format!("{address} is member {newcomer}, and is a voter"))
    }

    pub(in crate::cluster) async fn remove(&self, member: u64) -> Result<String, Refusal> {
        let _lock = self.lock_changes().await?;
        match self.is_member(member) {
            true => self.carry_out(&Change { newcomer: None, gone: [member].into() }).await?,
            // Requests are idempotent: this one may have succeeded before.
            false if self.is_known(member) => self.wait_until_removed(&[member].into()).await?,
            false => return Err(Refusal::Unknown(member)),
        }
        Ok(format!("member {member} was permanently removed"))
    }

    pub(in crate::cluster) async fn replace(
        &self,
        member: u64,
        address: &str,
    ) -> Result<String, Refusal> {
        let done = |newcomer| format!("{address} is member {newcomer}, replacing member {member}");
        if !self.is_member(member) {
            // Requests are idempotent: this one may have succeeded before.
            let is_done = |newcomer: &u64| self.is_known(member) && self.votes(*newcomer);
            let newcomer = self.members_at(address).last().copied().filter(is_done);
            return newcomer.map(done).ok_or(Refusal::Unknown(member));
        }
        if self.roster().all_voters() == [member].into() {
            return Err(Refusal::ReplacesLastVoter { member, address: address.to_owned() });
        }
        let newcomer = self.admit(address).await?;
        if newcomer == member {
            return Err(Refusal::AlreadyThere(address.to_owned(), newcomer));
        }
        if self.votes(newcomer) && self.votes(member) {
            return Err(Refusal::BothThere { address: address.to_owned(), newcomer, member });
        }
        let gone = &self.members_at(address) | &[member].into();
        self.give_vote(address, newcomer, gone).await?;
        Ok(done(newcomer))
    }

    /// Promotes `newcomer` to voter once it has caught up, and removes the members in `gone`.
    async fn give_vote(
        &self,
        address: &str,
        newcomer: u64,
        mut gone: Members,
    ) -> Result<(), Refusal> {
        gone.remove(&newcomer);
        let change = Change { newcomer: Some(newcomer), gone };
        if self.roster().next_step(&change).is_none() {
            return Ok(());
        }
        self.catch_up(newcomer, address).await?;
        let _lock = self.lock_changes().await?;
        match self.is_fit_to_vote(newcomer) {
            true => self.carry_out(&change).await,
            // The learner may have died while this change waited for the lock.
            false => Err(self.lag_of(newcomer, address)),
        }
    }

    /// Takes the lock that serializes membership changes. The wait is short, because no step of a
    /// change takes more than seconds.
    pub(in crate::cluster) async fn lock_changes(&self) -> Result<MutexGuard<'_, ()>, Refusal> {
        let locked = tokio::time::timeout(self.change_limit(), self.changing.lock()).await;
        locked.map_err(|_| Refusal::Busy)
    }

    async fn carry_out(&self, change: &Change) -> Result<(), Refusal> {
        while let Some(step) = self.roster().next_step(change) {
            self.take_step(step).await?;
        }
        Ok(())
    }

    /// Executes the next step of an interrupted change, if there is one.
    pub(in crate::cluster) async fn finish_left_over(&self) {
        let Ok(_lock) = self.changing.try_lock() else { return };
        let Some(step) = self.roster().left_over(|member| self.is_fit_to_vote(member)) else {
            return;
        };
        match self.take_step(step.clone()).await {
            Ok(()) => {
                reached("interrupted membership change completed");
                tracing::info!(target: "beanpole", "completed an interrupted membership change")
            }
            Err(why) => tracing::debug!(?step, "a change of members is not finished yet: {why}"),
        }
    }

    /// Executes one step. Departing members first close their client connections, because the
    /// change releases the jobs that those clients have reserved. The ticker proposes the record of
    /// the removal.
    async fn take_step(&self, step: Step) -> Result<(), Refusal> {
        self.require_majority_after(&step).await?;
        let what = step.to_string();
        let (change, gone) = match step {
            Step::Vote(voters) => {
                let gone = &self.roster().all_voters() - &voters;
                (ChangeMembers::ReplaceAllVoters(voters), gone)
            }
            Step::Leave(member) => {
                (ChangeMembers::RemoveNodes([member].into()), Members::from([member]))
            }
        };
        if gone.contains(&self.member()) {
            // The leader itself is being removed: transfer leadership, and let the successor
            // continue.
            until(self.leader_limit(), || self.furthest_follower().is_some()).await;
            self.hand_over(None).await?;
            return Err(Refusal::Moved);
        }
        tracing::info!(target: "beanpole", "changing the membership: {what}");
        gone.iter().for_each(|member| self.failure_detector.set_leaving(*member, true));
        let changed = match self.wait_until_idle(&gone).await {
            true => self.write(change).await,
            false => Err(Refusal::TimedOut("closing the member's client connections")),
        };
        gone.iter().for_each(|member| self.failure_detector.set_leaving(*member, false));
        changed?;
        self.wait_until_removed(&gone).await
    }

    /// Waits until the members in `gone` have closed their client connections. Returns false on
    /// timeout.
    async fn wait_until_idle(&self, gone: &Members) -> bool {
        let lease_ticks = ticks(self.timing.lease);
        let is_idle = |member: &u64| {
            self.failure_detector.has_no_clients(*member, self.lease.tick(), lease_ticks)
        };
        until(self.timing.lease * 2, || gone.iter().all(is_idle)).await
    }

    /// Proposes a membership change, once the previous one is committed. A voter that the change
    /// omits is removed, not demoted to learner.
    pub(super) async fn write(&self, change: ChangeMembers<u64, BasicNode>) -> Result<(), Refusal> {
        let written = async {
            // A single server may defer fsyncs. Complete them before there is another member to
            // replicate to.
            self.log.sync_all().await.map_err(Refusal::of_log)?;
            // A change that cannot be committed would block every other one, so none is begun without a quorum.
            while self.leads_a_majority() {
                match self.try_write(&change).await {
                    Ok(()) => return Ok(()),
                    Err(error) if is_too_early(&error) => tokio::time::sleep(POLL).await,
                    Err(RaftError::APIError(
                        ClientWriteError::ForwardToLeader(_)
                        | ClientWriteError::LogEntryDiscarded(_),
                    )) => {
                        return Err(Refusal::Moved);
                    }
                    Err(error) => return Err(Refusal::of_log(error)),
                }
            }
            Err(Refusal::Moved)
        };
        let written = tokio::time::timeout(self.change_limit(), written).await;
        written.unwrap_or(Err(Refusal::TimedOut("the membership change")))
    }

    async fn try_write(&self, change: &ChangeMembers<u64, BasicNode>) -> Result<(), WriteError> {
        if let ChangeMembers::ReplaceAllVoters(voters) = change {
            self.enter_joint(voters).await?;
        }
        self.raft.change_membership(change.clone(), false).await.map(drop)
    }

    /// Commits the joint configuration of the current voters and `voters`, unless the membership
    /// already has that set.
    ///
    /// openraft would skip this entry when a single voter joins or leaves. But a member that is
    /// forced to continue alone decides from its own log whether it has every committed entry, and
    /// that requires the old voters to acknowledge a change before the new voters commit alone.
    async fn enter_joint(&self, voters: &Members) -> Result<(), WriteError> {
        let current = self.with_metrics(|metrics| metrics.membership_config.clone());
        let sets = current.membership().get_joint_config();
        if sets.contains(voters) {
            return Ok(());
        }
        let sets = sets.last().into_iter().chain([voters]).cloned().collect();
        let nodes: BTreeMap<u64, BasicNode> =
            current.nodes().map(|(member, node)| (*member, node.clone())).collect();
        let joint = Membership::new(sets, nodes).map_err(|error| {
            let missing = LearnerNotFound { node_id: error.node_id };
            let refusal = ChangeMembershipError::LearnerNotFound(missing);
            RaftError::APIError(ClientWriteError::ChangeMembershipError(refusal))
        })?;
        let is_current =
            Precondition::LastMembershipLogId { last_membership_log_id: *current.log_id() };
        self.raft.append_membership(joint, Payload::Blank, [is_current]).await.map(drop)
    }

    /// Waits until the effective membership is committed. A repeated request finds nothing left to
    /// do as soon as the change's last entry is appended, but a new leader could still truncate
    /// that entry.
    pub(in crate::cluster) async fn wait_until_committed(&self) -> Result<(), Refusal> {
        let newest = self.with_metrics(|metrics| *metrics.membership_config.log_id());
        let is_committed =
            || self.with_metrics(|metrics| *metrics.committed_membership_config.log_id() >= newest);
        match until(self.change_limit(), || !self.leads() || is_committed()).await {
            _ if !self.leads() => Err(Refusal::Moved),
            true => Ok(()),
            false => Err(Refusal::TimedOut("the membership change")),
        }
    }

    /// Waits until the applied state records the removal of the members in `gone`.
    pub(super) async fn wait_until_removed(&self, gone: &Members) -> Result<(), Refusal> {
        let is_out = |member: &u64| {
            let status = self.replica.status_of(*member);
            let is_over = status.is_none_or(|it| it.is_removed || it.incarnation.0 == 0);
            is_over && !self.is_member(*member)
        };
        match until(self.change_limit(), || gone.iter().all(is_out)).await {
            true => Ok(()),
            false => Err(Refusal::TimedOut("closing the member's sessions")),
        }
    }

    /// Transfers leadership to the voter with the highest match index. Returns false if that fails.
    pub(crate) async fn hand_over_any(&self) -> bool {
        match self.hand_over(None).await {
            // The target had just failed. By now, that is known.
            Err(Refusal::NotInStep(_)) => self.hand_over(None).await.is_ok(),
            first => first.is_ok(),
        }
    }

    pub(in crate::cluster) async fn hand_over(&self, to: Option<u64>) -> Result<String, Refusal> {
        let to = match to {
            Some(to) if !self.votes(to) => return Err(Refusal::Unknown(to)),
            Some(to) if to == self.member() => {
                return Ok(format!("member {to} is already the leader"));
            }
            Some(to) => {
                // A new leader may not have had contact with the target yet.
                match becomes(|| self.is_in_step(to), self.leader_limit(), || !self.leads()).await {
                    _ if !self.leads() => return Err(Refusal::Moved),
                    false => return Err(Refusal::NotInStep(to)),
                    true => to,
                }
            }
            None => {
                let (furthest, _) = self.furthest_follower().ok_or(Refusal::NoSuccessor)?;
                furthest
            }
        };
        self.raft.trigger().transfer_leader(to).await.map_err(Refusal::of_log)?;
        // If the target does not take over, the others hold an ordinary election.
        if !until(self.change_limit(), || self.other_leader().is_some()).await {
            return Err(Refusal::TimedOut("the leadership transfer"));
        }
        let leader = self.other_leader().map_or(to, |(leader, _)| leader);
        Ok(format!("member {leader} is the leader"))
    }

    /// Confirms leadership with a quorum, and waits until every acknowledged change is applied. Each has `limit`.
    pub(in crate::cluster) async fn require_applied(&self, limit: Duration) -> Result<(), Refusal> {
        if !until(limit, || self.inbox.is_open()).await {
            return Err(Refusal::Moved);
        }
        if !planted::is(Bug::DeposedSelects) {
            let applied = tokio::time::timeout(limit, self.apply_committed()).await;
            applied.map_err(|_| Refusal::Moved)?;
        }
        Ok(())
    }

    /// Proposes `part` repeatedly until `is_done` returns true. `what` names the operation in the
    /// timeout error.
    pub(in crate::cluster) async fn propose_until(
        &self,
        part: Part,
        what: &'static str,
        is_done: impl Fn() -> bool,
    ) -> Result<(), Refusal> {
        let proposed = async {
            // A new leader's inbox stays closed until it has taken over.
            while until(self.leader_limit(), || self.inbox.push_own(part.clone())).await {
                self.outbox.wake();
                // The part is lost if openraft rejects its entry, for example without a quorum.
                if until(self.proposal_limit(), &is_done).await {
                    return true;
                }
            }
            false
        };
        match tokio::time::timeout(self.change_limit(), proposed).await {
            Ok(true) => Ok(()),
            Ok(false) | Err(_) => Err(Refusal::TimedOut(what)),
        }
    }

    async fn require_majority_after(&self, step: &Step) -> Result<(), Refusal> {
        let Step::Vote(voters) = step else { return Ok(()) };
        if voters.is_empty() {
            return Err(Refusal::LastVoter(self.member()));
        }
        let is_in_step = |member| self.is_in_step(member);
        // A new leader may not have had contact with the others yet.
        match until(self.leader_limit(), || step.is_safe(is_in_step)).await {
            true => Ok(()),
            false => {
                let up = voters.iter().filter(|voter| is_in_step(**voter)).count();
                Err(Refusal::Majority { up, voters: voters.len() })
            }
        }
    }

    /// The effective membership: that of the newest entry in the local log, committed or not.
    pub(in crate::cluster) fn roster(&self) -> Roster {
        self.with_metrics(|metrics| {
            let membership = metrics.membership_config.membership();
            Roster {
                voters: membership.get_joint_config().clone(),
                members: membership.nodes().map(|(member, _)| *member).collect(),
            }
        })
    }

    /// Like [`Self::roster`], but also includes the previous voter sets until that entry is
    /// committed.
    pub(in crate::cluster) fn roster_in_force(&self) -> Roster {
        let Roster { mut voters, members } = self.roster();
        self.with_metrics(|metrics| {
            for set in metrics.committed_membership_config.membership().get_joint_config() {
                if !voters.contains(set) {
                    voters.insert(0, set.clone());
                }
            }
        });
        Roster { voters, members }
    }

    pub(super) fn votes(&self, member: u64) -> bool {
        self.roster().all_voters().contains(&member)
    }

    /// True if `member` is a current or former member.
    pub(super) fn is_known(&self, member: u64) -> bool {
        self.replica.status_of(member).is_some()
    }

    pub(in crate::cluster) fn is_member(&self, member: u64) -> bool {
        self.with_metrics(|metrics| metrics.membership_config.nodes().any(|(id, _)| *id == member))
    }
}

/// True if the change was rejected because the previous one is not committed yet, or is not in the
/// metrics yet.
fn is_too_early(error: &WriteError) -> bool {
    use ChangeMembershipError::{InProgress, UncommittedLeaderLog};
    matches!(
        error,
        RaftError::APIError(
            ClientWriteError::ChangeMembershipError(InProgress(_) | UncommittedLeaderLog(_))
                | ClientWriteError::PreconditionFailed(_)
        )
    )
}
