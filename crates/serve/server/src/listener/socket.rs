//! The socket that clients connect to, and the loop that accepts them.
//!
//! It is bound at the start, so that a bad address is reported at once, but listens only when the queue is ready to
//! serve. It stays bound while it does not listen, because the process may have dropped the privileges to bind it
//! again.

use std::io;
use std::net::{Shutdown, SocketAddr, ToSocketAddrs};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use socket2::{Domain, SockAddr, Socket, Type};
use tokio::net::{TcpListener, UnixListener};

use crate::connection::serving::serve;
use crate::context::ServerContext;
use crate::error::BindError;
use crate::options::{Address, TlsConfig};
use beanpole_system::disk::is_full;
use beanpole_system::listener::Listener;
use beanpole_system::simulated::{Port, world};
use beanpole_system::{net, offload, task};

/// The most connections that wait to be accepted (as in beanstalkd).
const BACKLOG: i32 = 1024;

/// The kernel's buffer for a client in each direction, bytes. By default it grows to more than a megabyte for each
/// client that does not read.
const SOCKET_BUFFER_BYTES: usize = 128 << 10;

/// The pause after a failed `accept`. The usual cause is a lack of file descriptors, and an immediate retry would spin.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// The pause before another attempt to create a Unix socket on a full disk.
const FULL_DISK_PAUSE: Duration = Duration::from_secs(1);

/// A bound socket. It does not accept connections yet, unless it is inherited.
#[derive(Debug)]
pub(super) struct Bound {
    socket: Holder,
    /// It belongs to the service manager.
    pub(super) is_inherited: bool,
    address: SockAddr,
    /// The address, as a client would write it.
    pub(super) name: String,
}

#[derive(Debug)]
enum Holder {
    Kernel(Socket),
    /// A Unix socket that a full disk has refused. A member is still needed by the others and by its agents.
    Postponed(PathBuf),
    Simulation(Arc<dyn Port>),
}

impl Bound {
    /// Takes the socket of the service manager if there is one, or else binds `address`.
    ///
    /// # Errors
    ///
    /// [`BindError`]. An existing Unix socket is replaced, a file of another kind is not.
    pub(super) fn new(address: &Address, inherited: Option<Socket>) -> Result<Self, BindError> {
        if let Some(socket) = inherited {
            return inherit(socket);
        }
        match address {
            Address::Tcp { host, port } => bind_tcp(host, *port),
            Address::Unix(path) => bind_unix(path),
        }
    }

    /// Binds `address`, HOST:PORT.
    ///
    /// # Errors
    ///
    /// [`BindError`].
    pub(super) fn tcp(address: &str) -> Result<Self, BindError> {
        let (host, port) = address.rsplit_once(':').unwrap_or((address, "0"));
        let host = host.trim_start_matches('[').trim_end_matches(']');
        bind_tcp(host, port.parse().unwrap_or_default())
    }

    fn over(socket: Socket, is_inherited: bool) -> io::Result<Self> {
        let address = socket.local_addr()?;
        let name = name_of(&address);
        Ok(Self { socket: Holder::Kernel(socket), is_inherited, address, name })
    }

    /// Whether it can listen again after [`Self::stop`]. A Unix socket cannot.
    pub(super) fn can_stop(&self) -> bool {
        !self.is_inherited && self.port().is_some()
    }

    /// The TCP port; `None` for a Unix socket.
    pub(super) fn port(&self) -> Option<u16> {
        self.address.as_socket().map(|address| address.port())
    }

    /// The path of a socket for [`run_later`].
    pub(super) fn postponed(&self) -> Option<PathBuf> {
        if let Holder::Postponed(path) = &self.socket { Some(path.clone()) } else { None }
    }

    /// Starts listening, for the first time or after [`Self::stop`].
    pub(super) fn listen(&self) -> Result<Listener, BindError> {
        self.try_listen().map_err(|source| BindError::Bind { address: self.name.clone(), source })
    }

    fn try_listen(&self) -> io::Result<Listener> {
        let socket = match &self.socket {
            Holder::Kernel(socket) => socket,
            Holder::Postponed(_) => return Err(io::ErrorKind::StorageFull.into()),
            Holder::Simulation(port) => {
                port.set_listening(true);
                return Ok(Listener::Simulated(Arc::clone(port)));
            }
        };
        if !self.is_inherited {
            socket.listen(BACKLOG)?;
        }
        let socket = socket.try_clone()?;
        socket.set_nonblocking(true)?;
        if socket.domain()? == Domain::UNIX {
            return UnixListener::from_std(socket.into()).map(Listener::Unix);
        }
        TcpListener::from_std(socket.into()).map(Listener::Tcp)
    }

