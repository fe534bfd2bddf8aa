//! The member port: accepts connections, and authenticates each before it becomes a [`Link`].

use std::collections::VecDeque;
use std::fmt;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures_util::future::BoxFuture;
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::timeout;

use super::error::is_end;
use super::expected::ExpectedMember;
use super::handshake::{Acceptor, Admitted, Rejection, admit};
use super::identity::{LocalIdentity, Peer, Secret};
use super::refusals::Refusals;
use super::stream::{Link, prepare};
use beanpole_system::listener::Listener;
use beanpole_system::net::Socket;
use beanpole_system::task;
use beanpole_tls::{Encryption, Stream};

/// The most handshakes at the same time. When there are so many, the oldest is aborted: that of a
/// member takes milliseconds, so silent strangers cannot keep members out. [`Guests`] may have to wait
/// for their turn, so they give way first if they have more than half of these slots.
pub const HANDSHAKES_MAX: usize = 64;

/// How long to wait for a handshake to end before the oldest is aborted. In a flood each still gets
/// 64 times as long, and a full backlog is handled in a second.
const CROWDED_PAUSE: Duration = Duration::from_millis(1);

/// The time limit of a handshake.
const HANDSHAKE_MAX: Duration = Duration::from_secs(2);

/// The pause after `accept` has failed. It fails when there are no file descriptors left, and would
/// fail again at once.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// Takes the connections to the member port that are not from members. It must authenticate one within the time limit
/// of a handshake, and continue in a task of its own.
pub trait Guests: fmt::Debug + Send + Sync {
    /// Whether a connection that begins with this byte is one of them.
    fn accepts(&self, first_byte: u8) -> bool;
    /// Takes a connection, of which nothing has been read.
    fn receive(self: Arc<Self>, stream: Stream) -> BoxFuture<'static, ()>;
}

/// The port where other members dial. Dropping it closes the port.
#[derive(Debug)]
pub struct MemberPort {
    listener: Listener,
    address: SocketAddr,
    handshake_max: Duration,
    refusals: Refusals,
    encryption: Encryption,
    guests: Option<Arc<dyn Guests>>,
    expected: ExpectedMember,
}

impl MemberPort {
    /// Binds `address`, a host and a port. For port 0 the system chooses one.
    ///
    /// Connections queue in the kernel until [`run`](Self::run) accepts them.
    ///
    /// # Errors
    ///
    /// When the host cannot be resolved, or the port is in use or not allowed.
    pub async fn bind(address: &str) -> io::Result<Self> {
        Self::bind_with(address, HANDSHAKE_MAX).await
    }

    pub(super) async fn bind_with(address: &str, handshake_max: Duration) -> io::Result<Self> {
        let (listener, address) = Listener::bind(address).await?;
        Ok(Self {
            listener,
            address,
            handshake_max,
            refusals: Refusals::default(),
            encryption: Encryption::default(),
            guests: None,
            expected: ExpectedMember::default(),
        })
    }

    /// Says whether links are encrypted. By default none are.
    #[must_use]
    pub fn encrypted(self, encryption: Encryption) -> Self {
        Self { encryption, ..self }
    }

    /// Also accepts `guests`, within the same bounds as handshakes.
    #[must_use]
    pub fn with_guests(self, guests: Arc<dyn Guests>) -> Self {
        Self { guests: Some(guests), ..self }
    }

    /// Whether links are encrypted.
    pub fn encryption(&self) -> &Encryption {
        &self.encryption
    }

    /// Tells whether other members look for one of them here, during [`Self::next_join`].
    pub fn expected(&self) -> ExpectedMember {
        self.expected.clone()
    }

    /// The address, with the port that the system chose.
    pub fn local_addr(&self) -> SocketAddr {
        self.address
    }

    /// Accepts links of members of our cluster. Never completes.
    ///
    /// Handshakes run in their own tasks, at most [`HANDSHAKES_MAX`] at a time and for 2 s each.
    /// `welcome` gets the established links. It runs in the task that polls this, and must not
    /// block.
    pub async fn run(self, us: Arc<LocalIdentity>, welcome: Arc<dyn Fn(Peer, Link) + Send + Sync>) {
        self.accept_links(&us, welcome).await;
    }

    /// Like [`Self::run`], but the port stays open when the future is dropped.
    pub async fn accept_links(
        &self,
        us: &LocalIdentity,
        welcome: Arc<dyn Fn(Peer, Link) + Send + Sync>,
    ) {
        let member = Some((us.cluster, us.member));
        let acceptor = self.acceptor(&us.secret, member);
        let mut handshakes = Handshakes::default();
        loop {
            let accepted = self.next(&acceptor, &mut handshakes).await;
            let Admitted { member, purpose, process, .. } = accepted.admitted;
            welcome(Peer { member, process, purpose, address: accepted.address }, accepted.link);
        }
    }

    /// For a process that belongs to no cluster yet: waits for an invitation. Returns the link to
    /// the inviting member, and the id of its cluster. All other diallers get
    /// [`NotAMemberYet`](crate::RejectReason::NotAMemberYet).
    ///
    /// Cancel-safe: the port stays open, but running handshakes are aborted.
    pub async fn next_join(&self, secret: &Secret) -> (Link, u128) {
        let acceptor = self.acceptor(secret, None);
        let accepted = self.next(&acceptor, &mut Handshakes::default()).await;
        (accepted.link, accepted.admitted.cluster)
    }

    fn acceptor(&self, secret: &Secret, member: Option<(u128, u64)>) -> Arc<Acceptor> {
        let (secret, encryption) = (secret.clone(), self.encryption.clone());
        Arc::new(Acceptor { secret, member, encryption })
    }

