//! How the leader hands an operator's change of tubes or jobs to the server.

use futures_util::future::BoxFuture;

use super::refusal::Refusal;
use beanpole_protocol::admin::{Findings, Reply, Request};

/// Carries out the changes that do not concern the cluster itself.
pub trait Delegate: Send + Sync {
    /// Called on the leader, also for a request that another member has passed on.
    fn change<'a>(&'a self, request: &'a Request) -> BoxFuture<'a, Result<Reply, Refusal>>;

    /// The settings and problems that only the server knows. Called on every member, with its id.
    fn findings(&self, member: u64) -> Findings;
}
