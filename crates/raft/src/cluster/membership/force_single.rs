//! How one of two voters continues when the other is lost for good.
//!
//! With two voters, nothing is acknowledged before both have it. So the survivor has everything,
//! and no other member can commit anything without it. The danger is that both continue alone while
//! they cannot reach each other. Therefore only the first of the two may do so, or one that finds
//! an empty process at the other's address.
//!
//! The same holds while two voters become three, as long as the third has only the joint
//! configuration. With the final one it may have committed entries with the lost member, but then
//! it can be elected, and nobody has to continue alone.
//!
//! Raft has no such step. To openraft it looks like an entry from a leader that does not exist, in
//! a term in which no member can have been elected: that would have needed this member's vote.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use openraft::raft::AppendEntriesRequest;
use openraft::storage::RaftLogStorage;
use openraft::{BasicNode, Instant as _};

use super::reconfiguration::CHANGE_TIMEOUT;
use crate::cluster::Cluster;
use crate::cluster::refusal::{POLL, Refusal, until};
use crate::cluster::rpc::messages::kind;
use crate::cluster::rpc::queries::ask_frame;
use crate::encoding;
use crate::types::{Entry, Membership, Payload, TypeConfig, Vote};
use beanpole_link::{self as link, Purpose};
use beanpole_member::lease::ticks;
use beanpole_member::roster::Members;
use beanpole_protocol::admin::{Reply, Request};
use beanpole_storage::wal::EntryId;
use beanpole_system::simulated::reached;

/// No member has this number.
const NOBODY: u64 = 0;

/// How long an empty process at the other's address may take to answer.
const DIAL_TIMEOUT: Duration = Duration::from_secs(1);

impl Cluster {
    /// Carries out a request that was refused for want of a majority, if this member may continue
    /// alone.
    pub(in crate::cluster) async fn execute_alone(
        self: &Arc<Self>,
        request: &Request,
        refusal: Refusal,
    ) -> Result<Reply, Refusal> {
        let roster = self.roster_in_force();
        let voters = roster.all_voters();
        let others = self.others().into_iter().filter(|(member, _)| voters.contains(member));
        let others: Vec<(u64, String)> = others.collect();
        let partner = roster.partner_of(self.member());
        let Some(other) = others.iter().find(|(member, _)| Some(*member) == partner) else {
            return Err(refusal);
        };
        let is_indispensable = roster.is_indispensable(self.member());
        let is_lost = |(other, other_address): &&(u64, String)| match request {
            Request::Remove { member } | Request::Replace { member, .. } => member == other,
            Request::Add { address } => address == other_address,
            _ => false,
        };
        let may_be_lost = |it: &&(u64, String)| is_indispensable || *it == other;
        let Some((lost, address)) = others.iter().filter(may_be_lost).find(is_lost) else {
            return Err(self.other_missing(other));
        };
        // `add` does not say that the other member is lost.
        let is_said_lost = !matches!(request, Request::Add { .. });
        let is_first = is_indispensable && roster.is_first(self.member());
        if !(is_said_lost && is_first || self.is_empty_at(address).await) {
            return Err(self.other_missing(&(*lost, address.clone())));
        }
        // Only now that the lost member is known to be empty can the others get no more entries.
        for third in others.iter().filter(|(member, _)| !is_indispensable && member != lost) {
            if !self.is_needed_by(third).await {
                return Err(refusal);
            }
        }
        self.go_on_without(*lost).await?;
        let rest = match request {
            Request::Replace { address, .. } => Request::Add { address: address.clone() },
            other => other.clone(),
        };
        self.ask_leader_patiently(&rest, true).await
    }

    fn other_missing(&self, (other, address): &(u64, String)) -> Refusal {
        let roster = self.roster_in_force();
        let way_on = match roster.is_indispensable(self.member()) && roster.is_first(self.member())
        {
            true => {
                format!(
                    "run `remove {other}` here to continue with this member alone, which has all \
                     committed writes"
                )
            }
            false => format!(
                "start a node with an empty data directory at {address}, and run `replace {other} \
                 {address}` here"
            ),
        };
        Refusal::OtherMissing { other: *other, way_on }
    }

