//! The leader's side of a join: adds a waiting node as a learner, and waits until it has caught up.
//! The node's side is `join`.

use std::time::Duration;

use openraft::{BasicNode, ChangeMembers};

use super::catch_up::becomes;
use crate::cluster::Cluster;
use crate::cluster::refusal::Refusal;
use crate::cluster::rpc::messages::{self, WelcomeMessage, kind};
use crate::types::leading;
use beanpole_coordination::failure_detector::Liveness;
use beanpole_coordination::roster::Members;
use beanpole_link::{self as link, Caller, DialError, Link, Purpose};
use beanpole_queue::{MemberId, Part};

/// The timeout for each response from the joining node.
const JOIN_TIMEOUT: Duration = Duration::from_secs(3);

/// How long the operator's request waits for a learner to catch up. After that, the learner keeps
/// replicating, and is promoted in the background.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(45);

impl Cluster {
    /// Adds the node at `address` as a learner, unless it is already a member. Returns its id.
    pub(super) async fn admit(&self, address: &str) -> Result<u64, Refusal> {
        let port = address.rsplit_once(':').and_then(|(_, port)| port.parse::<u16>().ok());
        if port.is_none_or(|port| port == 0) {
            return Err(Refusal::NoAddress(address.to_owned()));
        }
        let _lock = self.lock_changes().await?;
        self.correct_address().await;
        let address = address.to_owned();
        let member =
            match link::dial(&self.identity, 0, &address, Purpose::Join, JOIN_TIMEOUT).await {
                Ok(link) => self.welcome(link, &address).await?,
                Err(DialError::WrongMember { found: member, .. }) => member,
                Err(source) => {
                    self.links.record_join_failure(&address, &source);
                    return Err(match self.members_at(&address).last() {
                        Some(&member) => Refusal::Away { address, member },
                        None => Refusal::Join { address, source },
                    });
                }
            };
        if self.is_removed(member) {
            return Err(Refusal::WasRemoved { address, member });
        }
        if !self.is_member(member) {
            let node = BasicNode::new(address);
            self.write(ChangeMembers::AddNodes([(member, node)].into())).await?;
        }
        Ok(member)
    }

    /// Allocates a member id in the log, and sends it to the waiting node.
    async fn welcome(&self, link: Link, address: &str) -> Result<u64, Refusal> {
        let mut caller = Caller::new(link);
        self.check_newcomer(&mut caller, address).await?;
        let member = self.enrol().await?;
        let welcome = messages::bytes(&WelcomeMessage { member: member.0 });
        caller
            .call(kind::WELCOME, &welcome, JOIN_TIMEOUT)
            .await
            .map_err(|source| Refusal::Welcome { address: address.to_owned(), source })?;
        tracing::info!(target: "beanpole", member = member.0, address, "a member is joining");
        Ok(member.0)
    }

    /// Commits a new member id. The caller holds the lock for membership changes.
    pub(in crate::cluster) async fn enrol(&self) -> Result<MemberId, Refusal> {
        let leader = leading(&self.raft).ok_or(Refusal::Moved)?;
        let has_moved = || leading(&self.raft) != Some(leader);
        let what = "assigning the member id";
        let enrolling = async {
            // A single server may defer fsyncs, and must not forget an id that it has given out.
            self.log.sync_all().await.map_err(Refusal::of_log)?;
            // The last leader may have given out an id that is not applied here yet.
            self.require_applied(self.change_limit()).await.map_err(|_| Refusal::TimedOut(what))?;
            let member = self.next_member();
            let is_over = || self.is_known(member.0) || has_moved();
            self.propose_until(Part::Enrol { member }, what, is_over).await.map(|()| member)
        };
        // The newcomer waits no longer than this.
        let enrolled = tokio::time::timeout(self.change_limit(), enrolling).await;
        // Another leader may have committed the same id for another process.
        if has_moved() {
            Err(Refusal::Moved)
        } else {
            enrolled.unwrap_or(Err(Refusal::TimedOut(what)))
        }
    }

    /// Waits until `member` is fit to vote. Gives up early if it dies or is removed, or if this
    /// member loses leadership.
    pub(super) async fn catch_up(&self, member: u64, address: &str) -> Result<(), Refusal> {
        let is_hopeless = || {
            let liveness = self.liveness(member, self.lease.tick());
            liveness == Liveness::Dead || !self.is_member(member) || !self.leads()
        };
        match becomes(|| self.is_fit_to_vote(member), CATCH_UP_TIMEOUT, is_hopeless).await {
            true => Ok(()),
            false => Err(self.lag_of(member, address)),
        }
    }

    /// Explains why `member` has not caught up.
    pub(super) fn lag_of(&self, member: u64, address: &str) -> Refusal {
        let address = address.to_owned();
        match self.matched(member) {
            _ if !self.leads() => Refusal::Moved,
            _ if !self.is_member(member) => Refusal::Unknown(member),
            _ if !self.was_heard_within(member, self.timing.lease) => {
                Refusal::Away { address, member }
            }
            Some(matched) => {
                let progress =
                    format!("has replicated {matched} of {} log entries", self.log.last_index());
                Refusal::CatchingUp { address, member, progress }
            }
            None => {
                let progress = "is receiving a snapshot".to_owned();
                Refusal::CatchingUp { address, member, progress }
            }
        }
    }

    /// The members registered at `address`. There are several if a node there lost its data
    /// directory and joined again; the highest id is the newest.
    pub(super) fn members_at(&self, address: &str) -> Members {
        self.with_metrics(|metrics| {
            let nodes = metrics.membership_config.nodes();
            nodes.filter(|(_, node)| node.addr == address).map(|(member, _)| *member).collect()
        })
    }

    /// An id that no member has ever had. Checks both the applied state and the membership, which
    /// may be newer.
    fn next_member(&self) -> MemberId {
        let unused = self.replica.with_state(|state| state.queue.next_member());
        let greatest = self.roster().members.last().copied();
        unused.max(MemberId(greatest.map_or(self.member(), |greatest| greatest + 1)))
    }
}
