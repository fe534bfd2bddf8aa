//! Keeps every pair of members connected, ready for a failover.
//!
//! In Raft, followers talk only to the leader, so they would first connect to each other when it
//! has failed. Instead, each member probes all others. That keeps the links for votes open and the
//! addresses cached, and reveals a DNS, firewall or certificate problem while there is still a
//! leader. Probes also carry the evidence for `rollbacks`.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::timeout;

use super::{space_reports, timer_reports};
use crate::cluster::Cluster;
use crate::cluster::rpc::messages::{self, Probe, kind};
use crate::roles::Roles;
use beanpole_coordination::lease::ticks;
use beanpole_link::{Peer, Purpose};
use beanpole_system::chain::Chain;
use beanpole_system::clock::since_boot;
use beanpole_system::{periodic, task};

/// The time between two probes of a member, if the last one has failed or the log has grown.
const INTERVAL: Duration = Duration::from_millis(500);

/// Otherwise it is this many intervals. That must be less than the 2 s for which a probe shows that its sender writes.
const INTERVALS_WHEN_IDLE: u32 = 3;

/// After this many intervals, a new link is opened as a test, because an established link survives
/// most of these problems.
const INTERVALS_PER_NEW_LINK: u32 = 39;

/// Keeps one probing task for each other member as the membership changes. Runs until cancelled.
pub(in crate::cluster) async fn run(cluster: Arc<Cluster>) {
    let mut roles = Roles::of(&cluster.raft);
    let mut tasks = JoinSet::new();
    let mut probed = BTreeMap::<(u64, String), AbortHandle>::new();
    loop {
        let others = cluster.others();
        probed.extract_if(.., |other, _| !others.contains(other)).for_each(|(_, it)| it.abort());
        while tasks.try_join_next().is_some() {}
        for other in others {
            let start = |other: &(u64, String)| {
                task::spawn_in(&mut tasks, stay_in_contact(Arc::clone(&cluster), other.clone()))
            };
            probed.entry(other).or_insert_with_key(start);
        }
        if roles.changed().await.is_err() {
            return;
        }
    }
}

async fn stay_in_contact(cluster: Arc<Cluster>, (member, address): (u64, String)) {
    let other = (member, address.as_str());
    tokio::join!(
        keep_probing(&cluster, other),
        space_reports::keep_reporting(&cluster, other),
        timer_reports::keep_reporting(&cluster, other)
    );
}

async fn keep_probing(cluster: &Cluster, (member, address): (u64, &str)) {
    // The index that the last probe has reported, if it was answered.
    let mut told = None;
    loop {
        for interval in 0..INTERVALS_PER_NEW_LINK {
            let durable = Some(cluster.durable_index());
            if told != durable || interval.is_multiple_of(INTERVALS_WHEN_IDLE) {
                told = cluster.probe(member, address).await.and(durable);
            }
            periodic::next(INTERVAL).await;
        }
        // The pool counts and logs a failure.
        drop(cluster.links.dial(member, address, Purpose::Heartbeat).await);
    }
}

/// Makes the process exit once this member is found to be rolled back. Never completes.
pub(in crate::cluster) async fn exit_after_rollback(cluster: Arc<Cluster>) {
    cluster.rolled_back.notified().await;
    // Persist the finding: the other members forget it when they restart, and a supervisor may
    // restart this process.
    let store = Arc::clone(&cluster.store);
    if let Ok(Err(error)) = task::blocking(move || store.mark_rolled_back()).await {
        tracing::error!("cannot mark the data directory as rolled back: {}", Chain(&error));
    }
    // A last probe lets the others show the cause in their status.
    let others = cluster.others();
    let probes = join_all(others.iter().map(|(member, address)| cluster.probe(*member, address)));
    timeout(cluster.timing.answer_limit(cluster.pace()), probes).await.ok();
    cluster.fail(&cluster.explain_rollback(cluster.member()));
    std::future::pending().await
}

impl Cluster {
    /// Records the last log index at startup, and withdraws if an earlier process marked the data
    /// directory as rolled back.
    pub(in crate::cluster) fn check_own_directory(&self) {
        self.own_highest_index();
        if self.store.is_rolled_back() {
            self.withdraw();
        }
    }

