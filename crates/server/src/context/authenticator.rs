//! Authenticates a client by its first line: `auth NAME TOKEN`.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use beanpole_protocol::{AUTHORIZED, Credentials, DENIED, GREETING};
use bytes::{Buf, BytesMut};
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

    /// How many commands were refused for lack of permission, by client name.
    pub(crate) fn refused(&self) -> Vec<(String, u64)> {
        self.names.refused()
    }

    /// Waits for a client's first bytes. Returns its permissions, and the input that belongs to its commands. Returns
    /// `None` if its token is refused or the connection fails.
    pub(crate) async fn greet(
        &self,
        stream: &Stream,
        refusals: &RefusalCounters,
    ) -> Option<(Arc<Access>, BytesMut)> {
        let mut input = BytesMut::new();
        let line = match first_line(stream, &mut input).await {
            Ok(Some(line)) => line,
            Ok(None) => return Some((self.names.of_stranger(stream.is_local_socket()), input)),
            Err(_) => return None,
        };
        let credentials = Credentials::new(&line);
        if let Some(access) =
            credentials.ok().filter(|_| stream.is_private()).and_then(|it| self.names.of_token(&it))
        {
            // The send buffer of a new connection is empty, so this cannot block.
            let _ = stream.try_write(AUTHORIZED);
            return Some((access, input));
        }
        refusals.count(Cause::Authentication, None);
        self.tell(stream);
        let _permit = self.denials.try_acquire().ok()?;
        sleep(DENIAL_PAUSE).await;
        let _ = stream.try_write(DENIED);
        None
    }

    fn tell(&self, stream: &Stream) {
        let Some(untold) = self.log.due() else { return };
        let why = match stream.is_private() {
            true => "invalid token",
            false => "the token was sent without TLS and may be compromised: rotate it",
        };
        tracing::warn!(address = stream.peer(), untold, "client authentication failed: {why}");
    }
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
