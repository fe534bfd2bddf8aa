//! Starts a new incarnation of this member when one is needed: at startup, after the cluster has
//! ended the current one, and after a snapshot has skipped the outcomes of its ops.

use std::sync::Arc;
use std::time::Duration;

use crate::cluster::Cluster;
use beanpole_queue::Incarnation;
use beanpole_system::chain::Chain;
use beanpole_system::task;

/// The delay before retrying if the new incarnation number cannot be persisted.
const RETRY: Duration = Duration::from_millis(500);

/// Catches up with the log and claims an incarnation, and does so again whenever that ends. Runs
/// until cancelled.
pub(in crate::cluster) async fn run(cluster: Arc<Cluster>) {
    loop {
        cluster.apply_committed().await;
        if let Err(known) = cluster.replica.claim_incarnation() {
            begin(&cluster, known).await;
        }
        cluster.incarnation.ended().await;
    }
}

/// Persists and starts an incarnation greater than `known`. Retries until it succeeds.
async fn begin(cluster: &Cluster, known: Incarnation) {
    loop {
        let store = Arc::clone(&cluster.store);
        // On the blocking pool, because the disk may stall.
        let begun = task::blocking(move || store.begin_incarnation(known.0)).await;
        match begun.expect("raising a number does not panic") {
            Ok(incarnation) => return cluster.replica.begin_incarnation(Incarnation(incarnation)),
            // Clients stay disconnected until this succeeds.
            Err(error) => {
                tracing::error!(
                    "this member cannot resume serving clients yet, retrying: {}",
                    Chain(&error)
                );
                tokio::time::sleep(RETRY).await;
            }
        }
    }
}
