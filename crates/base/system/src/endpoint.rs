//! Name resolution for members, agents and the Rust client, kept off the failover path.
//!
//! A dial uses the addresses that are already known while the name resolves in the background. A
//! failed lookup discards nothing, a late answer is kept, and the address that last worked remains
//! a fallback in case DNS gives a wrong answer.
//!
//! Lookups go through the system's resolver, so that `/etc/hosts` and NSS apply. It cannot be
//! interrupted, so each name has at most one lookup, on a detached thread: a hanging lookup delays
//! neither other names nor the shutdown of the runtime.

use std::future::poll_fn;
use std::io;
use std::net::{IpAddr, SocketAddr, ToSocketAddrs};
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::Poll;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::sleep;

use super::clock::since_boot;
use super::process::PerProcess;
use beanpole_planted::{self as planted, Bug};

/// The most addresses of one name that are kept.
const ADDRESSES_MAX: usize = 8;

/// The minimum time between lookups of a name. A dead peer is dialled many times a second.
const LOOKUP_PAUSE: Duration = Duration::from_millis(250);

/// How long an answer counts as the current address of a name. The duration of its lookup is added, because the next
/// answer will take as long: otherwise a slow resolver could never confirm an address for long enough.
const CURRENT_FOR: Duration = Duration::from_secs(1);

/// The minimum time between warnings about one name.
const WARNING_PAUSE: Duration = Duration::from_secs(60);

/// How long the first lookup of a name may take. The system's resolver gives each silent name server 5 s.
const FIRST_LOOKUP_LIMIT: Duration = Duration::from_secs(30);

/// The most names that [`Endpoint::shared`] caches.
const SHARED_MAX: usize = 256;

/// The most recently used is last.
static SHARED: PerProcess<Mutex<Vec<Endpoint>>> = PerProcess::new(Mutex::default);

static FAILED_LOOKUPS: AtomicU64 = AtomicU64::new(0);

/// A `HOST:PORT` and its known socket addresses. Clones share them.
#[derive(Clone)]
pub struct Endpoint(Arc<Inner>);

/// Why [`Endpoint::dial`] has failed.
#[derive(Debug, PartialEq, Eq)]
pub enum Unreached<E> {
    /// No address is known. Holds the resolver's error.
    Unresolved(String),
    /// Every address has failed. Holds at least one error, in the order in which they occurred.
    Failed(Vec<E>),
    /// An attempt was still running at the time limit. Holds the errors of the others.
    TimedOut(Vec<E>),
}

type Resolver = Box<dyn Fn(&str) -> io::Result<Vec<SocketAddr>> + Send + Sync>;

struct Inner {
    name: String,
    /// `None` for an IP address.
    resolver: Option<Resolver>,
    state: watch::Sender<State>,
}

/// Times are boot times.
#[derive(Default)]
struct State {
    /// The last successful answer.
    resolved: Vec<SocketAddr>,
    last_good: Option<SocketAddr>,
    /// See [`Endpoint::suggest`].
    suggested: Option<SocketAddr>,
    has_dial_failed: bool,
    is_resolving: bool,
    lookup_began_at: Duration,
    lookup_ended_at: Option<Duration>,
    /// See [`Endpoint::is_current`].
    current_until: Duration,
    lookup_error: Option<String>,
    warned_at: Option<Duration>,
}

/// How many lookups have failed in this process.
pub fn failed_lookups() -> u64 {
    FAILED_LOOKUPS.load(Ordering::Relaxed)
}

impl Endpoint {
    /// An endpoint for `HOST:PORT`. Nothing is resolved yet.
    pub fn new(name: &str) -> Self {
        Self::with_resolver(name, Box::new(|name| Ok(name.to_socket_addrs()?.collect())))
    }

    /// Like [`Self::new`], with the addresses that this process has found before.
    pub fn shared(name: &str) -> Self {
        let mut endpoints = SHARED.get().lock();
        let known = endpoints.iter().rposition(|endpoint| endpoint.name() == name);
        let endpoint = known.map_or_else(|| Self::new(name), |index| endpoints.remove(index));
        if endpoints.len() == SHARED_MAX {
            endpoints.remove(0);
        }
        endpoints.push(endpoint.clone());
        endpoint
    }

    fn with_resolver(name: &str, resolver: Resolver) -> Self {
        let literal = name.parse::<SocketAddr>().ok();
        let state = State { resolved: literal.into_iter().collect(), ..State::default() };
        let resolver = literal.is_none().then_some(resolver);
        Self(Arc::new(Inner { name: name.to_owned(), resolver, state: watch::Sender::new(state) }))
    }

