//! The server of the admin socket.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use socket2::{Domain, SockAddr, Socket, Type};
use tokio::net::{UnixListener, UnixStream};
use tokio::task::JoinSet;

use super::answering::answer_all;
use beanpole_protocol::admin::{Administrator, SOCKET_NAME};

/// The name in the log of whoever uses the socket. No token can have it.
const LOCAL_CALLER: &str = "local socket";

/// The most connections at a time. Others wait to be accepted.
const CONNECTIONS_MAX: usize = 16;

/// The most connections that wait to be accepted.
const BACKLOG: i32 = 16;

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
    if let Err(error) = answer_all(stream, administrator.as_ref(), LOCAL_CALLER).await {
        tracing::debug!(%error, "a connection to the admin socket was lost");
    }
}