    /// Refuses new connections, but keeps the address bound.
    ///
    /// # Errors
    ///
    /// The kernel's error.
    pub(super) fn stop(&self) -> io::Result<()> {
        let socket = match &self.socket {
            Holder::Kernel(socket) => socket,
            Holder::Postponed(_) => return Ok(()),
            Holder::Simulation(port) => {
                port.set_listening(false);
                return Ok(());
            }
        };
        socket.shutdown(Shutdown::Both)?;
        if self.port().is_none() {
            return Ok(());
        }
        // The shutdown releases an ephemeral port, so it is bound again. A fixed port is still bound: `EINVAL`.
        match socket.bind(&self.address) {
            Err(error) if error.kind() == io::ErrorKind::InvalidInput => Ok(()),
            bound => bound,
        }
    }
}

/// Accepts clients, and serves each in its own task. Never completes.
pub(super) async fn run(listener: Listener, server: Arc<ServerContext>, tls: Option<TlsConfig>) {
    // Consecutive failures have the same cause, so only the first is logged.
    let mut is_logged = false;
    loop {
        let slot = server.handshakes.locking_out(server.slots.take()).await;
        match accept(&listener).await {
            Ok(socket) => {
                is_logged = false;
                let (shared, tls) = (Arc::clone(&server), tls.clone());
                drop(task::spawn(server.slices.confine(async move {
                    serve(shared, socket.into(), tls.as_ref()).await;
                    drop(slot);
                })));
            }
            Err(error) if is_of_one_client(&error) => {}
            Err(error) => {
                if !std::mem::replace(&mut is_logged, true) {
                    tracing::warn!(%error, "cannot accept connections, retrying");
                }
                tokio::time::sleep(ACCEPT_PAUSE).await;
            }
        }
    }
}

/// Like [`run`], once the disk has space for the socket at `path`.
pub(super) async fn run_later(path: PathBuf, server: Arc<ServerContext>) {
    let bound = once_there_is_space(move || create_unix(&path)).await;
    match bound.and_then(|bound| bound.try_listen()) {
        Ok(listener) => run(listener, server, None).await,
        Err(error) => tracing::error!(%error, "cannot create the Unix socket for clients"),
    }
}

/// Repeats `create` for as long as the disk is full. XFS then creates no file at all, not even a socket.
pub(crate) async fn once_there_is_space<T: Send + 'static>(
    create: impl FnOnce() -> io::Result<T> + Clone + Send + 'static,
) -> io::Result<T> {
    loop {
        tokio::time::sleep(FULL_DISK_PAUSE).await;
        match offload::blocking(create.clone()).await {
            Err(error) if is_full(&error) => {}
            created => return created,
        }
    }
}

async fn accept(listener: &Listener) -> io::Result<net::Socket> {
    let (socket, _) = listener.accept().await?;
    if let Some(options) = socket.options() {
        options.set_send_buffer_size(SOCKET_BUFFER_BYTES)?;
        // On a Unix socket, the client's own buffer limits the other direction.
        if matches!(listener, Listener::Tcp(_)) {
            options.set_recv_buffer_size(SOCKET_BUFFER_BYTES)?;
        }
    }
    Ok(socket)
}

/// True if only the new connection has failed, and not the listening socket.
fn is_of_one_client(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::ConnectionAborted
            | io::ErrorKind::ConnectionReset
            | io::ErrorKind::Interrupted
            | io::ErrorKind::NotConnected
    )
}

fn inherit(socket: Socket) -> Result<Bound, BindError> {
    if !socket.is_listener().map_err(BindError::Inherited)? {
        return Err(BindError::Inherited(io::Error::other("not a listening socket")));
    }
    let bound = Bound::over(socket, true).map_err(BindError::Inherited)?;
    tracing::warn!(name = bound.name, "using the inherited socket: -l and -p are ignored");
    Ok(bound)
}

fn bind_tcp(host: &str, port: u16) -> Result<Bound, BindError> {
    if let Some(world) = world() {
        let name = format!("{host}:{port}");
        let failed = |source| BindError::Bind { address: name.clone(), source };
        let port = world.bind(&name).map_err(failed)?;
        let address = port.address().into();
        return Ok(Bound { socket: Holder::Simulation(port), is_inherited: false, address, name });
    }
    let addresses = (host, port)
        .to_socket_addrs()
        .map_err(|source| BindError::Resolve { host: host.to_owned(), source })?;
    let mut refused = None;
    for address in addresses {
        match bind_one(address) {
            Ok(bound) => return Ok(bound),
            Err(source) => refused = Some((address.to_string(), source)),
        }
    }
    let (address, source) =
        refused.unwrap_or_else(|| (host.to_owned(), io::ErrorKind::AddrNotAvailable.into()));
    Err(BindError::Bind { address, source })
}

