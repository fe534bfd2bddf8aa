//! The way to a member.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use beanpole_protocol::trunk::{
    ChannelNumber, ClientFrame, ClusterView, FrameError, Incoming, MemberFrame, MemberFrameDecoder,
    Note, OFFER_BYTES_MAX, Offer, PING_FOR_OFFERS, PING_FOR_VIEWS, TRUNK_VERSION_EARLY,
    VIEW_BYTES_MAX,
};
use beanpole_protocol::{
    AUTHORIZED, Command, Credentials, DENIED, Reply, ReplyDecodeError, ReplyDecoder,
};
use bytes::BytesMut;
use parking_lot::Mutex;
#[cfg(feature = "tls")]
use tokio::io::AsyncWriteExt;
use tokio::time::timeout;

use super::super::security::Security;
use crate::Stream;
use beanpole_system::clock::since_boot;
use beanpole_system::connect_error::vagueness;
use beanpole_system::endpoint::{Endpoint, Unreached};
use beanpole_system::net::{ALERT_BYTE, Socket};

/// What the kernel may hold that is not through, bytes; it takes twice that. Pings wait behind it,
/// and what it takes says that the member is there: with megabytes, it would say so too rarely.
const UNSENT_BYTES_MAX: usize = 128 << 10;

/// The head start of each address of a name, as RFC 8305 recommends.
const STAGGER: Duration = Duration::from_millis(250);

/// The round trips that a dial may take, with TLS and a token, and the longest that counts.
const ROUND_TRIPS_MAX: u32 = 6;
const ROUND_TRIP_MAX: Duration = Duration::from_millis(500);

/// A member that carries sessions.
#[derive(Debug)]
pub(crate) struct Dialled {
    pub stream: Stream,
    /// The member's number.
    pub member: u64,
    /// The longest body that it takes, in bytes.
    pub job_size_max: u32,
    /// What came behind its answer.
    pub rest: BytesMut,
    pub view: ClusterView,
    pub offer: Offer,
}

/// Where another member has reached the one that is dialled. DNS caches may not know that address yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Hint {
    pub cluster: u128,
    pub member: u64,
    pub ip: IpAddr,
}

