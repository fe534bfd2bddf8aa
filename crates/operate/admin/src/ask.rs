//! Sends one request to the admin socket.

use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use socket2::SockAddr;
use tokio::io::{AsyncBufReadExt, AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, BufReader};
use tokio::net::UnixStream;

use super::answering::VERSION_FIELD;
use super::socket::too_long;
use beanpole_json::{decode_reply, encode_request};
use beanpole_protocol::admin::{MESSAGE_BYTES_MAX, REQUEST_LIMIT, Reply, Request, SOCKET_NAME};

/// After [`REQUEST_LIMIT`], a member has this much more time to answer that the request took too long.
const GRACE: Duration = Duration::from_secs(5);

/// How long a member may take for a quick request. It waits for other members for less than that.
const LOOK_LIMIT: Duration = Duration::from_secs(5);

/// How every release begins its refusal of a request that it does not know, and what users are told instead.
const UNKNOWN_REQUEST: &str = "invalid request: unknown variant";
const TOO_OLD: &str = concat!(
    "runs an older version that does not support this: upgrade it to ",
    env!("CARGO_PKG_VERSION")
);

/// Why there is no answer. For a remote member, `path` is its address.
#[derive(Debug, thiserror::Error)]
pub enum AskError {
    /// Nobody listens at the socket.
    #[error(
        "cannot connect to {}: {source}{}",
        path.display(),
        if path.ends_with(SOCKET_NAME) { "; is the member running, and are you its user or root?" } else { "" }
    )]
    Nobody {
        /// The socket.
        path: PathBuf,
        /// What the system said.
        source: io::Error,
    },
    /// The queue of the socket is full, because nobody accepts connections.
    #[error("{} accepts no more connections: the server is unresponsive. Check its process and its disk", path.display())]
    Stuck {
        /// The socket.
        path: PathBuf,
    },
    /// The member did not answer in time.
    #[error(
        "no answer on {} within {} ms: the server is unresponsive. Check its process and its disk",
        path.display(),
        limit.as_millis()
    )]
    TimedOut {
        /// The socket.
        path: PathBuf,
        /// How long it had.
        limit: Duration,
    },
    /// The connection ended before the answer.
    #[error("the connection to {} was lost: {source}", path.display())]
    Broken {
        /// The socket.
        path: PathBuf,
        /// What the system said.
        source: io::Error,
    },
    /// This version cannot read the answer.
    #[error("invalid response from {}: {source}", path.display())]
    NotUnderstood {
        /// The socket.
        path: PathBuf,
        /// What is wrong with it.
        source: serde_json::Error,
    },
}

impl AskError {
    /// None of `addresses` can be reached. `errors` are those of the attempts.
    pub fn nobody(addresses: &[String], mut errors: Vec<String>) -> Self {
        errors.dedup();
        Self::Nobody {
            path: addresses.join(", ").into(),
            source: io::Error::other(errors.join("; ")),
        }
    }
}

/// How long a member may take for its answer.
pub(super) fn limit_of(request: &Request) -> Duration {
    if request.properties().is_quick { LOOK_LIMIT } else { REQUEST_LIMIT + GRACE }
}

/// Asks the member with the data directory `dir`; the answer must be there within `limit`.
///
/// # Errors
///
/// [`AskError`]. Unless nobody listens, the request may have been carried out.
pub async fn ask_within(dir: &Path, request: &Request, limit: Duration) -> Result<Reply, AskError> {
    let path = dir.join(SOCKET_NAME);
    let asked = tokio::time::timeout(limit, ask_at(path.clone(), request)).await;
    asked.unwrap_or(Err(AskError::TimedOut { path, limit }))
}

async fn ask_at(path: PathBuf, request: &Request) -> Result<Reply, AskError> {
    let nobody = |source| AskError::Nobody { path: path.clone(), source };
    SockAddr::unix(&path).map_err(|_| nobody(too_long(&path)))?;
    let mut stream = UnixStream::connect(&path).await.map_err(|source| match source.kind() {
        io::ErrorKind::WouldBlock => AskError::Stuck { path: path.clone() },
        _ => nobody(source),
    })?;
    let line = exchange(&mut stream, request, false)
        .await
        .map_err(|source| AskError::Broken { path: path.clone(), source })?;
    reply_in(&line, path)
}

/// Decodes the answer of the member at `path`.
pub(super) fn reply_in(line: &[u8], path: PathBuf) -> Result<Reply, AskError> {
    match decode_reply(line) {
        Ok(Reply::Refused { reason, .. }) if reason.starts_with(UNKNOWN_REQUEST) => {
            Ok(Reply::refused(format!("the member at {} {TOO_OLD}", path.display())))
        }
        reply => reply.map_err(|source| AskError::NotUnderstood { path, source }),
    }
}

/// Whether the member does not know the request. A refusal has only a text, so this and [`is_denied`] must read that.
pub fn is_unsupported(reply: &Reply) -> bool {
    matches!(reply, Reply::Refused { reason, .. } if reason.ends_with(TOO_OLD))
}

/// Whether a change may have been made although it was refused for this reason. Every release words those in this way.
pub fn is_uncertain(reason: &str) -> bool {
    let doubts =
        ["may or may not", "may still complete", "does not respond", "the leader has changed"];
    doubts.iter().any(|words| reason.contains(words))
}

/// Whether the caller lacks the permission for the request. Every release words that in this way.
pub fn is_denied(reply: &Reply) -> bool {
    matches!(reply, Reply::Refused { reason, .. } if reason.starts_with("permission denied: "))
}

/// Sends the request and reads the line that comes back.
pub(super) async fn exchange(
    stream: &mut (impl AsyncRead + AsyncWrite + Unpin),
    request: &Request,
    names_version: bool,
) -> io::Result<Vec<u8>> {
    let mut line = encode_request(request)?;
    let start = format!(r#"{VERSION_FIELD}{}","#, env!("CARGO_PKG_VERSION"));
    if names_version && ((line.len() + start.len()) as u64) < MESSAGE_BYTES_MAX {
        line.splice(..1, start.bytes());
    }
    line.push(b'\n');
    stream.write_all(&line).await?;
    read_line(stream, request.properties().reply_bytes_max).await
}

/// Reads one line. The other side sends nothing more before the next request.
pub(super) async fn read_line(
    stream: &mut (impl AsyncRead + Unpin),
    bytes_max: u64,
) -> io::Result<Vec<u8>> {
    let mut line = Vec::new();
    BufReader::new(stream.take(bytes_max)).read_until(b'\n', &mut line).await?;
    if line.last() != Some(&b'\n') {
        return Err(io::ErrorKind::UnexpectedEof.into());
    }
    Ok(line)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unknown_request_is_recognized_after_its_refusal_was_reworded() {
        let refusal = |reason: &str| {
            let line = beanpole_json::encode_reply(&Reply::refused(reason.to_owned()));
            reply_in(&line.expect("it is JSON"), "host:11390".into()).expect("it is a reply")
        };
        assert!(is_unsupported(&refusal("invalid request: unknown variant `retire`")));
        assert!(!is_unsupported(&refusal("no such token")));
    }
}
