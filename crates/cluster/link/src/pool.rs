//! A pool of links for short requests to other members.
//!
//! Each link has a task of its own that dials it and carries the requests. So it outlives callers
//! that give up: where members are far apart, opening a link takes longer than most callers wait
//! for an answer.

use std::collections::{BTreeMap, VecDeque};
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::{mpsc, oneshot};
use tokio::time::sleep;

use super::dial::{dial, dial_socket};
use super::error::{DialError, LinkError};
use super::failures::Failures;
use super::frame::Frame;
use super::identity::{LocalIdentity, Purpose};
use super::round_trips::{RoundTrip, RoundTrips};
use super::stream::Link;
use beanpole_system::clock::since_boot;
use beanpole_system::endpoint::Endpoint;
use beanpole_system::task;

/// The most requests without an answer on one link; as many more may wait to be sent.
const REQUESTS_MAX: usize = 64;

/// The round trips that are added to [`PoolLimits::dial`] and to [`PoolLimits::silence`].
const DIAL_ROUND_TRIPS: u32 = 5;
const SILENCE_ROUND_TRIPS: u32 = 2;

/// Links to other members. Clones share them.
#[derive(Clone)]
pub struct LinkPool {
    dialer: Arc<Dialer>,
    /// By member and purpose.
    links: Arc<Mutex<BTreeMap<(u64, u8), PooledLink>>>,
}

struct Dialer {
    us: Arc<LocalIdentity>,
    limits: PoolLimits,
    observer: Observer,
    failures: Failures,
    round_trips: RoundTrips,
}

/// Is told of each attempt to dial a member, and whether its port refused.
type Observer = Box<dyn Fn(u64, bool) + Send + Sync>;

/// How long members wait for each other, besides the measured round trips.
#[derive(Clone, Copy, Debug)]
pub struct PoolLimits {
    /// For a link to open.
    pub dial: Duration,
    /// For the answer to a request.
    pub silence: Duration,
}

/// A link that is open, or will be for the next request. Its task ends when this is dropped.
struct PooledLink {
    address: String,
    requests: Requests,
}

/// Requests for a link. `None` only has it opened.
type Requests = mpsc::Sender<Option<Request>>;

struct Request {
    kind: u8,
    body: Vec<u8>,
    /// How long the other member may work on it.
    work: Duration,
    answer: oneshot::Sender<Frame>,
}

/// A request that awaits its answer.
struct Asked {
    id: u64,
    work: Duration,
    /// The boot time of its sending, if the answer waits for nothing but the network.
    measured_from: Option<Duration>,
    answer: oneshot::Sender<Frame>,
}

impl LinkPool {
    /// A pool without links. After each attempt to dial a member, `observer` is told whether its port refused.
    pub fn new(
        us: &Arc<LocalIdentity>,
        limits: PoolLimits,
        observer: impl Fn(u64, bool) + Send + Sync + 'static,
    ) -> Self {
        let (observer, failures) = (Box::new(observer), Failures::default());
        let (us, round_trips) = (Arc::clone(us), RoundTrips::default());
        let dialer = Arc::new(Dialer { us, limits, observer, failures, round_trips });
        Self { dialer, links: Arc::default() }
    }

    /// The member that dials.
    pub fn own_member(&self) -> u64 {
        self.dialer.us.member
    }

    /// Opens a link for the caller alone.
    ///
    /// # Errors
    ///
    /// As [`dial`](dial()).
    pub async fn dial(
        &self,
        member: u64,
        address: &str,
        purpose: Purpose,
    ) -> Result<Link, DialError> {
        self.dialer.dial(member, address, purpose).await
    }

    /// Sends a request over a pooled link. `None` when the link cannot be opened or ends before the
    /// answer. The request may have been sent even if the caller gives up.
    pub async fn ask(
        &self,
        to: (u64, &str),
        purpose: Purpose,
        kind: u8,
        body: Vec<u8>,
    ) -> Option<Frame> {
        self.ask_for_work(to, purpose, (kind, body), Duration::ZERO).await
    }

