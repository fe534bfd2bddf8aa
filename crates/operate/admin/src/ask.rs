//! Sends one request to the admin socket.

use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use socket2::SockAddr;
use tokio::io::{AsyncBufReadExt, AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, BufReader};
use tokio::net::UnixStream;

use super::answering::VERSION_FIELD;
use super::socket::too_long;
use beanpole_json::{decode_reply, encode_request, encode_twin};
use beanpole_protocol::admin::{
    MESSAGE_BYTES_MAX, REQUEST_LIMIT, RefusalKind, Reply, Request, SOCKET_NAME,
};

/// After [`REQUEST_LIMIT`], a member has this much more time to answer that the request took too long.
const GRACE: Duration = Duration::from_secs(5);

/// How long a member may take for a quick request. It waits for other members for less than that.
const LOOK_LIMIT: Duration = Duration::from_secs(5);

/// What users are told if the member does not know a request.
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
    exchange(&mut stream, request, false, &path).await
}

/// Sends the request to the member at `path`, and reads its reply.
pub(super) async fn exchange(
    stream: &mut (impl AsyncRead + AsyncWrite + Unpin),
    request: &Request,
    names_version: bool,
    path: &Path,
) -> Result<Reply, AskError> {
    let broken = |source: io::Error| AskError::Broken { path: path.to_owned(), source };
    let twin = encode_twin(request).map_err(|error| broken(error.into()))?;
    let plain = encode_request(request).map_err(|error| broken(error.into()))?;
    // A member of 0.7.0 would ignore the field that a twin stands for, and a later release need not know the twin.
    for line in twin.into_iter().chain([plain]) {
        stream.write_all(&completed(line, names_version)).await.map_err(broken)?;
        let line = read_line(stream, request.properties().reply_bytes_max).await.map_err(broken)?;
        let reply = decode_reply(&line)
            .map_err(|source| AskError::NotUnderstood { path: path.to_owned(), source })?;
        if reply.refusal_kind() != Some(RefusalKind::Unsupported) {
            return Ok(reply);
        }
    }
    let reason = format!("the member at {} {TOO_OLD}", path.display());
    Ok(Reply::refused_as(RefusalKind::Unsupported, reason))
}

/// Ends an encoded request with a newline, and adds the caller's version if that is wanted and fits.
fn completed(mut line: Vec<u8>, names_version: bool) -> Vec<u8> {
    let start = format!(r#"{VERSION_FIELD}{}","#, env!("CARGO_PKG_VERSION"));
    if names_version && ((line.len() + start.len()) as u64) < MESSAGE_BYTES_MAX {
        line.splice(..1, start.bytes());
    }
    line.push(b'\n');
    line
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

    const UNKNOWN: &str = r#"{"reply":"refused","reason":"invalid request: unknown variant `x`"}"#;
    const DONE: &str = r#"{"reply":"done","text":""}"#;

    /// The reply to an `init` with an address, and the requests of a member that gives these answers.
    async fn init_at_member(answers: &[&str]) -> (Reply, Vec<String>) {
        let (mut caller, mut member) = tokio::io::duplex(1024);
        let request = Request::Init { addresses: vec!["a:1".to_owned()] };
        let answering = async {
            let mut requests = Vec::new();
            for answer in answers {
                let line = read_line(&mut member, MESSAGE_BYTES_MAX).await.expect("it is asked");
                requests.push(String::from_utf8_lossy(&line).trim_end().to_owned());
                member.write_all(format!("{answer}\n").as_bytes()).await.expect("it is open");
            }
            requests
        };
        let (reply, requests) =
            tokio::join!(exchange(&mut caller, &request, false, Path::new("host:1")), answering);
        (reply.expect("it is answered"), requests)
    }

    #[tokio::test]
    async fn a_field_is_sent_only_to_a_member_that_does_not_know_its_twin() {
        let sent =
            [r#"{"do":"init-with","addresses":["a:1"]}"#, r#"{"do":"init","addresses":["a:1"]}"#];
        let done = Reply::Done { text: String::new() };
        assert_eq!(init_at_member(&[DONE]).await, (done.clone(), vec![sent[0].to_owned()]));
        assert_eq!(
            init_at_member(&[UNKNOWN, DONE]).await,
            (done, sent.map(str::to_owned).to_vec())
        );
        let too_old =
            Reply::refused_as(RefusalKind::Unsupported, format!("the member at host:1 {TOO_OLD}"));
        assert_eq!(init_at_member(&[UNKNOWN, UNKNOWN]).await.0, too_old);
    }
}
