//! Dials another member: resolves its name, connects, and authenticates both sides.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use tokio::time::{sleep, timeout};

use super::error::{DialError, RejectReason};
use super::handshake::introduce;
use super::identity::{LocalIdentity, Purpose};
use super::stream::{Link, prepare};
use beanpole_system::connect_error::is_unroutable;
use beanpole_system::endpoint::{Endpoint, Unreached};
use beanpole_system::net::Socket;
use beanpole_tls::Stream;

/// The head start of each address of a name. Short, because a failover may be waiting.
const STAGGER: Duration = Duration::from_millis(20);

/// The attempts per address within the time limit. The kernel repeats the first packet of a
/// connection only after a second, and then after two more: a new attempt gets through sooner where
/// packets are lost, or the network has just recovered.
const ROUNDS: u32 = 5;

/// The wait after TLS was refused: callers dial again at once, and each handshake costs processor time.
const REFUSED_PAUSE: Duration = Duration::from_millis(200);

/// Connects to `address` (host and port), authenticates both sides, and checks that the other is
/// `target` of our cluster; 0 stands for a process that is to join it.
///
/// Takes at most `limit`; [`Purpose::Join`] may first wait as long for DNS.
/// Dropping the future closes the connection.
///
/// # Errors
///
/// [`DialError`].
pub async fn dial(
    us: &LocalIdentity,
    target: u64,
    address: &str,
    purpose: Purpose,
    limit: Duration,
) -> Result<Link, DialError> {
    let endpoint = Endpoint::shared(address);
    let mut stagger = STAGGER;
    if purpose == Purpose::Join {
        // An operator may just have changed the name, and a waiting process takes only one link.
        timeout(limit, endpoint.refreshed()).await.ok();
        stagger = limit / 4;
    }
    let attempt = |socket| async move {
        let dialled = dial_socket(us, target, (address, socket), purpose, limit).await;
        dialled.map_err(|error| (socket, error))
    };
    let dialled = endpoint.dial(stagger, limit, attempt).await;
    dialled.map_err(|unreached| verdict(unreached, endpoint.last_good(), endpoint.is_current()))
}

/// Condenses the errors at all addresses of a member into one. A refusal gets the member declared dead, so any error
/// outranks it that leaves room for a running process. For the other arguments, see [`Endpoint`].
fn verdict(
    unreached: Unreached<(SocketAddr, DialError)>,
    last_good: Option<(SocketAddr, bool)>,
    is_current: bool,
) -> DialError {
    let (errors, has_timed_out) = match unreached {
        Unreached::Unresolved(cause) => return DialError::Unresolved(cause),
        Unreached::Failed(errors) => (errors, false),
        Unreached::TimedOut(errors) => (errors, true),
    };
    let (refusals, others): (Vec<_>, Vec<_>) =
        errors.into_iter().partition(|(_, error)| error.is_refusal());
    // The process has left the address at which it was running, so the network to its other addresses is irrelevant.
    let is_gone = refusals.iter().any(|(socket, _)| last_good == Some((*socket, true)));
    let is_irrelevant = |(socket, error): &(SocketAddr, DialError)| match error {
        DialError::Io(_) | DialError::TimedOut if is_gone => true,
        DialError::Io(error) if is_unroutable(error) => {
            !refusals.is_empty() && last_good.is_none_or(|(address, _)| address != *socket)
        }
        _ => false,
    };
    let others = others.into_iter().filter(|it| !is_irrelevant(it)).map(|(_, error)| error);
    // An answer from a process says more than an error of the network.
    match others.min_by_key(|error| matches!(error, DialError::Io(_))) {
        Some(error) => error,
        None if has_timed_out && !is_gone => DialError::TimedOut,
        None if is_current => DialError::Refused,
        None => DialError::RefusedAtCachedAddress,
    }
}

