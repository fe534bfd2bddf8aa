//! Asks for votes, and answers such requests. [`beanpole_coordination::elections`] decides when.
//!
//! A campaign begins with pre-votes, which change nothing. Only when a quorum would agree does openraft raise the term.

use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use openraft::raft::{TransferLeaderRequest, TransferLeaderResponse, VoteRequest, VoteResponse};
use tokio::time::{sleep, timeout};

use crate::cluster::Cluster;
use crate::cluster::refusal::until;
use crate::cluster::rpc::messages::{self, AskedVote, kind};
use crate::types::{TypeConfig, Vote};
use beanpole_coordination::roster::Members;
use beanpole_link::Purpose;
use beanpole_planted::{self as planted, Bug};
use beanpole_system::clock::since_boot;

/// The least time for which the successor of a leader waits until it has synced that leader's entries.
const TAKE_OVER_LIMIT: Duration = Duration::from_secs(1);

/// Runs a campaign whenever the ticker finds that one is due. Runs until cancelled.
pub(in crate::cluster) async fn run(cluster: Arc<Cluster>) {
    loop {
        cluster.want_campaign.notified().await;
        let vote = Vote::new(cluster.log.term() + 1, cluster.member());
        // A pre-vote says little about the time after this limit, so a new round then asks everybody again.
        let limit = cluster.timing.dial_limit() + cluster.timing.answer_limit(cluster.pace());
        let has_quorum = timeout(limit, cluster.canvass(vote)).await == Ok(Some(()));
        if has_quorum && cluster.retry_of_campaign(vote).is_some() {
            cluster.elections.hold_back(since_boot());
            // An error means that openraft has ended, which `Node::failed` notices.
            cluster.raft.trigger().elect(false).await.ok();
        }
    }
}

impl Cluster {
    /// If this member should ask for votes, the time after which it repeats a refused request.
    pub(super) fn campaign_pause(&self) -> Option<Duration> {
        let is_able = !self.leads() && !self.log.is_saving_vote() && !self.has_withdrawn();
        // A voter whose removal is not committed may have the only complete log.
        let is_voter = || self.roster_in_force().all_voters().contains(&self.member());
        if !is_able || planted::is(Bug::NoElections) || !is_voter() {
            return None;
        }
        self.elections.campaign(self.round_trip_to_nearest_quorum(), since_boot())
    }

    /// Like [`Self::campaign_pause`], as long as `vote` is for the next term.
    fn retry_of_campaign(&self, vote: Vote) -> Option<Duration> {
        self.campaign_pause().filter(|_| vote.leader_id.term > self.log.term())
    }

    /// The leader counts too, even if it has just died: the two that remain are equally far from each other.
    fn round_trip_to_nearest_quorum(&self) -> Duration {
        let voters = self.roster().all_voters();
        let mut times = Vec::from_iter(voters.iter().map(|it| self.links.round_trip(*it).least));
        times.sort_unstable();
        times.get(times.len() / 2).copied().unwrap_or_default()
    }

    /// Collects pre-votes until a quorum has agreed. `None` if the campaign is no longer due.
    async fn canvass(&self, vote: Vote) -> Option<()> {
        let (roster, mut agreed) = (self.roster(), Members::from([self.member()]));
        let voters = roster.all_voters();
        let others = self.others().into_iter().filter(|(member, _)| voters.contains(member));
        let mut asked = FuturesUnordered::from_iter(others.map(|other| self.persuade(other, vote)));
        while !roster.is_quorum(&agreed) && !planted::is(Bug::NoPreVote) {
            agreed.insert(asked.next().await??);
        }
        Some(())
    }

    /// Asks one member until it agrees, and returns its id. `None` if the campaign is no longer due.
    async fn persuade(&self, (member, address): (u64, String), vote: Vote) -> Option<u64> {
        loop {
            let pause = self.retry_of_campaign(vote)?;
            let body = messages::ask_vote(&VoteRequest::new(vote, self.log.last_id()));
            let answer =
                self.links.ask((member, &address), Purpose::Heartbeat, kind::PRE_VOTE, body).await;
            let answer = answer.filter(|it| it.kind == kind::PRE_VOTE);
            match answer.and_then(|it| messages::read_voted(&it.body).ok()) {
                Some(answer) if answer.vote_granted => return Some(member),
                Some(answer) => self.adopt(answer.vote).await,
                None => {}
            }
            sleep(pause).await;
        }
    }

    /// Catches up with another member's `vote`, if that is higher. Otherwise this member would ask for a past term forever.
    async fn adopt(&self, vote: Vote) {
        let own = self.log.vote();
        if Some(vote.leader_id) > own.map(|it| it.leader_id) && !self.log.is_saving_vote() {
            let vote = Vote::new(vote.leader_id.term, vote.leader_id.node_id);
            self.give_vote_to(VoteRequest::new(vote, self.log.last_id())).await.ok();
        }
    }

    /// Lets openraft decide by the terms and the logs alone. It ignores its own lease only for a transfer, so this claims one.
    async fn give_vote_to(
        &self,
        request: VoteRequest<TypeConfig>,
    ) -> Result<VoteResponse<TypeConfig>, String> {
        let request = VoteRequest { leadership_transfer_from: self.log.vote(), ..request };
        self.raft.vote(request).await.map_err(|error| error.to_string())
    }

    pub(in crate::cluster) fn answer_pre_vote(
        &self,
        asked: &AskedVote,
    ) -> VoteResponse<TypeConfig> {
        let (request, own, last) = (&asked.request, self.log.vote(), self.log.last_id());
        // A stalled leader names no entry when it looks for its successor.
        if request.last_log_id.is_some() {
            self.elections.note_candidate(since_boot());
        }
        let is_free = !self.leads_a_majority()
            && !self.log.is_saving_vote()
            && !self.elections.refuses_pre_votes(since_boot());
        let is_eligible = request.last_log_id >= last && Some(request.vote) >= own;
        VoteResponse::new(own.unwrap_or(Vote::new(0, self.member())), last, is_free && is_eligible)
    }

    pub(in crate::cluster) async fn answer_vote(
        &self,
        asked: AskedVote,
    ) -> Result<VoteResponse<TypeConfig>, String> {
        // Requests must not pile up in openraft's queue while the disk hangs.
        if !until(self.timing.vote_limit() / 2, || !self.log.is_saving_vote()).await {
            return Err("this member is saving a vote".to_owned());
        }
        let defends = self.leads_a_majority() || self.elections.defends_leader(since_boot());
        match self.log.vote().filter(|_| defends && !asked.succeeds(self.log.term())) {
            Some(own) => Ok(VoteResponse::new(own, self.log.last_id(), false)),
            None => self.give_vote_to(asked.request).await,
        }
    }

    /// If the successor does not take over, the leader falls silent, and an ordinary election follows.
    pub(in crate::cluster) async fn answer_transfer(
        &self,
        request: TransferLeaderRequest<TypeConfig>,
    ) -> Result<TransferLeaderResponse<TypeConfig>, String> {
        let limit = self.pace().allow(TAKE_OVER_LIMIT);
        match timeout(limit, self.raft.handle_transfer_leader(request)).await {
            Ok(answer) => answer.map_err(|error| error.to_string()),
            Err(_) => Err("this member has not stored the leader's entries".to_owned()),
        }
    }
}
