//! The server of the admin socket.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use socket2::{Domain, SockAddr, Socket, Type};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{UnixListener, UnixStream};
use tokio::task::JoinSet;
use tokio::time::timeout;

use beanpole_protocol::admin::{
    Administrator, MESSAGE_BYTES_MAX, REQUEST_LIMIT, Reply, Request, SOCKET_NAME,
};

/// The most connections at a time. Others wait to be accepted.
const CONNECTIONS_MAX: usize = 16;

/// The most connections that wait to be accepted.
const BACKLOG: i32 = 16;

/// A connection is closed if it sends nothing, or does not read its reply, for this long.
const IDLE_MAX: Duration = Duration::from_secs(60);

/// The pause after a connection could not be accepted.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// How long the last requests may take when the socket is closed.
const LAST_ANSWERS: Duration = Duration::from_secs(1);

/// The socket in a data directory. Removed when dropped.
#[derive(Debug)]
pub struct AdminSocket {
    listener: UnixListener,
    path: PathBuf,
}

impl AdminSocket {
    /// Creates the socket in the data directory `dir`. The caller must have the lock of the directory: an
    /// existing socket is removed. Needs a tokio runtime.
    ///
    /// # Errors
    ///
    /// The error of the kernel; `AlreadyExists` if the name belongs to a file of another kind;
    /// `InvalidFilename` when the path is too long for a Unix socket.
    pub fn bind(dir: &Path) -> io::Result<Self> {
        let path = dir.join(SOCKET_NAME);
        let address = SockAddr::unix(&path).map_err(|_| too_long(&path))?;
        remove_stale(&path)?;
        let socket = Socket::new(Domain::UNIX, Type::STREAM.cloexec(), None)?;
        socket.bind(&address)?;
        // Nobody can connect before `listen`, so the wider mode at first does no harm.
        rustix::fs::chmod(&path, rustix::fs::Mode::from_raw_mode(0o600))?;
        socket.listen(BACKLOG)?;
        socket.set_nonblocking(true)?;
        let listener = UnixListener::from_std(socket.into())?;
        Ok(Self { listener, path })
    }

    /// Answers requests. Never completes; dropping the future closes all connections.
    pub async fn run(self, administrator: Arc<dyn Administrator>) {
        self.run_until(administrator, std::future::pending()).await;
    }

    /// Answers requests until `end` completes. Requests under way then have another second.
    pub async fn run_until(
        &self,
        administrator: Arc<dyn Administrator>,
        end: impl Future<Output = ()>,
    ) {
        let mut connections = JoinSet::new();
        tokio::select! {
            () = self.accept(&mut connections, administrator) => {}
            () = end => {}
        }
        let answered = async { while connections.join_next().await.is_some() {} };
        // Dropping `connections` closes those that took longer.
        let _ = tokio::time::timeout(LAST_ANSWERS, answered).await;
    }

    async fn accept(&self, connections: &mut JoinSet<()>, administrator: Arc<dyn Administrator>) {
        loop {
            while connections.try_join_next().is_some() {}
            if connections.len() == CONNECTIONS_MAX {
                connections.join_next().await;
            }
            match self.listener.accept().await {
                Ok((stream, _)) => {
                    connections.spawn(connection(stream, Arc::clone(&administrator)));
                }
                Err(error) => {
                    tracing::debug!(%error, "cannot accept on the admin socket for now");
                    tokio::time::sleep(ACCEPT_PAUSE).await;
                }
            }
        }
    }
}

impl Drop for AdminSocket {
    fn drop(&mut self) {
        // If this fails, the next start removes it.
        let _ = rustix::fs::unlink(&self.path);
    }
}

/// Removes a socket, but no file of another kind.
fn remove_stale(path: &Path) -> io::Result<()> {
    let Ok(found) = rustix::fs::lstat(path) else { return Ok(()) };
    let kind = rustix::fs::FileType::from_raw_mode(found.st_mode);
    if kind != rustix::fs::FileType::Socket {
        let text = format!("{} exists and is not a socket", path.display());
        return Err(io::Error::new(io::ErrorKind::AlreadyExists, text));
    }
    Ok(rustix::fs::unlink(path)?)
}

/// The error for a path that does not fit into the address of a Unix socket.
pub(super) fn too_long(path: &Path) -> io::Error {
    let text = format!(
        "the socket path {} is {} bytes long, but the maximum is 107: choose a shorter data directory",
        path.display(),
        path.as_os_str().len()
    );
    io::Error::new(io::ErrorKind::InvalidFilename, text)
}

/// Serves one connection.
async fn connection(stream: UnixStream, administrator: Arc<dyn Administrator>) {
    if let Err(error) = answer_all(stream, administrator.as_ref()).await {
        tracing::debug!(%error, "a connection to the admin socket was lost");
    }
}

/// Answers the requests of one connection, in order.
async fn answer_all(stream: UnixStream, administrator: &dyn Administrator) -> io::Result<()> {
    let (reader, mut writer) = stream.into_split();
    let mut reader = BufReader::new(reader);
    loop {
        let mut line = Vec::new();
        let mut limited = (&mut reader).take(MESSAGE_BYTES_MAX);
        timeout(IDLE_MAX, limited.read_until(b'\n', &mut line)).await??;
        if line.is_empty() {
            return Ok(());
        }
        let is_whole = line.last() == Some(&b'\n');
        let reply = if is_whole { answer(&line, administrator).await } else { not_a_line(&line) };
        let mut bytes = serde_json::to_vec(&reply)?;
        bytes.push(b'\n');
        timeout(IDLE_MAX, writer.write_all(&bytes)).await??;
        if !is_whole {
            return Ok(());
        }
    }
}

/// Whether the log has the request: not questions that are asked again and again, nor later steps of a change.
fn is_logged(request: &Request) -> bool {
    match request {
        Request::Status
        | Request::Check
        | Request::Waits
        | Request::Refusals
        | Request::Tubes(_)
        | Request::Jobs(_)
        | Request::Job(_)
        | Request::Workers
        | Request::Rules => false,
        Request::ChangeJobs(step) => step.after.is_none(),
        _ => true,
    }
}

/// The request as one line of JSON, with the size of a job's body instead of the body.
fn logged(request: &Request) -> String {
    let mut json = serde_json::to_value(request).unwrap_or_default();
    if let (Request::Put(put), Some(body)) = (request, json.get_mut("body")) {
        *body = serde_json::Value::String(format!("{:?}", put.body));
    }
    json.to_string()
}

async fn answer(line: &[u8], administrator: &dyn Administrator) -> Reply {
    let request: Request = match serde_json::from_slice(line) {
        Ok(request) => request,
        Err(error) => return Reply::refused(format!("invalid request: {error}")),
    };
    if is_logged(&request) {
        tracing::info!(request = %logged(&request), "admin request");
    }
    match timeout(REQUEST_LIMIT, administrator.execute(request)).await {
        Ok(reply) => reply,
        Err(_) => {
            let limit = REQUEST_LIMIT.as_secs();
            let reason = format!(
                "timed out after {limit} s and may still complete: run the command again, or see \
                 `beanpole cluster status`"
            );
            Reply::refused(reason)
        }
    }
}

fn not_a_line(line: &[u8]) -> Reply {
    let reason = format!(
        "invalid request: expected one line of at most {MESSAGE_BYTES_MAX} bytes, got {} bytes \
         without a newline",
        line.len()
    );
    Reply::refused(reason)
}
