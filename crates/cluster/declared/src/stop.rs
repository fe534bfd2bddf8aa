//! Delays the stop of a member until the others can do without it.
//!
//! `cluster check` alone would let two members stop at the same moment. So a member first announces its claim, and then
//! looks for other claims: of two that overlap, at least one sees the other, and withdraws.

use std::time::Duration;

use tokio::time::{sleep, timeout};

use crate::declaration::CORE_PEERS;
use crate::peers::{Peers, ROUND, SHORT_ROUND, Source};
use crate::plan::is_up;
use crate::report::{Stop, Survey, members};
use beanpole_protocol::admin::{Administrator, ClusterStatus, MemberStatus, Reply, Request, Role};

/// After this many rounds without a leader, there is no quorum to protect.
const LEADERLESS_ROUNDS_MAX: u32 = 8;

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    /// This member does not vote, or the whole cluster is being stopped.
    Go,
    /// Another member stops first.
    After(String),
    /// This running voter does not say whether it is stopping.
    Unknown(String),
    Claim,
}

impl Peers {
    /// Completes when this member can stop without costing the quorum or an agent's last member, when there is no quorum,
    /// or when all reachable voters are stopping.
    /// A member after the third in the list first waits up to `leave_wait` for a new list to remove it.
    pub async fn until_dispensable(&self, server: &dyn Administrator, leave_wait: Duration) {
        *self.stop.lock() = Stop::Wanted;
        let place = self.declaration().peers.iter().position(|it| *it == self.address);
        if place.is_none_or(|place| place >= CORE_PEERS) && !leave_wait.is_zero() {
            tracing::info!(target: "beanpole", "stopping: waiting for a new peer list to remove this member");
            drop(timeout(leave_wait, self.take_turn(server, false)).await);
        }
        self.take_turn(server, true).await;
    }

    async fn take_turn(&self, server: &dyn Administrator, may_claim: bool) {
        let mut leaderless = 0;
        loop {
            let Reply::Status(status) = server.execute(Request::Status).await else { return };
            leaderless = if status.leader.is_some() { 0 } else { leaderless + 1 };
            if status.members.is_empty() || leaderless > LEADERLESS_ROUNDS_MAX {
                return;
            }
            let addresses = || status.members.iter().map(|it| it.address.clone());
            let obstacle = match decide(&self.address, &status, &self.survey(addresses()).await) {
                _ if leaderless > 0 => "no leader is elected".to_owned(),
                Verdict::Go => return,
                _ if !may_claim => {
                    sleep(ROUND).await;
                    continue;
                }
                Verdict::After(other) => format!("{other} is stopping"),
                Verdict::Unknown(other) => {
                    format!("{other} may be stopping too: is it declared, with the same secret?")
                }
                Verdict::Claim => match self.claim(server, addresses()).await {
                    Ok(()) => return,
                    Err(why) => why,
                },
            };
            *self.stop.lock() = Stop::Wanted;
            self.note(Source::Stop, Some(format!("not stopping yet: {obstacle}")));
            sleep(2 * SHORT_ROUND).await;
        }
    }

    async fn claim(
        &self,
        server: &dyn Administrator,
        addresses: impl Iterator<Item = String>,
    ) -> Result<(), String> {
        *self.stop.lock() = Stop::Claimed;
        let survey = self.survey(addresses).await;
        if let Some((other, _)) = members(&survey).find(|(_, it)| it.stop == Stop::Claimed) {
            return Err(format!("{other} is stopping"));
        }
        if let Reply::Check { can_stop: false, reason } | Reply::Refused { reason, .. } =
            server.execute(Request::Check).await
        {
            return Err(reason);
        }
        match server.execute(Request::DependentAgents).await {
            Reply::Agents(agents) if agents.count > 0 => {
                Err(format!("{agents} would be left without a member"))
            }
            _ => Ok(()),
        }
    }
}

/// `status` is the leader's.
pub(crate) fn decide(own: &str, status: &ClusterStatus, survey: &Survey) -> Verdict {
    let voters = || status.members.iter().filter(|it| it.role != Role::Learner);
    let answering = || members(survey).filter(|(_, it)| it.cluster == status.cluster);
    let stopping = || answering().filter(|(_, it)| it.stop > Stop::No);
    // After a short pause of the leader, it has heard none of the voters that are running.
    let is_running = |voter: &MemberStatus| {
        is_up(voter) || answering().any(|(address, _)| *address == voter.address)
    };
    let mut others = voters().filter(|it| it.id != status.this_member && is_running(it));
    if voters().all(|it| it.id != status.this_member)
        || others.all(|voter| stopping().any(|(address, _)| *address == voter.address))
    {
        return Verdict::Go;
    }
    // With another secret, it could claim unseen.
    let is_unasked = |address: &String| survey.get(address).is_some_and(Result::is_err);
    if let Some(voter) = voters().find(|it| is_up(it) && is_unasked(&it.address)) {
        return Verdict::Unknown(voter.address.clone());
    }
    match stopping().find(|(address, it)| it.stop == Stop::Claimed || address.as_str() < own) {
        Some((address, _)) => Verdict::After(address.clone()),
        None => Verdict::Claim,
    }
}
