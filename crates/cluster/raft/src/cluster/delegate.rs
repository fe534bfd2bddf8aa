//! The callback through which the leader passes an operator's change of tubes or jobs to the
//! server.

use futures_util::future::BoxFuture;

use super::refusal::Refusal;
use beanpole_protocol::admin::{Findings, Reply, Request, Setup};

/// Executes the operators' changes that concern tubes and jobs rather than the cluster itself.
pub trait Delegate: Send + Sync {
    /// Executes a change. Called only on the leader, also for requests that another member
    /// forwarded. The exception is what each member does itself: a step of a key rotation, or a merge of notes.
    fn change<'a>(&'a self, request: &'a Request) -> BoxFuture<'a, Result<Reply, Refusal>>;

    /// The settings and problems that only the server knows. Called on every member, with its id.
    fn findings(&self, member: u64) -> Findings;

    /// What an operator must change before the level may rise. Called only on the leader.
    fn level_obstacle(&self) -> Option<String>;

    /// Asks the members at these addresses for their declared rules. The error names one whose rules differ.
    fn compare_rules(&self, addresses: Vec<String>) -> BoxFuture<'_, Result<(), String>>;

    /// Decides which commands a fix names.
    fn setup(&self) -> Setup {
        Setup::Manual
    }
}
