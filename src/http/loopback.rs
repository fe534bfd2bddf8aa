//! The HTTP port of `beanpole console` and `beanpole monitor`, which only this machine can reach.

use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;

use http_body_util::Full;
use hyper::body::{Bytes, Incoming};
use hyper::service::service_fn;
use hyper::{Request, Response, StatusCode};
use hyper_util::rt::TokioIo;
use tokio::net::TcpListener;

use super::connections::{Slot, accept_all};
use super::port::{FOREIGN_HOST, one_request, plain};
use beanpole_console::names_foreign_host;

/// The time for a request. It includes a connection to a member.
const REQUEST_LIMIT: Duration = Duration::from_secs(10);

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

    /// Calls `answer` with each request and its sender. Never completes.
    pub(crate) async fn serve<A, F>(self, answer: A)
    where
        A: FnOnce(Request<Incoming>, SocketAddr) -> F + Clone + Send + Sync + 'static,
        F: Future<Output = Response<Full<Bytes>>> + Send + 'static,
    {
        let connection = move |stream, peer, slot: Slot| async move {
            let (answer, slot) = (&answer, &slot);
            let answering = service_fn(move |request: Request<Incoming>| async move {
                if names_foreign_host(request.headers()) {
                    return Ok(plain(StatusCode::FORBIDDEN, FOREIGN_HOST));
                }
                slot.acquire().await;
                Ok::<_, !>(answer.clone()(request, peer).await)
            });
            if let Err(error) =
                one_request().serve_connection(TokioIo::new(stream), answering).await
            {
                tracing::debug!(%error, "an HTTP request failed");
            }
        };
        accept_all(&self.listener, REQUEST_LIMIT, connection).await;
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
