//! How a client proves who it is, and whom it trusts.

use std::io;
#[cfg(feature = "tls")]
use std::sync::Arc;

use crate::Stream;
use beanpole_protocol::Credentials;
#[cfg(feature = "tls")]
use beanpole_tls::Tls;

/// TLS and a token, for members that ask for them. By default there is neither.
#[derive(Clone, Debug, Default)]
pub struct Security {
    #[cfg(feature = "tls")]
    tls: Option<Arc<Tls>>,
    pub(super) credentials: Option<Credentials>,
}

impl Security {
    /// Uses TLS. The addresses of the members are then those of their ports for it, and the certificate of
    /// each must be for the host in its address.
    #[cfg(feature = "tls")]
    #[must_use]
    pub fn tls(self, tls: Arc<Tls>) -> Self {
        Self { tls: Some(tls), ..self }
    }

    /// Says a name with its token, which `beanpole token new` makes.
    #[must_use]
    pub fn credentials(mut self, credentials: Credentials) -> Self {
        self.credentials = Some(credentials);
        self
    }

    /// Runs the TLS handshake with the member at `address`, if TLS is used.
    #[cfg(feature = "tls")]
    pub(super) async fn secure(&self, mut stream: Stream, address: &str) -> io::Result<Stream> {
        if let Some(tls) = &self.tls {
            tls.dial(&mut stream, address).await?;
        }
        Ok(stream)
    }

    #[cfg(not(feature = "tls"))]
    pub(super) async fn secure(&self, stream: Stream, _address: &str) -> io::Result<Stream> {
        Ok(stream)
    }
}
