//! The part of `cluster check` that tests whether members can open new links to each other.
//!
//! Established links survive an expired certificate or a new firewall rule; a failover does not.

use std::time::Duration;

use futures_util::future::join_all;
use tokio::time::timeout;

use crate::cluster::Cluster;
use crate::cluster::rpc::messages::{self, LinkCheck, LinkCheckResult, kind};
use beanpole_coordination::roster::Members;
use beanpole_link::{Caller, DialError, Link, Purpose};

/// The timeout for opening a link. Two in a row must fit into the command's 5 s timeout.
pub(super) const DIAL_TIMEOUT: Duration = Duration::from_millis(1700);

/// How long a member may take to test its links and answer.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);

impl Cluster {
    /// Asks each of `members` to connect to the others.
    ///
    /// # Errors
    ///
    /// The first failure, as text for the operator.
    pub(super) async fn check_links_among(&self, members: &Members) -> Result<(), String> {
        let request = &messages::bytes(&LinkCheck { members: members.clone() });
        let asked = self.others_among(members).into_iter().map(|(member, address)| async move {
            let link = self.new_link(member, &address).await?;
            let unanswered = |error| format!("member {member} did not test its links: {error}");
            let answer = Caller::new(link).call(kind::LINK_CHECK, request, ANSWER_TIMEOUT).await;
            let answer = answer.map_err(|error| unanswered(error.to_string()))?;
            if answer.kind == kind::REFUSED {
                return Err(unanswered(String::from_utf8_lossy(&answer.body).into_owned()));
            }
            let result: LinkCheckResult =
                messages::read(&answer.body).map_err(|error| unanswered(error.to_string()))?;
            result.failure.map_or(Ok(()), Err)
        });
        join_all(asked).await.into_iter().collect()
    }

    /// Opens a new link to each member in `request`.
    pub(in crate::cluster) async fn check_own_links(&self, request: &LinkCheck) -> LinkCheckResult {
        let others = self.others_among(&request.members).into_iter();
        let dialled =
            others.map(|(member, address)| async move { self.new_link(member, &address).await });
        LinkCheckResult { failure: join_all(dialled).await.into_iter().find_map(Result::err) }
    }

    fn others_among(&self, members: &Members) -> Vec<(u64, String)> {
        self.others().into_iter().filter(|(member, _)| members.contains(member)).collect()
    }

    /// Opens a test link, with a short timeout because an operator is waiting.
    pub(super) async fn dial_briefly(&self, member: u64, address: &str) -> Result<Link, DialError> {
        let dialled =
            timeout(DIAL_TIMEOUT, self.links.dial(member, address, Purpose::Heartbeat)).await;
        dialled.unwrap_or(Err(DialError::TimedOut))
    }

    async fn new_link(&self, member: u64, address: &str) -> Result<Link, String> {
        self.dial_briefly(member, address).await.map_err(|error| {
            let own = self.member();
            format!("member {own} cannot open a new link to member {member} at {address}: {error}")
        })
    }
}