    /// True if a process without data waits at `address`: the member that was there has lost its
    /// data.
    async fn is_empty_at(&self, address: &str) -> bool {
        link::dial(&self.identity, NOBODY, address, Purpose::Join, DIAL_TIMEOUT).await.is_ok()
    }

    /// True if `third` answers, and its newest configuration has no majority without this member.
    async fn is_needed_by(&self, (third, address): &(u64, String)) -> bool {
        let body = beanpole_json::encode_request(&Request::Status).unwrap_or_default();
        let answer = ask_frame(self, (*third, address), kind::ADMIN, &body, DIAL_TIMEOUT).await;
        let Some(Ok(Reply::Status(status))) =
            answer.map(|it| beanpole_json::decode_reply(&it.body))
        else {
            return false;
        };
        let is_pair = |set: &Members| set.len() <= 2 && set.contains(&self.member());
        // After the final entry, the status still lists the old set until it learns of the commit.
        match status.is_joint {
            true => status.voters.iter().any(is_pair),
            false => status.voters.last().is_some_and(is_pair),
        }
    }

    /// Makes this member the only voter and removes `lost`. Only allowed if every majority needs
    /// this member.
    async fn go_on_without(&self, lost: u64) -> Result<(), Refusal> {
        // The other may serve clients until its lease has expired.
        let lease = self.timing.election_max + self.timing.lease_seen_from_outside();
        let deadline = self.lease.tick() + 2 * ticks(lease);
        while self.silence().await.is_some_and(|silence| silence < lease) {
            if self.lease.tick() > deadline {
                return Err(Refusal::TimedOut("waiting for the other member's lease to expire"));
            }
            tokio::time::sleep(POLL).await;
        }
        reached("last of two voters continued");
        tracing::warn!(target: "beanpole", lost, "this member continues as the only voter, with all committed writes");
        let request = self.sole_voter_entry(lost).await?;
        self.raft.append_entries(request).await.map_err(refused)?;
        match until(CHANGE_TIMEOUT, || self.leads_a_majority()).await {
            true => self.wait_until_removed(&[lost].into()).await,
            false => Err(Refusal::TimedOut("electing this member as the only voter")),
        }
    }

    /// How long ago this member last accepted a vote or entries of another, or a majority last
    /// answered it as the leader; `None` if neither has happened.
    async fn silence(&self) -> Option<Duration> {
        let consented = self.raft.with_raft_state(|state| state.vote_last_modified()).await;
        let acked = self.raft.as_leader().ok().and_then(|leader| leader.last_quorum_acked());
        consented.ok().flatten().into_iter().chain(acked).map(|at| at.elapsed()).min()
    }

    /// The entry that makes this member the only voter.
    async fn sole_voter_entry(
        &self,
        lost: u64,
    ) -> Result<AppendEntriesRequest<TypeConfig>, Refusal> {
        let last = self.log.clone().get_log_state().await.map_err(refused)?.last_log_id;
        let (term, nodes): (u64, BTreeMap<u64, BasicNode>) = self.with_metrics(|metrics| {
            let nodes = metrics.membership_config.nodes().filter(|(member, _)| **member != lost);
            let nodes = nodes.map(|(member, node)| (*member, node.clone()));
            (metrics.current_term + 1, nodes.collect())
        });
        let voters = vec![Members::from([self.member()])];
        let membership = Membership::new(voters, nodes).map_err(refused)?;
        let index = last.map_or(0, |last| last.index + 1);
        let log_id = encoding::log_id(EntryId { term, member: NOBODY, index });
        Ok(AppendEntriesRequest {
            vote: Vote::new_committed(term, NOBODY),
            prev_log_id: last,
            entries: vec![Entry { log_id, payload: Payload::Membership(membership) }],
            leader_commit: None,
        })
    }
}

fn refused(error: impl std::fmt::Display) -> Refusal {
    Refusal::Log(error.to_string())
}