/// Why there is no connection.
#[derive(Debug, thiserror::Error)]
pub(crate) enum DialError {
    /// The name has never been resolved.
    #[error("cannot resolve the name: {0}")]
    Unresolved(String),
    /// The connection failed.
    #[error("{0}")]
    Io(#[from] io::Error),
    /// Not done within the limit.
    #[error("timed out")]
    TimedOut,
    /// It accepted the connection, but did not finish the TLS handshake within the limit.
    #[error(
        "the TLS handshake timed out: the member is stalled, or this is not its tls_listen port"
    )]
    HandshakeTimedOut,
    /// It answered plaintext with a TLS alert.
    #[error("this port requires TLS: set --tls-ca")]
    TlsRequired,
    /// It does not know our token.
    #[error("authentication failed: the token is unknown to the member, or was revoked")]
    Denied,
    /// It has no trunks: beanstalkd, or a member that wants a token first.
    #[error(
        "authentication required (--token-file), or not a beanpole server: it replied {reply:?}"
    )]
    NoTrunks {
        /// Its answer.
        reply: Reply,
    },
    /// It lacks what every supported release has.
    #[error("the member runs a release of beanpole before 0.6.0: upgrade the members first")]
    TooOld,
    /// It sends what is no frame.
    #[error("invalid frame from the member: {0}")]
    Frame(#[from] FrameError),
    /// It speaks something else.
    #[error("not the client port of a beanpole server: {0}")]
    NoServer(#[from] ReplyDecodeError),
    /// The address of a [`Hint`] does not lead to that member, for example because clients use another network.
    #[error("the member is not at the address that another one has named")]
    Misdirected,
}

impl DialError {
    pub(crate) fn is_tls_failure(&self) -> bool {
        match self {
            #[cfg(feature = "tls")]
            Self::Io(error) => beanpole_tls::Failure::is_cause_of(error),
            _ => false,
        }
    }
}

impl Hint {
    /// Without TLS, nothing else tells the member from another server with the same port.
    fn names(self, dialled: &Dialled) -> bool {
        dialled.member == self.member && dialled.view.cluster == self.cluster
    }
}

/// Connects to the member at `endpoint`, within `limit` and the round trips that this takes. It measures the `round_trip`
/// for the next attempt.
pub(crate) async fn dial(
    endpoint: &Endpoint,
    hint: Option<Hint>,
    (limit, round_trip): (Duration, &Mutex<Duration>),
    security: &Security,
) -> Result<Dialled, DialError> {
    let limit = limit + *round_trip.lock() * ROUND_TRIPS_MAX;
    let is_handshaking = AtomicBool::new(false);
    if let Some(path) = endpoint.name().strip_prefix("unix:") {
        let connect = || async { Ok(Socket::connect_unix(path.as_ref()).await?.into()) };
        return timeout(limit, open(connect, security)).await.unwrap_or(Err(DialError::TimedOut));
    }
    hint.inspect(|hint| endpoint.suggest(hint.ip));
    let attempt = |socket| {
        let is_unverified = endpoint.is_only_suggested(socket);
        let dialling = dial_socket(endpoint.name(), socket, security, &is_handshaking, round_trip);
        async move {
            match dialling.await {
                dialled if !is_unverified => dialled,
                Ok(dialled) if hint.is_some_and(|hint| hint.names(&dialled)) => Ok(dialled),
                _ => Err(DialError::Misdirected),
            }
        }
    };
    let dialled = endpoint.dial(STAGGER.min(limit / 4), limit, attempt).await;
    dialled.map_err(|unreached| match unreached {
        Unreached::Unresolved(cause) => DialError::Unresolved(cause),
        Unreached::TimedOut(_) if is_handshaking.load(Ordering::Relaxed) => {
            DialError::HandshakeTimedOut
        }
        Unreached::Failed(errors) | Unreached::TimedOut(errors) => {
            let rank =
                |error: &DialError| if let DialError::Io(it) = error { vagueness(it) } else { 0 };
            let errors = errors.into_iter().filter(|it| !matches!(it, DialError::Misdirected));
            errors.min_by_key(rank).unwrap_or(DialError::TimedOut)
        }
    })
}

/// Connects to one `socket`. The certificate must be valid for `address`.
async fn dial_socket(
    address: &str,
    socket: SocketAddr,
    security: &Security,
    is_handshaking: &AtomicBool,
    round_trip: &Mutex<Duration>,
) -> Result<Dialled, DialError> {
    let connect = || async {
        let began = since_boot();
        let stream = Socket::connect(socket).await?;
        *round_trip.lock() = since_boot().saturating_sub(began).min(ROUND_TRIP_MAX);
        stream.options().map_or(Ok(()), |it| it.set_send_buffer_size(UNSENT_BYTES_MAX))?;
        is_handshaking.store(true, Ordering::Relaxed);
        let secured = security.secure(stream.into(), address).await;
        is_handshaking.store(false, Ordering::Relaxed);
        secured
    };
    open(connect, security).await
}

/// Authenticates, and begins a trunk.
async fn open<F: Future<Output = io::Result<Stream>>>(
    connect: impl Fn() -> F,
    security: &Security,
) -> Result<Dialled, DialError> {
    let mut stream = connect().await?;
    if let Some(credentials) = &security.credentials
        && !prove(&mut stream, credentials).await?
    {
        stream = connect().await?;
    }
    introduce(stream).await
}

/// Says who we are. Returns false if the member does not ask for it, and so takes no trunk on this connection.
async fn prove(stream: &mut Stream, credentials: &Credentials) -> Result<bool, DialError> {
    stream.write_all(&credentials.line()).await?;
    let mut answer = BytesMut::new();
    while !answer.ends_with(b"\n") {
        read_first_reply(stream, &mut answer).await?;
    }
    match &answer[..] {
        AUTHORIZED => Ok(true),
        DENIED => Err(DialError::Denied),
        _ => Ok(false),
    }
}

async fn introduce(mut stream: Stream) -> Result<Dialled, DialError> {
    let mut line = BytesMut::new();
    Command::Trunk { version: TRUNK_VERSION_EARLY }.encode(&mut line);
    stream.write_all(&line).await?;
    let mut decoder = ReplyDecoder::new(0);
    let mut rest = BytesMut::with_capacity(1024);
    loop {
        match decoder.next_reply(&mut rest)? {
            Some(Reply::Trunk { member, job_size_max }) => {
                let (view, offer) = wait_until_it_keeps_up(&mut stream, &mut rest).await?;
                line.clear();
                Note::Version(env!("CARGO_PKG_VERSION").to_owned())
                    .frame(ChannelNumber(1))
                    .encode(&mut line);
                stream.write_all(&line).await?;
                return Ok(Dialled { stream, member, job_size_max, rest, view, offer });
            }
            Some(reply) => return Err(DialError::NoTrunks { reply }),
            None => {}
        }
        read_first_reply(&mut stream, &mut rest).await?;
    }
}

/// A member that takes connections and does not answer this one could do nothing for a session. Returns its view
/// of the cluster, and its offer.
async fn wait_until_it_keeps_up(
    stream: &mut Stream,
    rest: &mut BytesMut,
) -> Result<(ClusterView, Offer), DialError> {
    let mut line = BytesMut::new();
    ClientFrame::Ping(PING_FOR_OFFERS).encode(&mut line);
    ClientFrame::Ping(PING_FOR_VIEWS).encode(&mut line);
    stream.write_all(&line).await?;
    // There is no session yet, and so no other frame with a payload.
    let mut decoder = MemberFrameDecoder::with_views(VIEW_BYTES_MAX.max(OFFER_BYTES_MAX));
    let mut offer = None;
    loop {
        match decoder.next_incoming(rest)? {
            Some(Incoming::Frame(MemberFrame::Pong(PING_FOR_VIEWS))) => {
                let offer = offer.filter(|it: &Offer| it.accepts_notes);
                return decoder.take_view().zip(offer).ok_or(DialError::TooOld);
            }
            Some(Incoming::Offer(newest)) => offer = Some(newest),
            Some(_) => {}
            None => read_more(stream, rest).await?,
        }
    }
}

async fn read_first_reply(stream: &mut Stream, reply: &mut BytesMut) -> Result<(), DialError> {
    read_more(stream, reply).await?;
    match reply.first() {
        Some(&ALERT_BYTE) if !stream.is_encrypted() => Err(DialError::TlsRequired),
        _ => Ok(()),
    }
}

async fn read_more(stream: &mut Stream, rest: &mut BytesMut) -> io::Result<()> {
    match stream.read_buf(rest).await? {
        0 => Err(io::Error::new(io::ErrorKind::UnexpectedEof, "the member closed the connection")),
        _ => Ok(()),
    }
}
