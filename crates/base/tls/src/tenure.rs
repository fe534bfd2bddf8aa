//! Ends all connections that were authenticated before some moment.

use std::io;
use std::sync::Arc;

use tokio::sync::Semaphore;

/// Shared by the connections that end together. The semaphore has no permits, and is only ever closed.
#[derive(Clone, Debug)]
pub(super) struct Tenure(Arc<Semaphore>);

impl Default for Tenure {
    fn default() -> Self {
        Self(Arc::new(Semaphore::new(0)))
    }
}

impl Tenure {
    pub(super) fn end(&self) {
        self.0.close();
    }

    /// Fails once it has ended.
    pub(super) fn check(&self) -> io::Result<()> {
        if self.0.is_closed() { Err(aborted()) } else { Ok(()) }
    }

    /// Completes when it has ended. Cancel-safe.
    pub(super) async fn ended(&self) -> io::Error {
        drop(self.0.acquire().await);
        aborted()
    }
}

fn aborted() -> io::Error {
    io::Error::new(io::ErrorKind::ConnectionAborted, "the cluster's keys were rotated")
}
