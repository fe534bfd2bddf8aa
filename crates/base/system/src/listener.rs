//! A socket that accepts connections.

use std::future::poll_fn;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use tokio::net::{TcpListener, UnixListener};

use crate::liveness::keep_open;
use crate::net::Socket;
use crate::simulated::{Port, world};

/// A listening socket.
#[derive(Debug)]
pub enum Listener {
    /// Over TCP.
    Tcp(TcpListener),
    /// Over a Unix socket.
    Unix(UnixListener),
    /// In the simulation.
    Simulated(Arc<dyn Port>),
}

impl Listener {
    /// Listens at `HOST:PORT`, and returns the address too. For port 0 the system chooses one.
    ///
    /// # Errors
    ///
    /// The host cannot be resolved, or the port is in use or not allowed.
    pub async fn bind(address: &str) -> io::Result<(Self, SocketAddr)> {
        if let Some(world) = world() {
            let port = world.bind(address)?;
            port.set_listening(true);
            return Ok((Self::Simulated(Arc::clone(&port)), port.address()));
        }
        let listener = TcpListener::bind(address).await?;
        let address = listener.local_addr()?;
        Ok((Self::Tcp(listener), address))
    }

    /// Takes the next connection, and the address of its other side, which is `0.0.0.0:0` for a Unix socket.
    /// Cancel-safe.
    ///
    /// # Errors
    ///
    /// The error of the listening socket, or of the new connection.
    pub async fn accept(&self) -> io::Result<(Socket, SocketAddr)> {
        match self {
            Self::Tcp(listener) => {
                let (stream, peer) = listener.accept().await?;
                let socket = Socket::without_delay(stream)?;
                if !peer.ip().to_canonical().is_loopback() {
                    keep_open(&socket)?;
                }
                Ok((socket, peer))
            }
            Self::Unix(listener) => {
                Ok((Socket::Unix(listener.accept().await?.0), ([0; 4], 0).into()))
            }
            Self::Simulated(port) => {
                let connection = poll_fn(|context| port.poll_accept(context)).await;
                let peer = connection.peer_address();
                Ok((Socket::Simulated(connection), peer))
            }
        }
    }
}
