//! TLS and authentication settings.

use std::io;
#[cfg(feature = "tls")]
use std::sync::Arc;

use crate::Stream;
use beanpole_protocol::Credentials;
#[cfg(feature = "tls")]
use beanpole_tls::Tls;

/// TLS and authentication settings, for members that require them. The default uses neither.
#[derive(Clone, Debug, Default)]
pub struct Security {
    #[cfg(feature = "tls")]
    tls: Option<Arc<Tls>>,
    pub(super) credentials: Option<Credentials>,
}

impl Security {
    /// Enables TLS. The members' addresses must then be those of their TLS ports, and each member's
    /// certificate must be valid for the host in its address.
    #[cfg(feature = "tls")]
    #[must_use]
    pub fn tls(self, tls: Arc<Tls>) -> Self {
        Self { tls: Some(tls), ..self }
    }

    /// Authenticates with a name and its token, as created by `beanpole token new`.
    #[must_use]
    pub fn credentials(mut self, credentials: Credentials) -> Self {
        self.credentials = Some(credentials);
        self
    }

    #[cfg(feature = "tls")]
    pub(super) fn has_expired(&self) -> bool {
        self.tls.as_ref().and_then(|tls| tls.seconds_left()).is_some_and(|left| left <= 0)
    }

    #[cfg(not(feature = "tls"))]
    pub(super) fn has_expired(&self) -> bool {
        false
    }

    /// Runs the TLS handshake with the member at `address`, if TLS is used.
    #[cfg(feature = "tls")]
    pub(super) async fn secure(&self, mut stream: Stream, address: &str) -> io::Result<Stream> {
        if let Some(tls) = &self.tls {
            tls.dial(&mut stream, address).await?;
        }
        Ok(stream)
    }

    /// Completes once another member has shown a higher generation than the one at `stream`.
    #[cfg(feature = "tls")]
    pub(super) async fn superseded(&self, stream: &Stream) {
        match &self.tls {
            Some(tls) => tls.generations().superseded(stream.peer_generation()).await,
            None => std::future::pending().await,
        }
    }

    #[cfg(not(feature = "tls"))]
    pub(super) async fn superseded(&self, _stream: &Stream) {
        std::future::pending().await
    }

    #[cfg(not(feature = "tls"))]
    pub(super) async fn secure(&self, stream: Stream, _address: &str) -> io::Result<Stream> {
        Ok(stream)
    }
}
