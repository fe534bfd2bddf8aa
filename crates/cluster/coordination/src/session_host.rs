//! The interface through which the log answers clients. The server implements it.

use std::pin::Pin;
use std::sync::Arc;

use beanpole_queue::{ConnectionNumber, CredentialBook, Deletion, LogicalTime, Outcome, Queue};

/// The number of a read request of one connection. With it, a late confirmation does not answer a
/// read that was requested after it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ReadId(pub u64);

/// Holds the client connections of this member.
///
/// Its methods are called on the thread that applies entries, and must not block.
pub trait SessionHost: Send + Sync {
    /// An op of `connection` is about to be applied: answer the reads that it sent before that op.
    /// If that spends the queue's read budget, it may stop, and is called again.
    fn before_op(&self, queue: &Queue, now: LogicalTime, connection: ConnectionNumber);
    /// An op of `connection` was applied, with this outcome.
    fn outcome(&self, connection: ConnectionNumber, outcome: Outcome);
    /// The leader has sequenced an early op of `connection`: answer it. Its outcome follows later.
    fn sequenced(&self, _connection: ConnectionNumber) {}
    /// The leader has confirmed that `queue` is up to date: answer the reads of this request.
    fn answer_reads(&self, queue: &Queue, now: LogicalTime, asked: (ConnectionNumber, ReadId));
    /// A step of the entry `index` begins, also in a replay. See [`epoch_ms`](crate::clock::LogicalClock::epoch_ms).
    fn applying(&self, _index: u64, _at: LogicalTime, _epoch_ms: i64) {}
    /// That entry has deleted a job.
    fn deleted(&self, _job: &Deletion<'_>) {}
    /// A snapshot that ends with the entry `index` has replaced the state.
    fn skipped_to(&self, _index: u64, _at: LogicalTime, _epoch_ms: i64) {}
    /// An entry was applied.
    fn applied(&self, _queue: &Queue) {}
    /// These are the tokens after all entries in this member's log, also those that are not committed. After a
    /// start, it is first called when they are known.
    fn credentials_logged(&self, _book: &Arc<CredentialBook>) {}
    /// No more outcomes for now: send the replies.
    fn send_replies(&self);
    /// The lease is valid again after it was suspect, or the member is overtaken: send the replies that were held back,
    /// and let each connection look at the lease.
    fn lease_changed(&self);
    /// Close all connections without a reply: this member may no longer answer clients, or has
    /// skipped the outcomes of their ops.
    fn close_all(&self);
    /// Whether new clients are refused, because this member could not answer them. They then fail over or retry.
    fn turns_away(&self) -> bool {
        false
    }
    /// Completes when each connection that has input now, or was closed, has had its turn.
    fn connections_served(&self) -> Pin<Box<dyn Future<Output = ()> + Send + '_>> {
        // The runtime polls all sockets before a task that has yielded continues.
        Box::pin(tokio::task::yield_now())
    }
}
