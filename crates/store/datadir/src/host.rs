//! The interface through which the upkeep of a store uses the replicated log.

use std::future::Future;

/// The replicated log.
pub trait Host: Send + Sync {
    /// The last entry that is durable here.
    fn synced_index(&self) -> u64;

    /// Without a data directory, completes when the log has grown enough to be cut.
    fn cut_due(&self) -> impl Future<Output = ()> + Send;

    /// The memory of the entries that are in memory, bytes.
    fn recent_bytes(&self) -> u64;

    /// Writes an empty entry, if this member leads.
    fn write_blank(&self) -> impl Future<Output = ()> + Send;

    /// Called when the state has a new checkpoint. The log up to `purge` can be removed.
    fn checkpoint_made(&self, purge: Option<u64>) -> impl Future<Output = ()> + Send;

    /// Removes the log up to `index`, which a checkpoint covers.
    fn purge(&self, index: u64) -> impl Future<Output = ()> + Send;
}