    /// Like [`Self::ask`], for a request on which the member may `work` that long. Later requests on that link wait too.
    pub async fn ask_for_work(
        &self,
        (member, address): (u64, &str),
        purpose: Purpose,
        (kind, body): (u8, Vec<u8>),
        work: Duration,
    ) -> Option<Frame> {
        let (answer, answered) = oneshot::channel();
        let request = Request { kind, body, work, answer };
        self.requests(member, address, purpose).try_send(Some(request)).ok()?;
        answered.await.ok()
    }

    /// The round trip to `member`, as measured on the link for heartbeats.
    pub fn round_trip(&self, member: u64) -> RoundTrip {
        self.dialer.round_trips.of(member)
    }

    /// Opens the link that [`Self::ask`] needs, if there is none.
    pub fn open(&self, member: u64, address: &str, purpose: Purpose) {
        // If the channel is full, requests are already having the link opened.
        self.requests(member, address, purpose).try_send(None).ok();
    }

    /// Tries `socket` in the background if the name `address` does not lead to `member`. If the member
    /// authenticates there, later dials fall back to it.
    pub fn suggest(&self, member: u64, address: &str, socket: SocketAddr) {
        let (endpoint, dialer) = (Endpoint::shared(address), Arc::clone(&self.dialer));
        if !endpoint.needs_address() {
            return;
        }
        drop(task::spawn(async move {
            let (at, limit) = ((endpoint.name(), socket), dialer.limits.dial);
            if dial_socket(&dialer.us, member, at, Purpose::Heartbeat, limit).await.is_ok() {
                endpoint.remember(socket);
            }
        }));
    }

    /// Where the last dial of the DNS name `address` has succeeded, if it has.
    pub fn working_socket(&self, address: &str) -> Option<SocketAddr> {
        Endpoint::shared(address).working_address()
    }

    /// Counts and logs a failure to reach a process that is to join, which is not dialled through the pool.
    pub fn record_join_failure(&self, address: &str, error: &DialError) {
        self.dialer.failures.record(0, address, error);
    }

    /// How often a member could not be dialled or left a pooled link unanswered, by cause.
    pub fn failures(&self) -> Vec<(&'static str, u64)> {
        self.dialer.failures.by_cause()
    }

    /// The channel of the link to `member`, whose task is started if there is none.
    fn requests(&self, member: u64, address: &str, purpose: Purpose) -> Requests {
        let mut links = self.links.lock();
        let key = (member, purpose as u8);
        if let Some(link) = links.get(&key).filter(|link| link.address == address) {
            return link.requests.clone();
        }
        let (requests, waiting) = mpsc::channel(REQUESTS_MAX);
        let (dialer, address) = (Arc::clone(&self.dialer), address.to_owned());
        let link = PooledLink { address: address.clone(), requests: requests.clone() };
        drop(task::spawn(async move { dialer.serve(member, &address, purpose, waiting).await }));
        links.insert(key, link);
        requests
    }
}

impl Dialer {
    async fn dial(&self, member: u64, address: &str, purpose: Purpose) -> Result<Link, DialError> {
        let limit = self.limits.dial + self.round_trips.of(member).usual * DIAL_ROUND_TRIPS;
        let dialled = dial(&self.us, member, address, purpose, limit).await;
        (self.observer)(member, matches!(dialled, Err(DialError::Refused)));
        dialled.inspect_err(|error| self.failures.record(member, address, error))
    }

    /// Carries `requests` to `member`. Dials when there is a request and no link.
    async fn serve(
        &self,
        member: u64,
        address: &str,
        purpose: Purpose,
        mut requests: mpsc::Receiver<Option<Request>>,
    ) {
        while let Some(first) = requests.recv().await {
            match self.dial(member, address, purpose).await {
                Ok(link) => {
                    let ended = self.carry(link, (member, purpose), first, &mut requests).await;
                    tracing::debug!(member, ?purpose, ?ended, "a pooled link has ended");
                    if matches!(ended, Err(LinkError::TimedOut)) {
                        self.failures.record(member, address, &DialError::TimedOut);
                    }
                }
                Err(error) => {
                    tracing::debug!(member, ?purpose, %error, "a pooled link cannot be opened");
                    // Dropping the requests tells their callers. The next request dials again.
                    while requests.try_recv().is_ok() {}
                }
            }
        }
    }