fn bind_one(address: SocketAddr) -> io::Result<Bound> {
    let socket = Socket::new(Domain::for_address(address), Type::STREAM.cloexec(), None)?;
    socket.set_reuse_address(true)?;
    socket.bind(&address.into())?;
    Bound::over(socket, false)
}

fn bind_unix(path: &Path) -> Result<Bound, BindError> {
    let name = format!("unix:{}", path.display());
    let failed = |source| BindError::Bind { address: name.clone(), source };
    if let Ok(found) = rustix::fs::lstat(path) {
        let kind = rustix::fs::FileType::from_raw_mode(found.st_mode);
        if kind != rustix::fs::FileType::Socket {
            return Err(BindError::NotASocket(path.to_owned()));
        }
        match has_server(path) {
            true => tracing::warn!(
                %name,
                "replacing the Unix socket of a running server, which gets no new clients"
            ),
            false => tracing::info!(%name, "replacing a stale Unix socket"),
        }
        rustix::fs::unlink(path).map_err(|error| failed(error.into()))?;
    }
    match create_unix(path) {
        Err(error) if is_full(&error) => {
            tracing::warn!(%name, "the disk is full: this socket is created when there is space");
            let (socket, address) = (Holder::Postponed(path.to_owned()), SockAddr::unix(path));
            Ok(Bound { socket, is_inherited: false, address: address.map_err(failed)?, name })
        }
        created => created.map_err(failed),
    }
}

fn create_unix(path: &Path) -> io::Result<Bound> {
    let socket = Socket::new(Domain::UNIX, Type::STREAM.cloexec(), None)?;
    socket.bind(&SockAddr::unix(path)?)?;
    Bound::over(socket, false)
}

/// Whether a process listens on a Unix socket.
fn has_server(path: &Path) -> bool {
    !connect_unix(path, Type::STREAM)
        .is_err_and(|error| error.kind() == io::ErrorKind::ConnectionRefused)
}

/// Connects to a Unix socket, and closes the connection.
pub(super) fn connect_unix(path: &Path, kind: Type) -> io::Result<()> {
    let socket = Socket::new(Domain::UNIX, kind.cloexec(), None)?;
    // A blocking `connect` would wait while the backlog of that server is full.
    socket.set_nonblocking(true)?;
    socket.connect(&SockAddr::unix(path)?)
}

fn name_of(address: &SockAddr) -> String {
    match (address.as_socket(), address.as_pathname()) {
        (Some(address), _) => address.to_string(),
        (None, Some(path)) => format!("unix:{}", path.display()),
        (None, None) => "unix".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_closed_port_stays_bound_and_can_be_opened_again() {
        let bound = bind_tcp("127.0.0.1", 0).expect("there is a free port");
        let address = ("127.0.0.1", bound.port().expect("it is TCP"));
        assert!(bound.can_stop());
        for _ in 0..3 {
            let listener = bound.listen().expect("it is ours");
            let client = tokio::net::TcpStream::connect(address).await.expect("it listens");
            listener.accept().await.expect("there is one");
            bound.stop().expect("it listened");
            drop(client);
            let refused = tokio::net::TcpStream::connect(address).await;
            assert_eq!(
                refused.expect_err("not a listening socket").kind(),
                io::ErrorKind::ConnectionRefused
            );
        }
    }

    #[tokio::test]
    async fn a_unix_socket_stops_listening_once() {
        let scratch = tempfile::tempdir().expect("a temporary directory");
        let path = scratch.path().join("socket");
        let bound = bind_unix(&path).expect("it is free");
        let _listener = bound.listen().expect("it is ours");
        assert!(!bound.can_stop(), "it could not listen again");
        bound.stop().expect("it listened");
        assert!(tokio::net::UnixStream::connect(&path).await.is_err());
    }

    #[tokio::test]
    async fn the_send_buffer_of_a_unix_socket_is_bounded() {
        let scratch = tempfile::tempdir().expect("a temporary directory");
        let path = scratch.path().join("socket");
        let bound = bind_unix(&path).expect("it is free");
        let listener = bound.listen().expect("it listens");
        let _client = tokio::net::UnixStream::connect(&path).await.expect("it connects");
        let socket = accept(&listener).await.expect("there is one");
        let bytes =
            socket.options().expect("it is real").send_buffer_size().expect("the kernel tells");
        assert_eq!(bytes, 2 * SOCKET_BUFFER_BYTES, "Linux doubles the size for its bookkeeping");
    }

    #[tokio::test]
    async fn a_unix_socket_shows_whether_its_server_still_runs() {
        let path = std::env::temp_dir().join(format!("beanpole-{}.socket", std::process::id()));
        let bound = bind_unix(&path).expect("the directory is writable");
        let listener = bound.listen().expect("nobody else listens");
        assert!(has_server(&path));
        drop((bound, listener));
        assert!(!has_server(&path));
        rustix::fs::unlink(&path).expect("it is left behind");
    }
}
