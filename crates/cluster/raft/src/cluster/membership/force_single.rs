//! Forces a single-voter configuration when one of two voters is permanently lost.
//!
//! With two voters, nothing is acknowledged until both have it. The survivor therefore has every
//! committed entry, and the other cannot commit without it. The danger is split brain, if both
//! force a configuration during a partition. So only the voter with the lower id may do it, or one
//! that finds a node without data at the other's address.
//!
//! The same holds during a change from two voters to three, as long as the third has only the joint
//! configuration. Once it has the final one, it may have committed entries together with the lost
//! member. But then it can be elected, and nothing needs to be forced.
//!
//! Raft has no such operation. openraft is given an AppendEntries request from a leader that does
//! not exist, in a new term. No real member can have won that term, which would have required this
//! member's vote.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use openraft::raft::AppendEntriesRequest;
use openraft::storage::RaftLogStorage;
use openraft::{BasicNode, Instant as _};

use crate::cluster::Cluster;
use crate::cluster::refusal::{POLL, Refusal, until};
use crate::cluster::rpc::messages::kind;
use crate::cluster::rpc::queries::ask_frame;
use crate::encoding;
use crate::types::{Entry, Membership, Payload, TypeConfig, Vote};
use beanpole_coordination::lease::ticks;
use beanpole_coordination::roster::Members;
use beanpole_link::{self as link, Purpose};
use beanpole_protocol::admin::{Reply, Request};
use beanpole_system::simulated::reached;
use beanpole_wal::wal::EntryId;

/// An id that no member has.
const NOBODY: u64 = 0;

/// The timeout for checking the node at the lost member's address, or a third voter.
const DIAL_TIMEOUT: Duration = Duration::from_secs(1);

impl Cluster {
    /// Handles a request that failed for lack of a quorum: forces a single-voter configuration if
    /// that is safe, and then completes the request.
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
        // Unlike `remove` and `replace`, `add` is not the operator's statement that the other
        // member is lost.
        let is_said_lost = !matches!(request, Request::Add { .. });
        let is_first = is_indispensable && roster.is_first(self.member());
        if !(is_said_lost && is_first || self.is_empty_at(address).await) {
            return Err(self.other_missing(&(*lost, address.clone())));
        }
        // This check must come second. Only once the lost member is known to have no data is it
        // certain that the third can receive no more entries.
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
        self.ask_leader_patiently(&rest, true).await.map_err(|refusal| match refusal {
            Refusal::CatchingUp { .. } => refusal,
            _ => Refusal::OnlyRemoved { lost: *lost, rest: Box::new(refusal) },
        })
    }

    fn other_missing(&self, (other, address): &(u64, String)) -> Refusal {
        let roster = self.roster_in_force();
        let mut way_on = match roster.is_indispensable(self.member())
            && roster.is_first(self.member())
        {
            true => {
                format!(
                    "run `beanpole cluster remove {other}` here to continue with this member alone, which has all \
                     committed writes"
                )
            }
            false => format!(
                "start a node with an empty data directory at {address}, and run `beanpole cluster replace {other} \
                 {address}` here"
            ),
        };
        if !roster.is_indispensable(self.member()) {
            way_on += ". That works only while the third member is running. If both are lost, run `beanpole cluster recover`";
        }
        Refusal::OtherMissing { other: *other, way_on }
    }

    /// True if a node without data is waiting to join at `address`, which proves that the member
    /// there has lost its data.
    async fn is_empty_at(&self, address: &str) -> bool {
        link::dial(&self.identity, NOBODY, address, Purpose::Join, DIAL_TIMEOUT).await.is_ok()
    }

    /// True if `third` responds, and its newest configuration has no quorum without this member.
    async fn is_needed_by(&self, (third, address): &(u64, String)) -> bool {
        let body = beanpole_json::encode_request(&Request::Status).unwrap_or_default();
        let answer = ask_frame(self, (*third, address), kind::ADMIN, &body, DIAL_TIMEOUT).await;
        let Some(Ok(Reply::Status(status))) =
            answer.map(|it| beanpole_json::decode_reply(&it.body))
        else {
            return false;
        };
        let is_pair = |set: &Members| set.len() <= 2 && set.contains(&self.member());
        // After the final configuration is appended, the status lists the old voters too until it
        // is known to be committed.
        match status.is_joint {
            true => status.voters.iter().any(is_pair),
            false => status.voters.last().is_some_and(is_pair),
        }
    }

    /// Makes this member the only voter, and removes `lost`. Safe only if every quorum includes
    /// this member.
    async fn go_on_without(&self, lost: u64) -> Result<(), Refusal> {
        // The other member may still serve clients until its lease expires.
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
        let answer = self.raft.append_entries(request).await.map_err(Refusal::of_log)?;
        answer.map_err(Refusal::of_log)?;
        match until(self.change_limit(), || self.leads_a_majority()).await {
            true => self.wait_until_removed(&[lost].into()).await,
            false => Err(Refusal::TimedOut("electing this member as the only voter")),
        }
    }

    /// The time since this member last granted a vote or accepted entries, or, as the leader, was
    /// last acknowledged by a quorum. `None` if neither has happened.
    async fn silence(&self) -> Option<Duration> {
        let consented = self.raft.with_raft_state(|state| state.vote_last_modified()).await;
        let acked = self.raft.as_leader().ok().and_then(|leader| leader.last_quorum_acked());
        consented.ok().flatten().into_iter().chain(acked).map(|at| at.elapsed()).min()
    }

    /// The synthetic AppendEntries request whose entry makes this member the only voter.
    async fn sole_voter_entry(
        &self,
        lost: u64,
    ) -> Result<AppendEntriesRequest<TypeConfig>, Refusal> {
        let last = self.log.clone().get_log_state().await.map_err(Refusal::of_log)?.last_log_id;
        let (term, nodes): (u64, BTreeMap<u64, BasicNode>) = self.with_metrics(|metrics| {
            let nodes = metrics.membership_config.nodes().filter(|(member, _)| **member != lost);
            let nodes = nodes.map(|(member, node)| (*member, node.clone()));
            (metrics.current_term + 1, nodes.collect())
        });
        let voters = vec![Members::from([self.member()])];
        let membership = Membership::new(voters, nodes).map_err(Refusal::of_log)?;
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