    /// The `HOST:PORT` as it was given.
    pub fn name(&self) -> &str {
        &self.0.name
    }

    /// Runs `attempt` on the known addresses, and on those that arrive meanwhile, until one succeeds
    /// or `limit` is over. The next attempt starts when one fails, or after `stagger`.
    ///
    /// An attempt should include the handshake: its success makes the address the fallback.
    /// Dropping the future cancels the attempts, but not the lookup.
    ///
    /// # Errors
    ///
    /// [`Unreached`].
    pub async fn dial<T, E, A: Future<Output = Result<T, E>>>(
        &self,
        stagger: Duration,
        limit: Duration,
        attempt: impl Fn(SocketAddr) -> A,
    ) -> Result<T, Unreached<E>> {
        self.refresh();
        if planted::is(Bug::DnsBlocksDial) {
            drop(tokio::time::timeout(limit, self.refreshed()).await);
            if !self.is_current() {
                return Err(Unreached::Unresolved("no current answer".to_owned()));
            }
        }
        let mut changes = self.0.state.subscribe();
        let mut deadline = pin!(sleep(limit));
        let (mut tried, mut running, mut errors) = (Vec::new(), Vec::new(), Vec::new());
        loop {
            let (next, is_resolving) = {
                let state = changes.borrow_and_update();
                (state.candidates().find(|it| !tried.contains(it)), state.is_resolving)
            };
            if let Some(address) = next {
                tried.push(address);
                running.push((address, Box::pin(attempt(address))));
            }
            if running.is_empty() && !(tried.is_empty() && is_resolving) {
                break;
            }
            tokio::select! {
                biased;
                (address, result) = first_finished(&mut running) => match result {
                    Ok(connection) => {
                        self.remember(address);
                        return Ok(connection);
                    }
                    Err(error) => errors.push(error),
                },
                () = &mut deadline => break,
                () = sleep(stagger), if next.is_some() => {}
                _ = changes.changed(), if next.is_none() => {}
            }
        }
        self.0.state.send_modify(|state| state.has_dial_failed = true);
        if tried.is_empty() {
            let error = changes.borrow().lookup_error.clone();
            return Err(Unreached::Unresolved(error.unwrap_or_else(|| "timed out".to_owned())));
        }
        Err(match running.is_empty() {
            true => Unreached::Failed(errors),
            false => Unreached::TimedOut(errors),
        })
    }

    /// Starts a lookup in the background, unless one is running or has just ended.
    pub fn refresh(&self) {
        let claim = |state: &mut State| {
            let is_due = !state.is_resolving && !is_within(state.lookup_ended_at, LOOKUP_PAUSE);
            if is_due {
                (state.is_resolving, state.lookup_began_at) = (true, since_boot());
            }
            is_due
        };
        if self.0.resolver.is_none() || !self.0.state.send_if_modified(claim) {
            return;
        }
        let inner = Arc::clone(&self.0);
        if let Some(world) = crate::simulated::world() {
            let lookup = world.resolve(&inner.name);
            return drop(crate::task::spawn(async move { inner.finish_lookup(lookup.await) }));
        }
        let thread = std::thread::Builder::new().name("resolver".to_owned());
        let spawned = thread.spawn(move || {
            let resolver = inner.resolver.as_ref().expect("only names are resolved");
            inner.finish_lookup(resolver(&inner.name));
        });
        if let Err(error) = spawned {
            self.0.finish_lookup(Err(error));
        }
    }

    /// Like [`Self::refresh`], and waits until the lookup has ended. Cancel-safe.
    pub async fn refreshed(&self) {
        self.refresh();
        drop(self.0.state.subscribe().wait_for(|state| !state.is_resolving).await);
    }

    /// Waits for the first lookup, so that a slow resolver does not use up the time limit of a dial. Cancel-safe.
    pub async fn looked_up(&self) {
        if self.0.state.borrow().lookup_ended_at.is_none() {
            drop(tokio::time::timeout(FIRST_LOOKUP_LIMIT, self.refreshed()).await);
        }
    }

    /// True for an IP address, or a name whose last lookup has succeeded: for a second after it, and for as long again
    /// as it took. Otherwise the peer may be running at an address that is not known here.
    pub fn is_current(&self) -> bool {
        self.0.resolver.is_none() || since_boot() < self.0.state.borrow().current_until
    }

