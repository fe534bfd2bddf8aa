//! Sends requests to a member on another machine, over TLS to its member port.
//!
//! The client sends `auth NAME TOKEN`, as on the client port, and gets a reply as one line of JSON. Then the
//! connection works like one to the admin socket.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::sync::Mutex;
use tokio::time::timeout;

use super::ask::{AskError, exchange, limit_of, read_line};
use super::race::{GRACE, HEAD_START, Race};
use beanpole_json::decode_reply;
use beanpole_protocol::Credentials;
use beanpole_protocol::admin::{MESSAGE_BYTES_MAX, Reply, Request, SetupReply, Standing};
use beanpole_system::connect_error::vagueness;
use beanpole_system::endpoint::{Endpoint, Unreached};
use beanpole_system::net::Socket;
use beanpole_tls::{Stream, Tls};

/// A connection that begins with this byte gets the CA certificate in plaintext, and is closed.
pub const CA_REQUEST: u8 = b'?';

/// Like [`CA_REQUEST`], for the certificates of the CAs that rotations have replaced.
pub const FORMER_CAS_REQUEST: u8 = b'<';

/// Like [`CA_REQUEST`], for the member's [`Standing`] as a line of JSON.
pub const STANDING_REQUEST: u8 = b'=';

/// The greeting of a member that accepts the token, but serves no clients.
pub const GREETING_WITHOUT_QUORUM: &str = "authenticated, without a quorum";

/// During a long request, the member is checked at this interval. It counts as frozen if a check takes the second time.
const CHECK_INTERVAL: Duration = Duration::from_secs(2);
const FROZEN_AFTER: Duration = Duration::from_millis(3_500);

/// The longest CA certificate file, bytes.
const CA_BYTES_MAX: u64 = 64 << 10;

/// How long it may take to connect and authenticate, and the head start of each address of a name.
const CONNECT_LIMIT: Duration = Duration::from_secs(4);
const STAGGER: Duration = Duration::from_millis(250);

/// A cluster, reached through the first of its members that answers.
#[derive(Debug)]
pub struct Remote {
    addresses: Vec<String>,
    tls: Arc<Tls>,
    credentials: Credentials,
    head_start: Duration,
    /// The last connection, with its address.
    open: Mutex<Option<(String, Stream)>>,
}

impl Remote {
    /// `addresses` are member addresses, HOST:PORT. Nothing is connected yet.
    pub fn new(addresses: Vec<String>, tls: Arc<Tls>, credentials: Credentials) -> Self {
        Self { addresses, tls, credentials, head_start: HEAD_START, open: Mutex::default() }
    }

    /// Tries one member at a time. That suits the background requests of a fleet, which would otherwise multiply
    /// the TLS handshakes of members that are slow already.
    #[must_use]
    pub fn without_racing(self) -> Self {
        Self { head_start: CONNECT_LIMIT, ..self }
    }

    /// The member addresses.
    pub fn addresses(&self) -> &[String] {
        &self.addresses
    }

    /// One of the members, on a connection of its own. `None` if no member has this address.
    pub fn only(&self, address: &str) -> Option<Self> {
        let address = self.addresses.iter().find(|it| *it == address)?;
        Some(Self::new(vec![address.clone()], Arc::clone(&self.tls), self.credentials.clone()))
    }

    /// Sends a request. A wrong token is a refusal. Without a `limit`, it waits as long as the member may take.
    ///
    /// # Errors
    ///
    /// [`AskError`]. Unless nobody listens, the request may have been carried out.
    pub async fn ask(&self, request: &Request, limit: Option<Duration>) -> Result<Reply, AskError> {
        let mut open = self.open.lock().await;
        // The member closes a connection that has been idle, for example during a confirmation prompt.
        let is_open = |(_, stream): &(String, Stream)| {
            stream.try_read(&mut [0]).is_err_and(|it| it.kind() == io::ErrorKind::WouldBlock)
                && stream.peer_generation() >= self.tls.generations().highest()
        };
        tokio::task::yield_now().await;
        let kept = open.take().filter(is_open);
        let is_first = kept.is_none();
        let (address, mut stream) = match kept {
            Some(open) => open,
            None => match self.connect().await? {
                (address, stream, Reply::Done { .. }) => (address, stream),
                (_, _, refusal) => return Ok(refusal),
            },
        };
        let (path, limit) = (PathBuf::from(&address), limit.unwrap_or_else(|| limit_of(request)));
        let reply = tokio::select! {
            biased;
            reply = timeout(limit, exchange(&mut stream, request, is_first, &path)) => reply.map_err(|_| limit),
            () = until_frozen(&address) => Err(FROZEN_AFTER),
        };
        let reply = reply.map_err(|limit| AskError::TimedOut { path, limit })??;
        // The caller retries, and this member may have lost its quorum.
        if !matches!(reply, Reply::Refused { is_under_way: true, .. }) {
            *open = Some((address, stream));
        }
        Ok(reply)
    }

