//! The HTTP port of `beanpole console` and `beanpole monitor`, which only this machine can reach.

use std::convert::Infallible;
use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use http_body_util::Full;
use hyper::body::{Bytes, Incoming};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Request, Response, StatusCode};
use hyper_util::rt::TokioIo;
use tokio::net::{TcpListener, TcpStream};

use super::connections::{Slot, accept_all};
use super::port::{FOREIGN_HOST, REQUEST_BYTES_MAX, plain};
use beanpole_console::names_foreign_host;

/// The time for a request. It includes a connection to a member.
const REQUEST_LIMIT: Duration = Duration::from_secs(10);

/// What a [`LoopbackPort`] serves.
pub(crate) trait Site: Send + Sync + 'static {
    fn answer(
        &self,
        request: Request<Incoming>,
        peer: SocketAddr,
    ) -> impl Future<Output = Response<Full<Bytes>>> + Send;
}

/// A bound port, which does not answer yet.
pub(crate) struct LoopbackPort {
    listener: TcpListener,
    /// With the real port.
    pub(crate) address: SocketAddr,
}

impl LoopbackPort {
    /// Reads the value of a `--listen` flag.
    pub(crate) fn read_address(text: &str) -> Result<SocketAddr, &'static str> {
        let port = text.strip_prefix("localhost:").unwrap_or(text).parse();
        let address = port.map(|port: u16| (Ipv4Addr::LOCALHOST, port).into());
        let is_loopback =
            |it: &SocketAddr| it.ip() == Ipv4Addr::LOCALHOST || it.ip() == Ipv6Addr::LOCALHOST;
        let address = address.ok().or_else(|| text.parse().ok()).filter(is_loopback);
        address.ok_or("expected a loopback address: PORT, 127.0.0.1:PORT or [::1]:PORT")
    }

    pub(crate) async fn bind(address: SocketAddr) -> io::Result<Self> {
        let listener = TcpListener::bind(address).await?;
        Ok(Self { address: listener.local_addr()?, listener })
    }

    /// Never completes.
    pub(crate) async fn serve(self, site: impl Site) {
        let site = Arc::new(site);
        let connection = move |stream, peer, slot| serve(Arc::clone(&site), stream, peer, slot);
        accept_all(&self.listener, REQUEST_LIMIT, connection).await;
    }
}

/// Answers one request.
async fn serve<S: Site>(site: Arc<S>, stream: TcpStream, peer: SocketAddr, slot: Slot) {
    let (site, slot) = (&*site, &slot);
    let answering = service_fn(move |request: Request<Incoming>| async move {
        if names_foreign_host(request.headers()) {
            return Ok(plain(StatusCode::FORBIDDEN, FOREIGN_HOST));
        }
        slot.acquire().await;
        Ok::<_, Infallible>(site.answer(request, peer).await)
    });
    let served = http1::Builder::new()
        .keep_alive(false)
        .max_buf_size(REQUEST_BYTES_MAX)
        .serve_connection(TokioIo::new(stream), answering);
    if let Err(error) = served.await {
        tracing::debug!(%error, "an HTTP request failed");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_loopback_addresses_are_accepted() {
        for (typed, meant) in [
            ("8000", "127.0.0.1:8000"),
            ("localhost:0", "127.0.0.1:0"),
            ("127.0.0.1:8000", "127.0.0.1:8000"),
            ("[::1]:8000", "[::1]:8000"),
        ] {
            assert_eq!(LoopbackPort::read_address(typed).unwrap().to_string(), meant);
        }
        for typed in ["", "0.0.0.0:8000", "[::]:8000", "192.0.2.1:8000", "localhost", "65536"] {
            assert!(LoopbackPort::read_address(typed).is_err(), "{typed}");
        }
    }
}
