//! The agent's listening socket, which systemd keeps open between two processes.
//!
//! It is kept in the unit's descriptor store. A socket unit would also do, but could not follow `--listen` in `agent.env`.

use std::io;
use std::net::{TcpListener, ToSocketAddrs};
use std::os::fd::AsFd;
use std::time::Duration;

use sd_notify::NotifyState;
use socket2::Socket;

use crate::activation::inherited_socket;
use beanpole_system::listener::Listener;

/// The socket's name in the descriptor store.
const STORED_NAME: &str = "beanpole-agent-port";

/// How many connections can wait for the next process. The kernel may allow fewer.
const BACKLOG: i32 = 4096;

/// systemd closes a stored socket a moment after it was told to. Until then, its port may be in use.
const RELEASE_LOOKS_MAX: u32 = 100;
const RELEASE_PAUSE: Duration = Duration::from_millis(20);

pub(super) struct Port(Socket);

impl Port {
    /// The socket that this process was started with, unless an earlier one has stored it for another `--listen`.
    pub(super) fn inherited(address: &str) -> io::Result<Option<Self>> {
        let Some(socket) = inherited_socket()? else { return Ok(None) };
        let own = socket.local_addr()?.as_socket();
        let is_stored = std::env::var_os("LISTEN_FDNAMES").is_some_and(|it| it == STORED_NAME);
        if !is_stored || address.to_socket_addrs()?.any(|it| Some(it) == own) {
            return Ok(Some(Self(socket)));
        }
        drop(socket);
        Self::release();
        for _ in 0..RELEASE_LOOKS_MAX {
            match Self::bind(address) {
                Err(error) if error.kind() == io::ErrorKind::AddrInUse => {
                    std::thread::sleep(RELEASE_PAUSE)
                }
                bound => return bound.map(Some),
            }
        }
        Err(io::ErrorKind::AddrInUse.into())
    }

    pub(super) fn bind(address: &str) -> io::Result<Self> {
        let socket = Socket::from(TcpListener::bind(address)?);
        socket.listen(BACKLOG)?;
        let store = [NotifyState::FdStore, NotifyState::FdName(STORED_NAME)];
        if let Err(error) = sd_notify::notify_with_fds(&store, &[socket.as_fd()]) {
            tracing::warn!(target: "beanpole", %error, "systemd cannot keep the port open during a restart");
        }
        Ok(Self(socket))
    }

    /// Closes the stored socket. If no agent can start, clients must be refused instead of waiting for it.
    pub(super) fn release() {
        drop(sd_notify::notify(&[NotifyState::FdStoreRemove, NotifyState::FdName(STORED_NAME)]));
    }

    /// The listener and its address. Needs a tokio runtime.
    pub(super) fn into_listener(self) -> io::Result<(Listener, String)> {
        self.0.set_nonblocking(true)?;
        let own = self.0.local_addr()?;
        Ok(match own.as_socket() {
            Some(address) => (
                Listener::Tcp(tokio::net::TcpListener::from_std(self.0.into())?),
                address.to_string(),
            ),
            None => {
                let address =
                    format!("unix:{}", own.as_pathname().unwrap_or("".as_ref()).display());
                (Listener::Unix(tokio::net::UnixListener::from_std(self.0.into())?), address)
            }
        })
    }
}