    /// True for a name that has no address, or none that worked in the last dial.
    pub fn needs_address(&self) -> bool {
        let state = self.0.state.borrow();
        self.0.resolver.is_some() && (state.has_dial_failed || state.candidates().next().is_none())
    }

    /// The address of a name at which the last dial has succeeded, if it has.
    pub fn working_address(&self) -> Option<SocketAddr> {
        let state = self.0.state.borrow();
        state.last_good.filter(|_| self.0.resolver.is_some() && !state.has_dial_failed)
    }

    /// The address at which the peer last completed a handshake, and whether the name still resolves to it.
    pub fn last_good(&self) -> Option<(SocketAddr, bool)> {
        let state = self.0.state.borrow();
        state.last_good.map(|address| (address, state.resolved.contains(&address)))
    }

    /// Has dials of a name also try `ip`, after all other addresses. Somebody else has reached the peer there.
    pub fn suggest(&self, ip: IpAddr) {
        let port = self.0.name.rsplit_once(':').and_then(|(_, port)| port.parse().ok());
        let port = port.filter(|_| self.0.resolver.is_some());
        self.0.state.send_modify(|state| state.suggested = port.map(|port| (ip, port).into()));
    }

    /// True if `address` is known only from [`Self::suggest`], so that an attempt must verify whom it has reached.
    pub fn is_only_suggested(&self, address: SocketAddr) -> bool {
        let state = self.0.state.borrow();
        state.suggested == Some(address)
            && state.candidates().filter(|it| *it == address).count() == 1
    }

    /// Makes `address` the fallback. The peer must have completed a handshake there.
    pub fn remember(&self, address: SocketAddr) {
        self.0.state.send_modify(|state| {
            (state.last_good, state.has_dial_failed) = (Some(address), false);
        });
    }
}

impl Inner {
    fn finish_lookup(&self, answer: io::Result<Vec<SocketAddr>>) {
        let answer = match answer {
            Ok(addresses) if addresses.is_empty() => Err("the name has no address".to_owned()),
            Ok(addresses) => Ok(addresses.into_iter().take(ADDRESSES_MAX).collect()),
            Err(error) => Err(error.to_string()),
        };
        self.state.send_modify(|state| {
            (state.is_resolving, state.lookup_ended_at) = (false, Some(since_boot()));
            match answer {
                Ok(addresses) => state.lookup_succeeded(addresses),
                Err(error) => state.lookup_failed(&self.name, error),
            }
        });
    }
}

impl State {
    /// The addresses in the order in which they are tried, with repeats. DNS outranks the fallback,
    /// so that a name can be moved away from a server that is still running.
    fn candidates(&self) -> impl Iterator<Item = SocketAddr> {
        let confirmed = self.last_good.filter(|address| self.resolved.contains(address));
        confirmed
            .into_iter()
            .chain(self.resolved.iter().copied())
            .chain(self.last_good)
            .chain(self.suggested)
    }

    fn lookup_succeeded(&mut self, addresses: Vec<SocketAddr>) {
        (self.resolved, self.lookup_error) = (addresses, None);
        let took = since_boot().saturating_sub(self.lookup_began_at).min(FIRST_LOOKUP_LIMIT);
        // A quick answer between slow ones does not make the next one quick.
        self.current_until = self.current_until.max(since_boot() + CURRENT_FOR + took);
    }

    fn lookup_failed(&mut self, name: &str, error: String) {
        self.current_until = Duration::ZERO;
        FAILED_LOOKUPS.fetch_add(1, Ordering::Relaxed);
        // Without any address the dial fails, and its caller reports that.
        let cached = self.candidates().next();
        if let Some(cached) = cached.filter(|_| !is_within(self.warned_at, WARNING_PAUSE)) {
            self.warned_at = Some(since_boot());
            tracing::warn!("cannot resolve {name}: {error}; using the cached address {cached}");
        }
        self.lookup_error = Some(error);
    }
}

/// Removes the first attempt that finishes. Never completes if there is none.
async fn first_finished<A: Future>(
    running: &mut Vec<(SocketAddr, Pin<Box<A>>)>,
) -> (SocketAddr, A::Output) {
    poll_fn(|context| {
        for index in 0..running.len() {
            if let Poll::Ready(result) = running[index].1.as_mut().poll(context) {
                return Poll::Ready((running.remove(index).0, result));
            }
        }
        Poll::Pending
    })
    .await
}

fn is_within(time: Option<Duration>, age_max: Duration) -> bool {
    time.is_some_and(|time| since_boot().saturating_sub(time) < age_max)
}

#[cfg(test)]
mod tests;
