//! Asks the server, which runs in another thread or on another host, and may be busy, stopped or without a majority.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::sync::Semaphore;
use tokio::time::timeout;

use super::cluster::Cluster;
use beanpole_admin::{Refused, RequestError, Transport};
use beanpole_metrics::{Board, Health};
use beanpole_protocol::admin::{Administrator, REQUEST_LIMIT, RefusalKind, Reply, Request};

/// How long a page waits for an answer.
const ANSWER_LIMIT: Duration = Duration::from_secs(3);

/// The most requests under way.
const REQUESTS_MAX: usize = 16;

/// Why there is no answer.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum Trouble {
    /// It reads its log, waits to become a member, or ends.
    #[error("The server is starting or shutting down.")]
    Absent,
    #[error("The server did not respond in time.")]
    Late,
    #[error("The server is busy with earlier requests.")]
    Busy,
    /// A remote member does not answer.
    #[error("The cluster is unreachable: {0}.")]
    Unreachable(String),
    #[error(transparent)]
    Refused(#[from] Refused),
}

impl Trouble {
    pub(super) fn refused(reason: impl Into<String>) -> Self {
        Self::Refused(Refused::because(reason))
    }

    /// Whether the request may have taken effect.
    pub(super) fn is_uncertain(&self) -> bool {
        match self {
            Self::Absent | Self::Busy => false,
            Self::Late | Self::Unreachable(_) => true,
            Self::Refused(refused) => refused.kind == RefusalKind::Uncertain,
        }
    }
}

/// Who answers the console's requests, and reports its health and its metrics.
pub(super) enum Member {
    Local(InProcess),
    Remote(Cluster),
}

impl Member {
    pub(super) fn health(&self) -> Health {
        match self {
            Self::Local(server) => server.board.health(),
            Self::Remote(cluster) => {
                let summary = cluster.summary();
                Health { is_ready: summary.is_ready, text: summary.health.clone() }
            }
        }
    }

    /// As [`Board::number`].
    pub(super) fn number(&self, name: &str, label: &str) -> Option<u64> {
        match self {
            Self::Local(server) => server.board.number(name, label),
            Self::Remote(cluster) => cluster.summary().numbers.get(name)?.get(label).copied(),
        }
    }

    /// As [`Board::sum`].
    pub(super) fn sum(&self, name: &str) -> u64 {
        match self {
            Self::Local(server) => server.board.sum(name),
            Self::Remote(cluster) => {
                cluster.summary().numbers.get(name).map_or(0, |values| values.values().sum())
            }
        }
    }

    /// Brings the numbers up to date. If no member answers, the health says so.
    pub(super) async fn refresh(&self) {
        if let Self::Remote(cluster) = self {
            drop(cluster.look().await);
        }
    }
}

impl Transport for Member {
    type Error = Trouble;

    async fn send(&self, request: Request) -> Result<Reply, Trouble> {
        // No page waits for a step of a bulk command, so it may take as long as the server allows.
        let limit =
            if matches!(request, Request::ChangeJobs(_)) { REQUEST_LIMIT } else { ANSWER_LIMIT };
        let cluster = match self {
            Self::Local(server) => return server.send(request, limit).await,
            Self::Remote(cluster) => cluster,
        };
        let answer = timeout(limit, cluster.ask(&request)).await.map_err(|_| Trouble::Late)?;
        answer.map_err(|error| match error {
            RequestError::Unanswered(error) => Trouble::Unreachable(error.to_string()),
            RequestError::Refused(reason) => Trouble::refused(reason),
        })
    }
}

/// The server of this process.
pub(super) struct InProcess {
    board: Arc<Board>,
    administrator: Mutex<Option<(Handle, Arc<dyn Administrator>)>>,
    /// A request has its place until it has ended there, not until nobody waits for it.
    places: Arc<Semaphore>,
}

impl InProcess {
    pub(super) fn new(board: Arc<Board>) -> Self {
        let places = Arc::new(Semaphore::new(REQUESTS_MAX));
        Self { board, administrator: Mutex::new(None), places }
    }

    /// Sets who answers, in this runtime.
    pub(super) fn connect(&self, administrator: Arc<dyn Administrator>) {
        *self.administrator.lock() = Some((Handle::current(), administrator));
    }

    /// Asks in the runtime of the server, so that this thread only waits.
    async fn send(&self, request: Request, limit: Duration) -> Result<Reply, Trouble> {
        let connected = self.administrator.lock().clone();
        let (handle, administrator) = connected.ok_or(Trouble::Absent)?;
        let place = Arc::clone(&self.places).try_acquire_owned().map_err(|_| Trouble::Busy)?;
        let mut answering = handle.spawn(async move {
            let reply = administrator.execute(request).await;
            drop(place);
            reply
        });
        let answer = timeout(limit, &mut answering).await;
        answering.abort();
        answer.map_err(|_| Trouble::Late)?.map_err(|_| Trouble::Late)
    }
}
