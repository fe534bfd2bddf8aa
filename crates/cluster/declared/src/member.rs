//! What this crate needs from a server.

use futures_util::future::BoxFuture;

use crate::declaration::DeclaredClient;
use beanpole_protocol::admin::{Administrator, ClusterStatus, PatternRules};

/// A running member.
pub trait Member: Administrator {
    /// Its own view of the cluster, without asking the leader.
    fn local_status(&self) -> ClusterStatus;

    /// Its CA certificate and its generation.
    fn ca(&self) -> (String, u64);

    /// The term and the index of its last log entry.
    fn log_end(&self) -> (u64, u64);

    /// Whether it has applied the removal of this member.
    fn is_removed(&self, member: u64) -> bool;

    /// The tube rules that it has applied, without asking the leader.
    fn local_rules(&self) -> Vec<PatternRules>;

    /// Whether its tube rules are from before tubes inherited rules, and no declaration has been adapted to that yet.
    fn has_old_rules(&self) -> bool;

    /// Durably changes that mark.
    fn set_old_rules(&self, has_old_rules: bool) -> BoxFuture<'_, ()>;

    /// As the leader, commits a new member id. The error is for people.
    fn enrol(&self) -> BoxFuture<'_, Result<u64, String>>;

    /// Accepts the tokens of these clients, in place of those that were declared before.
    fn admit(&self, clients: &[DeclaredClient]);

    /// Raises the problem that this cluster has taken the place of another one.
    fn note_replacement(&self) -> BoxFuture<'_, ()>;

    /// Starts or stops answering puts with `DRAINING`.
    fn refuse_puts(&self, refuses: bool);

    /// Ends the server.
    fn expel(&self, reason: &str);
}
