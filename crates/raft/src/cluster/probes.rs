//! Keeps every pair of members ready for a failover.
//!
//! Raft connects followers to the leader only, so they would first dial each other when it has
//! failed. Instead each member probes all others. That keeps the links for votes open and the
//! addresses cached, and reports a broken name, firewall or certificate while there is a leader.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use openraft::async_runtime::WatchReceiver as _;
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::sleep;

use super::Cluster;
use super::messages::{self, Probe, kind};
use beanpole_link::{Peer, Purpose};

/// The time between two probes of a member.
const INTERVAL: Duration = Duration::from_millis(500);

/// After this many probes a new link is opened as a test: an established one hides most faults.
const PROBES_PER_NEW_LINK: u32 = 20;

/// Probes all other members, for as long as it is polled.
pub(super) async fn run(cluster: Arc<Cluster>) {
    let mut metrics = cluster.raft.server_metrics();
    let mut tasks = JoinSet::new();
    let mut probed = BTreeMap::<(u64, String), AbortHandle>::new();
    loop {
        let others = cluster.others();
        probed.extract_if(.., |other, _| !others.contains(other)).for_each(|(_, it)| it.abort());
        while tasks.try_join_next().is_some() {}
        for other in others {
            let start = |other: &(u64, String)| {
                tasks.spawn(keep_probing(Arc::clone(&cluster), other.clone()))
            };
            probed.entry(other).or_insert_with_key(start);
        }
        if metrics.changed().await.is_err() {
            return;
        }
    }
}

async fn keep_probing(cluster: Arc<Cluster>, (member, address): (u64, String)) {
    loop {
        for _ in 0..PROBES_PER_NEW_LINK {
            cluster.probe(member, &address).await;
            sleep(INTERVAL).await;
        }
        // The pool counts and logs a failure.
        drop(cluster.dial(member, &address, Purpose::Heartbeat).await);
    }
}

impl Cluster {
    /// Members before 0.3.0 refuse the request, which keeps the link open just as well.
    async fn probe(&self, member: u64, address: &str) {
        let probe = Probe {
            address: self.address.clone().unwrap_or_default(),
            bound: self.bound.get().copied(),
        };
        let body = messages::bytes(&probe);
        self.links.ask((member, address), Purpose::Heartbeat, kind::PROBE, body).await;
    }

    /// Learns where `peer` listens. So a member that starts during a DNS outage finds the others, and
    /// one that has moved is found before DNS caches expire.
    pub(super) fn learn_address(&self, peer: Peer, probe: &Probe) {
        let is_registered = self.address_of(peer.member).is_some_and(|it| it == probe.address);
        let Some(bound) = probe.bound.filter(|_| is_registered) else { return };
        let host = if bound.ip().is_unspecified() { peer.address } else { bound };
        let socket = SocketAddr::new(host.ip().to_canonical(), bound.port());
        self.links.suggest(peer.member, &probe.address, socket);
    }
}
