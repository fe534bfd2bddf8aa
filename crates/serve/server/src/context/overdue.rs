//! Watches the hosts of directly connected workers that hold overdue jobs. Agents watch those of their own workers.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::server_context::ServerContext;
use beanpole_system::liveness::CHECK_INTERVAL;
use beanpole_system::periodic;

/// Never completes. While any job is overdue, each check visits all connections.
pub(crate) async fn watch_overdue(server: Arc<ServerContext>) {
    let mut watched = BTreeSet::new();
    loop {
        periodic::next(CHECK_INTERVAL).await;
        let holders = server.holders_of_overdue_jobs();
        for number in holders.union(&watched) {
            if let Some(client) = server.clients.find(*number) {
                client.check_host(holders.contains(number));
            }
        }
        watched = holders;
    }
}
