//! Begins an incarnation of this member: at the start, and when the cluster has ended the present one or a
//! snapshot has skipped the outcomes of its ops.

use std::sync::Arc;
use std::time::Duration;

use crate::cluster::Cluster;
use crate::reads::confirmed;
use beanpole_queue::Incarnation;
use beanpole_system::chain::Chain;
use beanpole_system::task;

/// How long to wait after the disk has refused the new number.
const RETRY: Duration = Duration::from_millis(500);

/// Runs for as long as it is polled.
pub(in crate::cluster) async fn run(cluster: Arc<Cluster>) {
    let read_index = cluster.read_index();
    loop {
        cluster.replica.applied_to(confirmed(&read_index).await).await;
        if let Err(known) = cluster.replica.claim_incarnation() {
            begin(&cluster, known).await;
        }
        cluster.incarnation.ended().await;
    }
}

/// Begins an incarnation beyond `known`.
async fn begin(cluster: &Cluster, known: Incarnation) {
    loop {
        let store = Arc::clone(&cluster.store);
        // Off the runtime: the disk may hang.
        let begun = task::blocking(move || store.begin_incarnation(known.0)).await;
        match begun.expect("raising a number does not panic") {
            Ok(incarnation) => return cluster.replica.begin_incarnation(Incarnation(incarnation)),
            // Clients are closed until the next incarnation.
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
