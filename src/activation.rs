//! The listening socket that a service manager passes to a server or an agent.

use std::io;

use listenfd::ListenFd;
use socket2::Socket;

use beanpole_server::Address;

/// Takes the socket, if there is one. It changes the environment, so no other thread may be running.
pub(crate) fn inherited_socket() -> io::Result<Option<Socket>> {
    let mut sockets = ListenFd::from_env();
    if sockets.len() > 1 {
        tracing::warn!("more than one socket inherited: only the first is used");
    }
    match sockets.take_tcp_listener(0) {
        Ok(listener) => Ok(listener.map(Socket::from)),
        Err(_) => Ok(sockets.take_unix_listener(0)?.map(Socket::from)),
    }
}

/// Where the socket listens. `None` for an abstract Unix socket.
pub(crate) fn address_of(socket: &Socket) -> Option<Address> {
    let address = socket.local_addr().ok()?;
    let tcp =
        address.as_socket().map(|it| Address::Tcp { host: it.ip().to_string(), port: it.port() });
    tcp.or_else(|| Some(Address::Unix(address.as_pathname()?.to_owned())))
}
