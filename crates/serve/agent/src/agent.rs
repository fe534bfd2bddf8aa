//! What the connections of one agent share.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use tokio::sync::watch;

use super::abandoned::AbandonedPuts;
use super::figures::Libraries;
use super::peer::Peer;
use super::refusal_log::RefusalLog;
use beanpole_client::Client;
use beanpole_system::memory::{Transit, available_bytes};
use beanpole_system::receipts::Resets;
use beanpole_system::throttle::Throttle;

/// A connection of at most this age is probably a web request's, which a stop lets finish. A worker gets as long to
/// dispatch after its last job.
pub(super) const SHORT_CONNECTION_MAX: Duration = Duration::from_secs(3);

/// What connections leave of the available memory, bytes: for the trunks, and for free memory that the allocator keeps.
const RESERVED_BYTES: u64 = 16 << 20;

pub(super) struct Agent {
    pub(super) client: Client,
    pub(super) libraries: Arc<Libraries>,
    /// The jobs after whose replies connections were reset.
    pub(super) resets: Resets,
    pub(super) transit: Arc<Transit>,
    pub(super) abandoned: AbandonedPuts,
    pub(super) refusal_log: RefusalLog,
    /// Limits the log lines about clients that are not admitted.
    strangers: Throttle,
    pub(super) phase: watch::Sender<Phase>,
    /// The drain is over, so a floating address can move.
    pub(super) is_ending: AtomicBool,
    /// The connections that hold jobs, or may be about to get one.
    pub(super) holders: Census,
    /// The connections that should not be closed yet. All count until they have noticed the drain.
    pub(super) unfinished: Census,
}

/// How far a stop has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Phase {
    Serving,
    /// No job is handed out.
    Draining,
    /// No command is accepted.
    Stopping,
}

/// Counts the connections that have a [`Mark`].
#[derive(Default)]
pub(super) struct Census(watch::Sender<()>);

/// Whether a connection counts in a [`Census`]. It stops counting when this is dropped.
#[derive(Default)]
pub(super) struct Mark(Option<watch::Receiver<()>>);

impl Agent {
    pub(super) fn new(client: Client, libraries: Arc<Libraries>) -> Self {
        Self {
            client,
            libraries,
            resets: Resets::default(),
            transit: Transit::new(Some(Arc::new(available_bytes)), RESERVED_BYTES),
            abandoned: AbandonedPuts::default(),
            refusal_log: RefusalLog::default(),
            strangers: Throttle::default(),
            phase: watch::Sender::new(Phase::Serving),
            is_ending: AtomicBool::new(false),
            holders: Census::default(),
            unfinished: Census::default(),
        }
    }

    /// Logs that a shared agent closes the connection of `peer` without a reply.
    pub(super) fn note_stranger(&self, peer: Peer) {
        if let Some(suppressed) = self.strangers.due() {
            tracing::warn!(target: "beanpole", %peer, suppressed, "refused a client outside the networks of the shared agent: to admit it, add it to from=");
        }
    }
}

impl Mark {
    pub(super) fn counts(&self) -> bool {
        self.0.is_some()
    }
}

impl Census {
    pub(super) fn set(&self, mark: &mut Mark, counts: bool) {
        if counts != mark.counts() {
            mark.0 = counts.then(|| self.0.subscribe());
        }
    }

    pub(super) fn count(&self) -> usize {
        self.0.receiver_count()
    }

    pub(super) async fn until_none(&self) {
        self.0.closed().await;
    }
}
