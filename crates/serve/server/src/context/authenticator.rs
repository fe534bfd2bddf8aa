//! Authenticates a client by its first line: `auth NAME TOKEN`.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use beanpole_protocol::{AUTHORIZED, Credentials, DENIED, GREETING};
use bytes::{Buf, BytesMut};
use tokio::io::Interest;
use tokio::sync::Semaphore;
use tokio::time::sleep;

use crate::access::{Access, Names};
use beanpole_metrics::{Cause, RefusalCounters};
use beanpole_system::throttle::Throttle;
use beanpole_tls::Stream;

/// The longest line, bytes.
const LINE_BYTES_MAX: usize = 256;

/// Delays the reply to a wrong token, to slow down guessing. It must be below the second for which an agent waits.
const DENIAL_PAUSE: Duration = Duration::from_millis(500);

/// The most clients that wait for that reply at a time. Further ones are closed without a reply.
const DENIALS_MAX: usize = 16;

/// An authenticated client.
pub(crate) struct Admitted {
    pub(crate) access: Arc<Access>,
    /// The token of its certificate, which can be another one.
    pub(crate) certified: Option<Arc<Access>>,
}

impl Admitted {
    /// Completes when either token loses a permission after this call.
    pub(crate) fn lost(&self) -> impl Future<Output = ()> + use<> {
        let mut own = self.access.losses();
        let mut other = self.certified.as_ref().unwrap_or(&self.access).losses();
        async move {
            tokio::select! {
                _ = own.changed() => {}
                _ = other.changed() => {}
            }
        }
    }
}

/// Checks the tokens of new connections.
#[derive(Debug)]
pub(crate) struct Authenticator {
    pub(crate) names: Arc<Names>,
    denials: Semaphore,
    log: Throttle,
}

impl Authenticator {
    pub(crate) fn new(names: Arc<Names>) -> Self {
        Self { names, denials: Semaphore::new(DENIALS_MAX), log: Throttle::default() }
    }

    /// Waits for a client's first bytes. Returns its permissions, and the input that belongs to its commands. Returns
    /// `None` if its token or certificate is refused or the connection fails.
    pub(crate) async fn greet(
        &self,
        stream: &Stream,
        refusals: &RefusalCounters,
    ) -> Option<(Admitted, BytesMut)> {
        let mut input = BytesMut::new();
        let line = first_line(stream, &mut input).await.ok()?;
        let certified = self.names.of_certificate(stream);
        let access = match &line {
            None => Some(self.names.of_stranger(stream.is_local_socket())),
            Some(_) if !stream.is_private() => None,
            Some(line) => Credentials::new(line).ok().and_then(|it| self.names.of_token(&it)),
        };
        match (access, certified) {
            (Some(access), Ok(certified)) => {
                if line.is_some() {
                    reply(stream, AUTHORIZED).await.ok()?;
                }
                return Some((Admitted { access, certified }, input));
            }
            (Some(_), Err(refusal)) => self.tell(stream, &refusal.to_string()),
            (None, _) if stream.is_private() => self.tell(stream, "invalid token"),
            (None, _) => self
                .tell(stream, "the token was sent without TLS and may be compromised: rotate it"),
        }
        refusals.count(Cause::Authentication, None);
        if stream.has_peer_certificate() {
            refusals.note_locked_out_host();
        }
        let _permit = self.denials.try_acquire().ok()?;
        sleep(DENIAL_PAUSE).await;
        drop(reply(stream, DENIED).await);
        None
    }

    fn tell(&self, stream: &Stream, why: &str) {
        let Some(suppressed) = self.log.due() else { return };
        tracing::warn!(address = stream.peer(), suppressed, "client authentication failed: {why}");
    }
}

/// The send buffer of a new connection is empty, so this does not wait for the client. A write may still be partial.
async fn reply(stream: &Stream, mut bytes: &[u8]) -> io::Result<()> {
    while !bytes.is_empty() {
        match stream.try_write(bytes) {
            Ok(count) => bytes = &bytes[count..],
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                stream.ready(Interest::WRITABLE).await?;
            }
            Err(error) => return Err(error),
        }
    }
    Ok(())
}

/// Reads the `auth` line, and returns its arguments without the line ending. Returns `None` if the input starts with
/// anything else.
pub(crate) async fn first_line(
    stream: &Stream,
    input: &mut BytesMut,
) -> io::Result<Option<BytesMut>> {
    loop {
        let begins = input.len().min(GREETING.len());
        if input[..begins] != GREETING[..begins] {
            return Ok(None);
        }
        let head = &input[..input.len().min(LINE_BYTES_MAX)];
        if let Some(end) = head.windows(2).position(|end| end == b"\r\n") {
            let mut line = input.split_to(end);
            input.advance(2);
            line.advance(GREETING.len());
            return Ok(Some(line));
        }
        if head.len() == LINE_BYTES_MAX {
            return Ok(None);
        }
        if stream.read_buf(input).await? == 0 {
            return Ok(None);
        }
    }
}