    /// Sends requests as they come, and passes the answers to their callers. Ends with the link, or when an answer is overdue.
    async fn carry(
        &self,
        link: Link,
        (member, purpose): (u64, Purpose),
        first: Option<Request>,
        requests: &mut mpsc::Receiver<Option<Request>>,
    ) -> Result<(), LinkError> {
        let (mut reader, mut writer) = link.split();
        let (mut asked, mut id) = (VecDeque::<Asked>::new(), 0_u64);
        let patience = |work: Duration| {
            let round_trip = self.round_trips.of(member).usual;
            sleep(self.limits.silence + work + round_trip * SILENCE_ROUND_TRIPS)
        };
        let mut silence = pin!(patience(Duration::ZERO));
        let mut next = first;
        loop {
            if let Some(request) = next.take().filter(|request| !request.answer.is_closed()) {
                let Request { kind, body, work, answer } = request;
                if asked.is_empty() {
                    silence.set(patience(work));
                }
                id += 1;
                writer.feed(kind, id, &body);
                writer.flush().await?;
                let is_quick = work.is_zero() && asked.iter().all(|it| it.work.is_zero());
                let measured_from = (is_quick && purpose == Purpose::Heartbeat).then(since_boot);
                asked.push_back(Asked { id, work, measured_from, answer });
            }
            tokio::select! {
                frame = reader.next() => {
                    let Some(frame) = frame? else { return Ok(()) };
                    let misanswered = LinkError::Misanswered { asked: id, answered: frame.id };
                    let first = asked.pop_front().filter(|it| it.id == frame.id).ok_or(misanswered)?;
                    if let Some(sent) = first.measured_from {
                        self.round_trips.add(member, since_boot().saturating_sub(sent));
                    }
                    if let Some(second) = asked.front() {
                        silence.set(patience(second.work));
                    }
                    // The caller may have given up.
                    drop(first.answer.send(frame));
                }
                request = requests.recv(), if asked.len() < REQUESTS_MAX => match request {
                    Some(request) => next = request,
                    None => return Ok(()),
                },
                () = &mut silence, if !asked.is_empty() => return Err(LinkError::TimedOut),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use tokio::time::timeout;

    use super::*;
    use crate::{MemberPort, Secret, serve};
    use beanpole_tls::Encryption;

    fn member(member: u64) -> Arc<LocalIdentity> {
        let secret = Secret::new(b"correct horse battery staple").expect("it is long enough");
        Arc::new(LocalIdentity { cluster: 7, member, secret, encryption: Encryption::default() })
    }

    #[tokio::test]
    async fn a_link_is_opened_though_its_caller_has_given_up() {
        let port = MemberPort::bind("127.0.0.1:0").await.expect("the system has a port");
        let address = port.local_addr().to_string();
        let limits = PoolLimits { dial: Duration::from_secs(5), silence: Duration::from_secs(5) };
        let links = LinkPool::new(&member(1), limits, |_, _| {});
        let ask = |body: &[u8]| links.ask((2, &address), Purpose::Heartbeat, 1, body.to_vec());
        // The link is not open yet, because nobody accepts it.
        let given_up = timeout(Duration::from_millis(5), ask(b"first")).await;
        assert!(given_up.is_err(), "{given_up:?}");
        let opened = Arc::new(AtomicUsize::new(0));
        let count = Arc::clone(&opened);
        let welcome = move |_, link| {
            count.fetch_add(1, Ordering::Relaxed);
            let echo = |frame: Frame| async move { (frame.kind, frame.body.to_vec()) };
            drop(tokio::spawn(serve(link, echo)));
        };
        let serving = tokio::spawn(port.run(member(2), Arc::new(welcome)));
        for body in [b"second", b"third!"] {
            let answer = ask(body).await.expect("it answers");
            assert_eq!(answer.body, &body[..]);
        }
        assert_eq!(opened.load(Ordering::Relaxed), 1);
        serving.abort();
    }
}
