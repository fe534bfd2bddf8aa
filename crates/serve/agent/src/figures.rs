//! The figures of an agent for the metrics port.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use beanpole_client::Client;
use beanpole_metrics::{Board, Family, PHASE_NO_MEMBER, RefusalCounters};
use beanpole_protocol::admin::PHASE_SERVING;
use beanpole_system::endpoint::failed_lookups;
use beanpole_system::periodic;
use beanpole_system::throttle::Throttle;

/// The time between two copies.
const COPY_INTERVAL: Duration = Duration::from_secs(1);

/// Counts the connections of libraries.
#[derive(Default)]
pub struct Libraries {
    pub(super) accepted: AtomicU64,
    pub(super) gone: AtomicU64,
    /// Commands that the agent refuses itself, so that no member sees them.
    pub(super) refusals: RefusalCounters,
    /// Limits the log lines about lost sessions.
    pub(super) lost_log: Throttle,
}

/// What the figures are read from.
pub struct Figures {
    client: Client,
    libraries: Arc<Libraries>,
}

impl Figures {
    /// The figures of an agent.
    pub fn new(client: Client, libraries: Arc<Libraries>) -> Self {
        Self { client, libraries }
    }

    /// Posts them every second. Never completes.
    pub async fn keep_posted(self, board: Arc<Board>) {
        loop {
            let (phase, families) = self.read();
            board.post(phase.to_owned(), families);
            periodic::next(COPY_INTERVAL).await;
        }
    }

    fn read(&self) -> (&'static str, Vec<Family>) {
        let carried = self.client.members();
        let phase = if self.client.is_served() { PHASE_SERVING } else { PHASE_NO_MEMBER };
        let by_member = || carried.iter().cloned();
        let reached = by_member().map(|(member, sessions)| (member, sessions.is_some()));
        let sessions =
            by_member().map(|(member, sessions)| (member, sessions.unwrap_or_default() as u64));
        let gone = self.libraries.gone.load(Ordering::Relaxed);
        let accepted = self.libraries.accepted.load(Ordering::Relaxed);
        let families = vec![
            Family::gauge("connections", "Open client connections.", accepted - gone),
            Family::counter("connections_accepted", "Connections accepted.", accepted),
            Family::counters(
                "refusals",
                "Commands refused by the agent, by reason.",
                "reason",
                self.libraries.refusals.totals(),
            ),
            Family::gauges(
                "member_reached",
                "1 if the agent is connected to the member.",
                "member",
                reached,
            ),
            Family::gauges("member_sessions", "Sessions, by member.", "member", sessions),
            Family::counter(
                "dial_failures",
                "Failed attempts to connect to a member.",
                self.client.dial_failures(),
            ),
            Family::counter(
                "dns_lookup_failures",
                "Failed lookups of member names.",
                failed_lookups(),
            ),
            Family::counter("members_lost", "Disconnections from a member.", self.client.losses()),
        ];
        (phase, families)
    }
}