    /// Stops voting immediately and makes the process exit, because this member was rolled back.
    pub(in crate::cluster) fn withdraw(&self) {
        self.rollbacks.set(self.member(), true);
        self.rolled_back.notify_one();
    }

    pub(in crate::cluster) fn has_withdrawn(&self) -> bool {
        self.rollbacks.contains(self.member())
    }

    /// True if a vote request from `candidate` must be refused until a probe has been exchanged
    /// with it. This process has just started, and the candidate may have evidence that it was
    /// rolled back. The wait is bounded, because the link for probes may be cut.
    pub(in crate::cluster) fn awaits_probe_of(&self, candidate: u64) -> bool {
        self.rollbacks.highest(candidate).is_none()
            && self.lease.tick() < ticks(self.timing.dial_limit())
    }

    pub(in crate::cluster) fn answer_probe(&self, peer: Peer, probe: &Probe) -> Vec<u8> {
        self.learn_address(peer, probe);
        self.learn_peers(probe);
        self.compare_logs(peer.member, probe);
        self.probe_for(peer.member)
    }

    /// Returns `None` if there is no answer.
    async fn probe(&self, member: u64, address: &str) -> Option<()> {
        let body = self.probe_for(member);
        let asked = self.links.ask((member, address), Purpose::Heartbeat, kind::PROBE, body);
        let answer = asked.await?;
        match (answer.kind, messages::read(&answer.body)) {
            (kind::PROBE, Ok(probe)) => self.compare_logs(member, &probe),
            (kind::EXPELLED, _) => self.fail(&String::from_utf8_lossy(&answer.body)),
            // It has answered, so its vote requests need not wait any longer.
            _ => _ = self.rollbacks.reached(member, 0),
        }
        Some(())
    }

    fn durable_index(&self) -> u64 {
        self.log.synced_index().min(self.replica.applied_index())
    }

    fn probe_for(&self, member: u64) -> Vec<u8> {
        let durable = self.durable_index();
        self.rollbacks.reached(self.member(), durable);
        let reached =
            |(other, address): &(u64, String)| Some((*other, self.links.working_socket(address)?));
        messages::bytes(&Probe {
            address: self.address.clone().unwrap_or_default(),
            bound: self.bound.get().copied(),
            durable,
            witnessed: self.rollbacks.highest(member).unwrap_or(0),
            is_rolled_back: self.has_withdrawn(),
            peers: self.others().iter().filter_map(reached).collect(),
        })
    }

    fn compare_logs(&self, member: u64, probe: &Probe) {
        if probe.witnessed > self.own_highest_index() {
            self.withdraw();
        }
        let has_advanced = Some(probe.durable) > self.rollbacks.highest(member);
        if has_advanced || probe.durable >= self.replica.applied_index() {
            self.shortages.space_reports.lock().note_writing(member, since_boot());
        }
        self.rollbacks.reached(member, probe.durable);
        self.rollbacks.set(member, probe.is_rolled_back);
    }

    /// The highest log index that this process has ever had. Its log can be shorter while it
    /// installs a snapshot.
    fn own_highest_index(&self) -> u64 {
        let index = self.log.last_index().max(self.replica.applied_index());
        self.rollbacks.reached(self.member(), index)
    }

    /// Learns the addresses at which the sender reaches the other members. Two members that both
    /// start during a DNS outage could not find each other otherwise.
    fn learn_peers(&self, probe: &Probe) {
        for (member, address) in self.others() {
            if let Some((_, socket)) = probe.peers.iter().find(|(peer, _)| *peer == member) {
                self.links.suggest(member, &address, *socket);
            }
        }
    }

    /// Learns the address at which `peer` listens. This lets a member that starts during a DNS
    /// outage find the others, and finds a member that has moved before DNS caches expire.
    fn learn_address(&self, peer: Peer, probe: &Probe) {
        let is_registered = self.address_of(peer.member).is_some_and(|it| it == probe.address);
        let Some(bound) = probe.bound.filter(|_| is_registered) else { return };
        let host = if bound.ip().is_unspecified() { peer.address } else { bound };
        let socket = SocketAddr::new(host.ip().to_canonical(), bound.port());
        self.links.suggest(peer.member, &probe.address, socket);
    }
}
