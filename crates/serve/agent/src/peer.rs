//! Names the client of a connection in the log.

use std::fmt;
use std::net::SocketAddr;

use beanpole_system::net::Socket;

#[derive(Clone, Copy, Debug)]
pub(super) enum Peer {
    Address(SocketAddr),
    /// The client of a Unix socket. Its process id is unknown if it is in another PID namespace.
    Process(Option<i32>),
}

impl Peer {
    pub(super) fn of(socket: &Socket, address: SocketAddr) -> Self {
        let Socket::Unix(stream) = socket else { return Self::Address(address) };
        Self::Process(stream.peer_cred().ok().and_then(|it| it.pid()).filter(|pid| *pid > 0))
    }
}

impl fmt::Display for Peer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Address(address) => write!(f, "{address}"),
            Self::Process(Some(pid)) => write!(f, "unix:pid-{pid}"),
            Self::Process(None) => f.write_str("unix"),
        }
    }
}