    /// Closes the connection, so that the next request looks for a member with a quorum again.
    pub async fn disconnect(&self) {
        *self.open.lock().await = None;
    }

    /// A connection with the reply to its token. A member that lags may not know a token yet, so one that accepts it
    /// is preferred, and then one with a quorum.
    async fn connect(&self) -> Result<(String, Stream, Reply), AskError> {
        let (mut cut_off, mut refused, mut errors) = (None, None, Vec::new());
        let mut race = Race::new(self.addresses.iter().map(|it| self.attempt(it)), self.head_start);
        loop {
            // With a member that has no quorum in hand, the others are probably down.
            let limit = if cut_off.is_some() { self.head_start.max(GRACE) } else { Duration::MAX };
            let Ok(Some((address, result))) = timeout(limit, race.next()).await else { break };
            match result {
                Ok((stream, Reply::Done { text })) if text == GREETING_WITHOUT_QUORUM => {
                    cut_off.get_or_insert((address, stream, Reply::Done { text }));
                }
                Ok((stream, reply @ Reply::Done { .. })) => {
                    return Ok((address, stream, reply));
                }
                Ok((stream, reply)) => refused = Some((address, stream, reply)),
                Err(error) => errors.push(error.to_string()),
            }
        }
        // An agent shuffles the addresses, and logs only an error that differs from the last.
        let mut addresses = self.addresses.clone();
        addresses.sort();
        errors.sort();
        cut_off.or(refused).ok_or_else(|| AskError::nobody(&addresses, errors))
    }

    async fn attempt(&self, address: &str) -> (String, io::Result<(Stream, Reply)>) {
        (address.to_owned(), dial(address, |stream| self.authenticate(stream, address)).await)
    }

    async fn authenticate(&self, mut stream: Stream, address: &str) -> io::Result<(Stream, Reply)> {
        self.tls.dial(&mut stream, address).await?;
        stream.write_all(&self.credentials.line()).await?;
        let reply =
            decode_reply(&read_line(&mut stream, MESSAGE_BYTES_MAX).await?).map_err(|_| {
                io::Error::other(
                    "this is not the member port of a server with remote administration",
                )
            })?;
        Ok((stream, reply))
    }
}

/// Downloads the CA certificate of the member at `address`. The caller must compare it with a pinned hash.
///
/// # Errors
///
/// The member cannot be reached, or issues no certificates.
pub async fn fetch_ca(address: &str) -> io::Result<String> {
    fetch_text(address, CA_REQUEST).await
}

/// Like [`fetch_ca`], for the CAs that rotations have replaced.
///
/// # Errors
///
/// The member cannot be reached.
pub async fn fetch_former_cas(address: &str) -> io::Result<String> {
    fetch_text(address, FORMER_CAS_REQUEST).await
}

/// Like [`fetch_ca`], for the member's standing. `None` if it does not answer.
pub async fn fetch_standing(address: &str) -> Option<Standing> {
    match decode_reply(fetch_text(address, STANDING_REQUEST).await.ok()?.as_bytes()) {
        Ok(Reply::Setup(SetupReply::Standing(standing))) => Some(standing),
        _ => None,
    }
}

/// Completes when the member no longer answers. A request may take a minute, so its own limit would show that too late.
async fn until_frozen(address: &str) {
    loop {
        tokio::time::sleep(CHECK_INTERVAL).await;
        if timeout(FROZEN_AFTER, fetch_ca(address)).await.is_err() {
            return;
        }
    }
}

async fn fetch_text(address: &str, request: u8) -> io::Result<String> {
    let fetch = async |mut stream: Stream| {
        stream.write_all(&[request]).await?;
        // A server that does not know the request would wait for more.
        AsyncWriteExt::shutdown(&mut stream).await?;
        let mut text = String::new();
        stream.take(CA_BYTES_MAX).read_to_string(&mut text).await?;
        Ok(text)
    };
    dial(address, fetch).await
}

pub(super) async fn dial<T, F: Future<Output = io::Result<T>>>(
    address: &str,
    greet: impl Fn(Stream) -> F,
) -> io::Result<T> {
    let greet = &greet;
    let attempt = |socket| async move { greet(Socket::connect(socket).await?.into()).await };
    let endpoint = Endpoint::shared(address);
    endpoint.looked_up().await;
    endpoint.dial(STAGGER, CONNECT_LIMIT, attempt).await.map_err(|unreached| match unreached {
        Unreached::Unresolved(cause) => {
            io::Error::other(format!("cannot resolve the name: {cause}"))
        }
        Unreached::Failed(errors) | Unreached::TimedOut(errors) => {
            let error = errors.into_iter().min_by_key(vagueness);
            error.unwrap_or_else(|| io::ErrorKind::TimedOut.into())
        }
    })
}
