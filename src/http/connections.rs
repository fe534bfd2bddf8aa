//! Limits the connections of the HTTP port in a way that never makes a health check wait.
//!
//! A new connection is always accepted. At the limit, it replaces the oldest one that is not being served.

use std::collections::VecDeque;
use std::sync::{Arc, OnceLock, Weak};

use beanpole_system::task;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::task::{JoinHandle, yield_now};

/// The most requests that are served at a time, not counting health checks. Others wait.
pub const REQUESTS_MAX: usize = 16;

/// The most open connections.
pub(crate) const CONNECTIONS_MAX: usize = 4 * REQUESTS_MAX;

type Permit = OnceLock<OwnedSemaphorePermit>;

/// The tasks of the open connections, oldest first.
pub(super) struct Connections<T> {
    tasks: VecDeque<(JoinHandle<T>, Weak<Permit>)>,
    requests: Arc<Semaphore>,
}

/// A connection's claim to be one of the [`REQUESTS_MAX`] requests. Dropping it releases the claim.
pub(super) struct Slot {
    requests: Arc<Semaphore>,
    permit: Arc<Permit>,
}

impl<T: Send + 'static> Connections<T> {
    pub(super) fn new() -> Self {
        Self { tasks: VecDeque::new(), requests: Arc::new(Semaphore::new(REQUESTS_MAX)) }
    }

    /// Runs a connection in its own task, and makes room for the next one.
    pub(super) async fn spawn<F>(&mut self, connection: impl FnOnce(Slot) -> F)
    where
        F: Future<Output = T> + Send + 'static,
    {
        let slot = Slot { requests: Arc::clone(&self.requests), permit: Arc::default() };
        let permit = Arc::downgrade(&slot.permit);
        self.tasks.push_back((task::spawn(connection(slot)), permit));
        // In a burst, requests that have arrived must be read before their connections count as idle.
        yield_now().await;
        self.tasks.retain(|(task, _)| !task.is_finished());
        if self.tasks.len() < CONNECTIONS_MAX {
            return;
        }
        let is_idle = |permit: &Weak<Permit>| permit.upgrade().is_none_or(|it| it.get().is_none());
        let oldest = self.tasks.iter().position(|(_, permit)| is_idle(permit));
        let oldest = oldest.and_then(|index| self.tasks.remove(index));
        let (task, _) = oldest.expect("there are more connections than permits");
        task.abort();
        drop(task.await);
    }
}

impl Slot {
    /// Waits until the request may be served. From then on, the connection is not evicted.
    pub(super) async fn acquire(&self) {
        let permit = Arc::clone(&self.requests).acquire_owned().await;
        self.permit.get_or_init(|| permit.expect("the semaphore is never closed"));
    }
}
