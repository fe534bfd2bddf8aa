//! Accepts the connections of client libraries.

use std::net::Shutdown;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::future::BoxFuture;
use tokio::sync::{Semaphore, watch};

use super::connection;
use super::figures::Libraries;
use beanpole_client::Client;
use beanpole_metrics::RefusalCounters;
use beanpole_system::listener::Listener;
use beanpole_system::net::Socket;
use beanpole_system::receipts::Resets;
use beanpole_system::task;

/// The most connections at a time.
const CONNECTIONS_MAX: usize = 20_000;

/// The pause after a connection could not be accepted. Trying again at once would use up the processor.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// How long a clean stop waits for the last replies.
const STOP_MAX: Duration = Duration::from_secs(5);

/// Serves client libraries through `client` until `stop` completes. Then it closes all sessions, so that their
/// reserved jobs are ready again at once.
pub fn serve(
    listener: Listener,
    client: Client,
    libraries: Arc<Libraries>,
    stop: BoxFuture<'_, ()>,
) -> BoxFuture<'_, ()> {
    Box::pin(serve_until(listener, client, libraries, stop))
}

async fn serve_until(
    listener: Listener,
    client: Client,
    libraries: Arc<Libraries>,
    stop: BoxFuture<'_, ()>,
) {
    let slots = Arc::new(Semaphore::new(CONNECTIONS_MAX));
    let resets = Arc::new(Resets::default());
    let (stopping, stops) = watch::channel(false);
    tokio::select! {
        () = accept(&listener, (&client, &resets), (&slots, &libraries), &stops) => {}
        () = stop => {}
    }
    tracing::info!(target: "beanpole", "ending");
    stopping.send_replace(true);
    // Sessions that take longer to close end when their leases expire.
    let all = u32::try_from(CONNECTIONS_MAX).expect("CONNECTIONS_MAX fits into 32 bits");
    drop(tokio::time::timeout(STOP_MAX, slots.acquire_many(all)).await);
}

async fn accept(
    listener: &Listener,
    (client, resets): (&Client, &Arc<Resets>),
    (slots, libraries): (&Arc<Semaphore>, &Arc<Libraries>),
    stops: &watch::Receiver<bool>,
) {
    loop {
        let slot = Arc::clone(slots).acquire_owned().await.expect("the semaphore is never closed");
        match listener.accept().await {
            Ok((socket, peer)) => {
                tracing::debug!(%peer, "connected");
                let libraries = Arc::clone(libraries);
                libraries.accepted.fetch_add(1, Ordering::Relaxed);
                let (client, resets, stops) = (client.clone(), Arc::clone(resets), stops.clone());
                task::spawn(async move {
                    let end = serve_one(socket, client, resets, stops, &libraries.refusals).await;
                    if matches!(end, connection::End::Session(_))
                        && let Some(suppressed) = libraries.lost_log.due()
                    {
                        tracing::warn!(%peer, suppressed, "closed a client connection: {end}");
                    }
                    tracing::debug!(%peer, %end, "gone");
                    libraries.gone.fetch_add(1, Ordering::Relaxed);
                    drop(slot);
                });
            }
            Err(error) => {
                tracing::warn!(%error, "cannot accept a connection");
                tokio::time::sleep(ACCEPT_PAUSE).await;
            }
        }
    }
}

async fn serve_one(
    socket: Socket,
    client: Client,
    resets: Arc<Resets>,
    stops: watch::Receiver<bool>,
    refusals: &RefusalCounters,
) -> connection::End {
    let end = connection::serve(&socket, client, resets, stops, refusals).await;
    socket.shutdown(Shutdown::Write);
    end
}
