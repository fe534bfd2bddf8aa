//! Limits the connections of the HTTP port in a way that never makes a health check wait.
//!
//! A new connection is always accepted. At the limit, it replaces the oldest one that is not being served.

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use beanpole_system::task;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::task::{JoinHandle, yield_now};
use tokio::time::{sleep, timeout};

/// The most requests that are served at a time, not counting health checks. Others wait.
const REQUESTS_MAX: usize = 16;

/// The most open connections.
pub(crate) const CONNECTIONS_MAX: usize = 4 * REQUESTS_MAX;

/// The pause after a connection could not be accepted.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

type Permit = OnceLock<OwnedSemaphorePermit>;

/// The tasks of the open connections, oldest first.
type Tasks<T> = VecDeque<(JoinHandle<T>, Weak<Permit>)>;

/// A connection's claim to be one of the [`REQUESTS_MAX`] requests. Dropping it releases the claim.
pub(super) struct Slot {
    requests: Arc<Semaphore>,
    permit: Arc<Permit>,
}

/// Calls `serve` for each connection, in a task of its own. `limit` is the time until its first byte, and then for
/// the rest. Never completes.
pub(super) async fn accept_all<S, F>(listener: &TcpListener, limit: Duration, serve: S)
where
    S: FnOnce(TcpStream, SocketAddr, Slot) -> F + Clone + Send + 'static,
    F: Future<Output = ()> + Send + 'static,
{
    let (mut tasks, requests) = (Tasks::new(), Arc::new(Semaphore::new(REQUESTS_MAX)));
    loop {
        match listener.accept().await {
            Ok((stream, peer)) => {
                let serve = serve.clone();
                let slot = Slot { requests: Arc::clone(&requests), permit: Arc::default() };
                let permit = Arc::downgrade(&slot.permit);
                let connection = async move {
                    // Browsers connect before they have a request, whose reply must not be cut short for that.
                    drop(timeout(limit, stream.peek(&mut [0])).await?);
                    timeout(limit, serve(stream, peer, slot)).await
                };
                tasks.push_back((task::spawn(connection), permit));
                make_room(&mut tasks).await;
            }
            Err(error) => {
                tracing::debug!(%error, "cannot accept on the metrics port for now");
                sleep(ACCEPT_PAUSE).await;
            }
        }
    }
}

/// Makes room for the next connection.
async fn make_room<T>(tasks: &mut Tasks<T>) {
    // In a burst, requests that have arrived must be read before their connections count as idle.
    yield_now().await;
    tasks.retain(|(task, _)| !task.is_finished());
    if tasks.len() < CONNECTIONS_MAX {
        return;
    }
    let is_idle = |permit: &Weak<Permit>| permit.upgrade().is_none_or(|it| it.get().is_none());
    let oldest = tasks.iter().position(|(_, permit)| is_idle(permit));
    let oldest = oldest.and_then(|index| tasks.remove(index));
    let (task, _) = oldest.expect("there are more connections than permits");
    task.abort();
    drop(task.await);
}

impl Slot {
    /// Waits until the request may be served. From then on, the connection is not evicted.
    pub(super) async fn acquire(&self) {
        let permit = Arc::clone(&self.requests).acquire_owned().await;
        self.permit.get_or_init(|| permit.expect("the semaphore is never closed"));
    }
}
