//! The server of the admin socket.

use std::io;
use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use rustix::fs::{Mode, OFlags, Stat, fstat, lstat, stat};
use rustix::io::Errno;
use socket2::{Domain, SockAddr, Socket, Type};
use tokio::net::{UnixListener, UnixStream};
use tokio::task::JoinSet;

use super::answering::answer_all;
use beanpole_protocol::admin::{Administrator, SOCKET_NAME};
use beanpole_system::{offload, periodic};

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

/// The time between two checks whether the socket was deleted.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);

/// The socket in a data directory. Removed when dropped.
#[derive(Debug)]
pub struct AdminSocket {
    listener: UnixListener,
    place: Arc<Place>,
}

/// Where a socket was bound.
#[derive(Debug)]
struct Place {
    dir: PathBuf,
    /// That directory, which tells a deleted one from a moved one.
    opened: OwnedFd,
    socket: Stat,
}

impl Place {
    /// Whether the socket was deleted, alone or with its directory. That of a moved directory still works. Blocks.
    fn is_vacant(&self) -> bool {
        let (Ok(before), Ok(now)) = (fstat(&self.opened), stat(&self.dir)) else { return false };
        (before.st_nlink == 0 || is_same(&before, &now))
            && matches!(lstat(self.dir.join(SOCKET_NAME)), Err(Errno::NOENT))
    }
}

fn is_same(one: &Stat, other: &Stat) -> bool {
    (one.st_dev, one.st_ino) == (other.st_dev, other.st_ino)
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
        rustix::fs::chmod(&path, Mode::from_raw_mode(0o600))?;
        socket.listen(BACKLOG)?;
        socket.set_nonblocking(true)?;
        let listener = UnixListener::from_std(socket.into())?;
        let opened = rustix::fs::open(
            Path::new(".").join(dir),
            OFlags::PATH | OFlags::CLOEXEC,
            Mode::empty(),
        )?;
        let place = Place { dir: dir.to_owned(), opened, socket: lstat(&path)? };
        Ok(Self { listener, place: Arc::new(place) })
    }

    /// Answers requests, and binds the socket again if it is deleted. Never completes; dropping the future closes all
    /// connections.
    pub async fn run(mut self, administrator: Arc<dyn Administrator>) {
        let mut connections = JoinSet::new();
        loop {
            self = tokio::select! {
                () = self.accept(&mut connections, Arc::clone(&administrator)) => return,
                successor = self.successor() => successor,
            };
        }
    }

    /// Waits until the socket is deleted, and a new one is bound in its place.
    async fn successor(&self) -> Self {
        loop {
            periodic::next(CHECK_INTERVAL).await;
            let place = Arc::clone(&self.place);
            if offload::blocking(move || place.is_vacant()).await
                && let Ok(successor) = Self::bind(&self.place.dir)
            {
                return successor;
            }
        }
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
        let path = self.place.dir.join(SOCKET_NAME);
        // The name may belong to a successor, or to another server.
        if lstat(&path).is_ok_and(|found| is_same(&found, &self.place.socket)) {
            // If this fails, the next start removes it.
            let _ = rustix::fs::unlink(&path);
        }
    }
}

/// Removes a socket, but no file of another kind.
fn remove_stale(path: &Path) -> io::Result<()> {
    let Ok(found) = lstat(path) else { return Ok(()) };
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
