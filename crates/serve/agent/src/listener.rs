//! Accepts the connections of client libraries until the agent has drained or is stopped.

use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::future::BoxFuture;
use tokio::sync::Semaphore;
use tokio::time::{sleep, timeout};

use super::agent::{Agent, Phase, SHORT_CONNECTION_MAX};
use super::arrival::Arrival;
use super::connection::{self, End};
use super::figures::Libraries;
use super::peer::Peer;
use beanpole_client::Client;
use beanpole_system::clock::since_boot;
use beanpole_system::listener::Listener;
use beanpole_system::memory::{Transit, return_unused};
use beanpole_system::net::Socket;
use beanpole_system::{offload, task};

/// The most connections at a time.
const CONNECTIONS_MAX: usize = 20_000;

/// The pause after a connection could not be accepted. Trying again at once would use up the processor.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// How long a clean stop waits for the last replies, and how long if only the agent's own can come.
const STOP_MAX: Duration = Duration::from_secs(5);
const STOP_IN_OUTAGE_MAX: Duration = Duration::from_millis(100);

const DRAIN_MIN: Duration = Duration::from_millis(100);

/// How often a drain logs that it is still waiting.
const LOG_INTERVAL: Duration = Duration::from_secs(10);

/// How long a shared agent still accepts connections after its drain. keepalived probes it once a second, and then has to
/// move the address.
const HANDOVER: Duration = Duration::from_secs(2);

/// Whether a shared agent serves the client with this address.
pub type Admission = Box<dyn Fn(IpAddr) -> bool + Send + Sync>;

/// Serves client libraries through `client` until `stop` completes. Then it closes all sessions, so that their
/// reserved jobs are ready again at once.
/// It also stops after a drain, which begins when `drain` completes with its time limit, if it has one.
///
/// A draining agent hands out no jobs, and serves all other commands until no worker holds a job. Then it accepts no more
/// connections, and gives the newest a moment to finish. An agent with an `admission` is shared: its clients can go to others.
pub fn serve<'a>(
    listener: Listener,
    admission: Option<Admission>,
    client: Client,
    libraries: Arc<Libraries>,
    drain: BoxFuture<'a, Option<Duration>>,
    stop: BoxFuture<'a, ()>,
) -> BoxFuture<'a, ()> {
    if admission.is_some() {
        client.share();
    }
    let (agent, slots) =
        (Arc::new(Agent::new(client, libraries)), Arc::new(Semaphore::new(CONNECTIONS_MAX)));
    Box::pin(async move {
        let port = Port { agent, slots, admission };
        tokio::select! {
            biased;
            () = stop => {}
            () = port.serve_and_drain(listener, drain) => {}
            never = follow_memory(&port.agent.transit) => match never {},
        }
        port.stop().await;
    })
}

async fn follow_memory(transit: &Arc<Transit>) -> ! {
    // Both need a thread, which the system might refuse later.
    offload::blocking(|| ()).await;
    tokio::select! {
        biased;
        never = transit.follow() => never,
        never = return_unused(|| transit.used()) => never,
    }
}

struct Port {
    agent: Arc<Agent>,
    slots: Arc<Semaphore>,
    admission: Option<Admission>,
}

impl Port {
    async fn serve_and_drain(&self, listener: Listener, drain: BoxFuture<'_, Option<Duration>>) {
        let limit = self.accept_until(&listener, drain).await;
        let Agent { phase, holders, unfinished, .. } = &*self.agent;
        let bound = limit.map(|it| format!(" up to {it:?}")).unwrap_or_default();
        tracing::info!(target: "beanpole", "draining: waiting{bound} for reserved jobs, or for a second signal");
        phase.send_replace(Phase::Draining);
        // Even with a limit of zero, connections need a moment to report that they hold nothing.
        let deadline = limit.map(|it| since_boot() + it.max(DRAIN_MIN));
        let left = || deadline.map(|it| it.saturating_sub(since_boot()));
        let pause = || left().map_or(LOG_INTERVAL, |it| it.min(LOG_INTERVAL));
        while self.accept_until(&listener, timeout(pause(), holders.until_none())).await.is_err() {
            let workers = holders.count();
            if pause().is_zero() {
                tracing::warn!(target: "beanpole", workers, "the drain has timed out, so reserved jobs go to other workers: raise or remove --drain-timeout");
                break;
            }
            let cause = if self.agent.client.is_served() {
                ""
            } else {
                ": no member answers, so no job can be finished"
            };
            tracing::info!(target: "beanpole", workers, seconds_left = left().map(|it| it.as_secs()), "still draining{cause}");
        }
        self.agent.is_ending.store(true, Ordering::Relaxed);
        if self.admission.is_some() {
            self.accept_until(&listener, sleep(HANDOVER)).await;
        }
        // New connections wait for the next process if a supervisor keeps the socket, and are refused otherwise.
        drop(listener);
        drop(timeout(SHORT_CONNECTION_MAX, unfinished.until_none()).await);
    }

    async fn stop(&self) {
        tracing::info!(target: "beanpole", "ending");
        self.agent.phase.send_replace(Phase::Stopping);
        // The cluster ends the sessions that take longer to close, as it does after a crash.
        let limit = if self.agent.client.is_failing_fast() { STOP_IN_OUTAGE_MAX } else { STOP_MAX };
        let all = u32::try_from(CONNECTIONS_MAX).expect("CONNECTIONS_MAX fits into 32 bits");
        drop(timeout(limit, self.slots.acquire_many(all)).await);
    }

    async fn accept_until<T>(&self, listener: &Listener, end: impl Future<Output = T>) -> T {
        tokio::select! {
            biased;
            result = end => result,
            never = self.accept(listener) => match never {},
        }
    }

    async fn accept(&self, listener: &Listener) -> ! {
        loop {
            let slot = Arc::clone(&self.slots)
                .acquire_owned()
                .await
                .expect("the semaphore is never closed");
            match listener.accept().await {
                Ok((socket, address)) => {
                    let peer = Peer::of(&socket, address);
                    let is_admitted = self.admission.as_ref().is_none_or(|it| it(address.ip()));
                    // keepalived probes from this host, which need not be in the networks.
                    if !is_admitted && !address.ip().to_canonical().is_loopback() {
                        self.agent.note_stranger(peer);
                        continue;
                    }
                    tracing::debug!(%peer, "connected");
                    let (agent, arrival) =
                        (Arc::clone(&self.agent), Arrival::new(&self.agent, peer, is_admitted));
                    agent.libraries.accepted.fetch_add(1, Ordering::Relaxed);
                    task::spawn(async move {
                        serve_one(socket, peer, &agent, arrival).await;
                        drop(slot);
                    });
                }
                Err(error) => {
                    tracing::warn!(%error, "cannot accept a connection");
                    sleep(ACCEPT_PAUSE).await;
                }
            }
        }
    }
}

async fn serve_one(socket: Socket, peer: Peer, agent: &Agent, arrival: Arrival) {
    let end = connection::serve(&socket, agent, arrival).await;
    if matches!(end, End::Session(_))
        && let Some(suppressed) = agent.libraries.lost_log.due()
    {
        tracing::warn!(%peer, suppressed, "closed a client connection: {end}");
    }
    tracing::debug!(%peer, %end, "gone");
    agent.libraries.gone.fetch_add(1, Ordering::Relaxed);
}