/// Like [`dial`], at one `socket`. The certificate must be valid for `address`.
pub(super) async fn dial_socket(
    us: &LocalIdentity,
    target: u64,
    (address, socket): (&str, SocketAddr),
    purpose: Purpose,
    limit: Duration,
) -> Result<Link, DialError> {
    let us = &LocalIdentity { secret: us.secret.frozen(), ..us.clone() };
    let introduced = async |us: &LocalIdentity, tls| {
        let mut stream = Stream::from(connect(socket, limit).await?);
        let outcome = introduce(&mut stream, us, target, purpose, tls).await;
        let process = compare_generations(us, &stream, purpose, outcome)?;
        Ok(Link::new(stream).with_process(process))
    };
    let attempt = async |tls| match (introduced(us, tls).await, us.secret.old()) {
        // The other side has not got the new secret yet.
        (Err(DialError::Rejected(RejectReason::BadProof)), Some(secret)) => {
            introduced(&LocalIdentity { secret, ..us.clone() }, tls).await
        }
        (dialled, _) => dialled,
    };
    let dialled = async {
        let tls = us.encryption.offered();
        match attempt(tls.map(|tls| (tls, address))).await {
            Err(DialError::Tls(error)) => {
                if !us.encryption.is_required
                    && let Ok(link) = attempt(None).await
                {
                    let what = "TLS handshake failed: a member is reached only without TLS";
                    tls.inspect(|tls| tls.tell(what, address, &error));
                    return Ok(link);
                }
                sleep(REFUSED_PAUSE).await;
                Err(DialError::Tls(error))
            }
            dialled => dialled,
        }
    };
    timeout(limit, dialled).await.unwrap_or(Err(DialError::TimedOut))
}

/// Notes that the peer's cluster has superseded ours, and refuses a new member of another generation.
fn compare_generations<T>(
    us: &LocalIdentity,
    stream: &Stream,
    purpose: Purpose,
    outcome: Result<T, DialError>,
) -> Result<T, DialError> {
    let Some(tls) = us.encryption.offered().filter(|_| stream.has_peer_certificate()) else {
        return outcome;
    };
    let (ours, theirs) = (tls.own_generation(), stream.peer_generation());
    match &outcome {
        Err(DialError::WrongCluster { .. }) if theirs > ours => tls.generations().set(theirs),
        Ok(_) if purpose == Purpose::Join && theirs != ours => {
            return Err(DialError::Io(io::Error::other(format!(
                "its certificate has generation {theirs}, and this cluster {ours}: stop it, and run `beanpole join` there"
            ))));
        }
        _ => {}
    }
    outcome
}

/// Connects to `socket`. Attempts start in turn and all continue until the end: so a lost packet
/// does not delay the others, and a slow network has the whole `limit`.
async fn connect(socket: SocketAddr, limit: Duration) -> Result<Socket, DialError> {
    let mut attempts = FuturesUnordered::new();
    for _ in 0..ROUNDS {
        attempts.push(Socket::connect(socket));
        let Ok(Some(connected)) = timeout(limit / ROUNDS, attempts.next()).await else { continue };
        let stream = connected.map_err(|error| match error.kind() {
            io::ErrorKind::ConnectionRefused => DialError::Refused,
            _ => error.into(),
        })?;
        prepare(&stream)?;
        return Ok(stream);
    }
    Err(DialError::TimedOut)
}

#[cfg(test)]
mod tests {
    use std::io::ErrorKind::{HostUnreachable, NetworkUnreachable};

    use super::*;

    const REFUSED: &str = "connection refused";

    #[test]
    fn a_refusal_counts_unless_the_process_may_run_at_another_address() {
        let [v4, v6] = ["192.0.2.1:1", "[2001:db8::1]:1"].map(|it| it.parse().expect(it));
        let io = |kind: io::ErrorKind| Some(DialError::Io(kind.into()));
        // The IPv4 address refuses. `None` is an attempt that is still running.
        for (at_v6, last_good, expected) in [
            (io(NetworkUnreachable), None, REFUSED),
            (io(NetworkUnreachable), Some((v4, true)), REFUSED),
            (io(NetworkUnreachable), Some((v6, true)), "network unreachable"),
            (io(HostUnreachable), None, "host unreachable"),
            (io(HostUnreachable), Some((v4, true)), REFUSED),
            (None, None, "timed out"),
            (None, Some((v4, true)), REFUSED),
            (None, Some((v4, false)), "timed out"),
            (None, Some((v6, true)), "timed out"),
            (Some(DialError::Closed), Some((v4, true)), "connection closed during the handshake"),
        ] {
            let case = format!("{at_v6:?}, {last_good:?}");
            let unreached = match at_v6 {
                Some(error) => Unreached::Failed(vec![(v4, DialError::Refused), (v6, error)]),
                None => Unreached::TimedOut(vec![(v4, DialError::Refused)]),
            };
            assert_eq!(verdict(unreached, last_good, true).to_string(), expected, "{case}");
        }
        let unroutable = Unreached::Failed(vec![(v6, DialError::Io(NetworkUnreachable.into()))]);
        assert!(!verdict(unroutable, None, true).is_refusal());
    }
}
