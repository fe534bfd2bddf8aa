//! The handshake's way to TLS.

use std::io;

use beanpole_tls::{Clients, Stream, Tls};
use tokio::io::{AsyncRead, AsyncWrite};

/// A stream that can go on with TLS in the middle of a handshake.
pub(super) trait Encrypt: AsyncRead + AsyncWrite + Unpin {
    /// On the side that has dialled `address`.
    async fn dialled(&mut self, tls: &Tls, address: &str) -> io::Result<()>;
    /// On the side that was dialled.
    async fn accepted(&mut self, tls: &Tls) -> io::Result<()>;
}

impl Encrypt for Stream {
    async fn dialled(&mut self, tls: &Tls, address: &str) -> io::Result<()> {
        tls.dial(self, address).await
    }

    async fn accepted(&mut self, tls: &Tls) -> io::Result<()> {
        tls.accept(self, Clients::Certified).await
    }
}

/// For tests of the handshake itself.
#[cfg(test)]
impl Encrypt for tokio::io::DuplexStream {
    async fn dialled(&mut self, _: &Tls, _: &str) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }

    async fn accepted(&mut self, _: &Tls) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }
}