    async fn next(&self, acceptor: &Arc<Acceptor>, handshakes: &mut Handshakes) -> AcceptedLink {
        loop {
            let done = tokio::select! {
                // Finished handshakes first, so that they do not pile up in a flood of connections.
                biased;
                Some(done) = handshakes.tasks.join_next() => done,
                () = tokio::time::sleep(CROWDED_PAUSE), if handshakes.are_too_many() => {
                    if let Some(address) = handshakes.abort_oldest() {
                        self.refusals.tell(address, &Rejection::Crowded);
                    }
                    continue;
                }
                (stream, address) = self.accept(), if !handshakes.are_too_many() => {
                    let parties = (Arc::clone(acceptor), self.guests.clone());
                    handshakes.begin(address, |is_guest| {
                        handshake((stream, address), parties, is_guest, self.handshake_max)
                    });
                    continue;
                }
            };
            match done {
                Ok(Ok(Some(accepted))) => return accepted,
                Ok(Ok(None)) => {}
                // This is how a leader learns the id of a process that has got one before it is added.
                Ok(Err((_, Rejection::WrongMember { asked: 0, .. }))) => {}
                Ok(Err((address, rejection))) => {
                    match rejection {
                        Rejection::NotAMemberYet { asked, .. } => self.expected.note(asked),
                        Rejection::Tls(_) | Rejection::BadProof => self.expected.note_other_keys(),
                        _ => {}
                    }
                    self.refusals.tell(address, &rejection);
                }
                // The task was aborted, which is logged above, or has panicked, which logs itself.
                Err(_) => {}
            }
        }
    }

    async fn accept(&self) -> (Socket, SocketAddr) {
        // So that one line is logged, and not one for each attempt: it may go on for hours.
        let mut is_logged = false;
        loop {
            match self.listener.accept().await {
                Ok(accepted) => return accepted,
                Err(error) if is_of_one_connection(&error) => {}
                Err(error) => {
                    if !std::mem::replace(&mut is_logged, true) {
                        tracing::warn!(%error, "cannot accept connections on the member port, retrying");
                    }
                    tokio::time::sleep(ACCEPT_PAUSE).await;
                }
            }
        }
    }
}

/// An authenticated link.
#[derive(Debug)]
struct AcceptedLink {
    admitted: Admitted,
    address: SocketAddr,
    link: Link,
}

/// The outcome of a handshake; `None` for a guest.
type Outcome = Result<Option<AcceptedLink>, (SocketAddr, Rejection)>;

/// The running handshakes. Dropping it aborts them.
#[derive(Debug, Default)]
struct Handshakes {
    tasks: JoinSet<Outcome>,
    /// The oldest first. May include some that are finished.
    by_age: VecDeque<Running>,
}

#[derive(Debug)]
struct Running {
    address: SocketAddr,
    task: AbortHandle,
    /// Set by the task when it has seen the first byte.
    is_guest: Arc<AtomicBool>,
}

impl Handshakes {
    fn begin<H: Future<Output = Outcome> + Send + 'static>(
        &mut self,
        address: SocketAddr,
        handshake: impl FnOnce(Arc<AtomicBool>) -> H,
    ) {
        self.by_age.retain(|running| !running.task.is_finished());
        let is_guest = Arc::<AtomicBool>::default();
        let task = task::spawn_in(&mut self.tasks, handshake(Arc::clone(&is_guest)));
        self.by_age.push_back(Running { address, task, is_guest });
    }

    fn are_too_many(&self) -> bool {
        let running = self.by_age.iter().filter(|running| !running.task.is_finished());
        running.count() >= HANDSHAKES_MAX
    }

    /// Aborts the oldest of the guests or of the others, whichever are more. Returns the address that it was for.
    fn abort_oldest(&mut self) -> Option<SocketAddr> {
        self.by_age.retain(|running| !running.task.is_finished());
        let is_guest = |running: &Running| running.is_guest.load(Ordering::Relaxed);
        let are_most_guests =
            2 * self.by_age.iter().filter(|it| is_guest(it)).count() > self.by_age.len();
        let oldest = self.by_age.iter().position(|it| is_guest(it) == are_most_guests)?;
        let Running { address, task, .. } = self.by_age.remove(oldest)?;
        task.abort();
        Some(address)
    }
}

async fn handshake(
    (stream, address): (Socket, SocketAddr),
    (acceptor, guests): (Arc<Acceptor>, Option<Arc<dyn Guests>>),
    is_guest: Arc<AtomicBool>,
    limit: Duration,
) -> Outcome {
    let admitting = async {
        prepare(&stream)?;
        let mut stream = Stream::from(stream);
        if let Some(guests) = guests
            && stream.first_byte().await?.is_some_and(|byte| guests.accepts(byte))
        {
            is_guest.store(true, Ordering::Relaxed);
            guests.receive(stream).await;
            return Ok(None);
        }
        let admitted = admit(&mut stream, &acceptor).await?;
        let link = Link::new(stream).with_process(admitted.process);
        Ok(Some(AcceptedLink { admitted, address, link }))
    };
    let admitted = timeout(limit, admitting).await.unwrap_or(Err(Rejection::TooSlow));
    admitted.map_err(|rejection| (address, rejection))
}

/// Whether an error of `accept` concerns only one connection, so that the next may succeed.
fn is_of_one_connection(error: &io::Error) -> bool {
    is_end(error)
        || matches!(error.kind(), io::ErrorKind::Interrupted | io::ErrorKind::InvalidInput)
}
