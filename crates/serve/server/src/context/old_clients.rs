//! Reports the agents and Rust clients that are refused for their release, because they cannot always show the reason.

use std::time::Duration;

use parking_lot::Mutex;

use beanpole_coordination::versions::ClientTooOld;
use beanpole_system::throttle::Throttle;

/// A refused client reconnects within this time, unless it was upgraded or stopped.
const NOTICE: Duration = Duration::from_secs(30);

#[derive(Default)]
pub(crate) struct OldClients {
    /// The server's uptime at the last refusal, and that client's address.
    last: Mutex<Option<(Duration, String)>>,
    log: Throttle,
}

impl OldClients {
    pub(crate) fn note_refusal(&self, client: String, uptime: Duration) {
        if let Some(suppressed) = self.log.due() {
            tracing::error!(target: "beanpole", client, suppressed, "refused an agent or a Rust client: {ClientTooOld}");
        }
        *self.last.lock() = Some((uptime, client));
    }

    /// The address of one that is still being refused.
    pub(crate) fn recent(&self, uptime: Duration) -> Option<String> {
        let (refused_at, client) = self.last.lock().clone()?;
        (uptime < refused_at + NOTICE).then_some(client)
    }
}
