//! The HTTP server.

use std::convert::Infallible;
use std::io;
use std::net::{SocketAddr, TcpListener};
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use http_body_util::Full;
use hyper::body::{Bytes, Incoming};
use hyper::header::{ACCEPT, ALLOW, CONTENT_TYPE, HeaderValue};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Method, Request, Response, StatusCode};
use hyper_util::rt::TokioIo;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use super::board::Board;
use super::family::{Family, Format};
use super::tubes::Selection;
use crate::config::TlsConfig;
use crate::console::{self, Console};
use beanpole_tls::{FIRST_BYTE, Stream};

/// The most requests at a time. Others wait to be accepted.
pub const REQUESTS_MAX: usize = 16;

/// The largest request, bytes.
const REQUEST_BYTES_MAX: usize = 8 << 10;

/// The time for a request, from its first byte to the end of the reply, and the time until that byte.
const REQUEST_LIMIT: Duration = Duration::from_secs(5);

/// The pause after a connection could not be accepted.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// The paths that are not of the console.
const PATHS: [&str; 4] = ["/metrics", "/metrics/tubes", "/livez", "/readyz"];

/// What the port shows.
#[derive(Clone)]
struct Shown {
    board: Arc<Board>,
    tls: Option<TlsConfig>,
    console: Option<Arc<Console>>,
}

/// The port for metrics and health checks, which does not answer yet.
#[derive(Debug)]
pub struct MetricsPort {
    listener: TcpListener,
    address: SocketAddr,
}

impl MetricsPort {
    /// Binds `address`, HOST:PORT.
    ///
    /// # Errors
    ///
    /// The error of the resolver or the kernel.
    pub fn bind(address: &str) -> io::Result<Self> {
        let listener = TcpListener::bind(address)?;
        listener.set_nonblocking(true)?;
        let address = listener.local_addr()?;
        Ok(Self { listener, address })
    }

    /// The address that is bound, with the real port.
    #[cfg(test)]
    pub(crate) fn address(&self) -> SocketAddr {
        self.address
    }

    /// Shows `board`, and the console if there is one, until the process ends, in a thread of its own.
    ///
    /// # Errors
    ///
    /// The kernel refuses a thread, or descriptors for its runtime.
    pub fn start(
        self,
        board: Arc<Board>,
        tls: Option<TlsConfig>,
        console: Option<Arc<Console>>,
    ) -> io::Result<()> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let address = self.address;
        let listener = {
            let _entered = runtime.enter();
            tokio::net::TcpListener::from_std(self.listener)?
        };
        let scheme = if tls.is_some() { "https" } else { "http" };
        let has_console = console.is_some();
        let work = move || runtime.block_on(accept(&listener, &Shown { board, tls, console }));
        thread::Builder::new().name("metrics".to_owned()).spawn(work)?;
        tracing::info!(target: "beanpole", "metrics are at {scheme}://{address}/metrics");
        if has_console {
            tracing::info!(target: "beanpole", "the console is at {scheme}://{address}/");
        }
        Ok(())
    }
}

async fn accept(listener: &tokio::net::TcpListener, shown: &Shown) {
    if let Some(console) = &shown.console {
        drop(tokio::spawn(Arc::clone(console).watch()));
    }
    let mut requests = JoinSet::new();
    loop {
        while requests.try_join_next().is_some() {}
        if requests.len() == REQUESTS_MAX {
            requests.join_next().await;
        }
        match listener.accept().await {
            Ok((stream, peer)) => {
                let shown = shown.clone();
                requests.spawn(async move {
                    // Browsers connect before they have a request, whose reply must not be cut short for that.
                    drop(timeout(REQUEST_LIMIT, stream.peek(&mut [0])).await?);
                    timeout(REQUEST_LIMIT, serve(stream.into(), peer, shown)).await
                });
            }
            Err(error) => {
                tracing::debug!(%error, "cannot accept on the metrics port for now");
                sleep(ACCEPT_PAUSE).await;
            }
        }
    }
}

/// Answers one request. hyper itself refuses those that are too long or no HTTP.
async fn serve(mut stream: Stream, peer: SocketAddr, Shown { board, tls, console }: Shown) {
    let is_allowed = match &tls {
        None => true,
        Some(config) => match encrypt_if_asked(&mut stream, config).await {
            // Health checks of this machine need no certificate.
            Ok(is_encrypted) => is_encrypted || !config.insists() || stream.is_from_here(),
            Err(error) => {
                return config.tls.tell("a reader of metrics is refused", peer, &error);
            }
        },
    };
    let is_encrypted = stream.is_encrypted();
    let answering = service_fn(async |request: Request<Incoming>| {
        Ok::<_, Infallible>(match &console {
            _ if !is_allowed => {
                plain(StatusCode::FORBIDDEN, "only https is possible here (tls_only)")
            }
            Some(console) if !PATHS.contains(&request.uri().path()) => {
                console::answer(console, request, peer.ip(), is_encrypted).await
            }
            _ => answer(&request, &board, tls.as_ref()).await,
        })
    });
    let served = http1::Builder::new()
        .keep_alive(false)
        .max_buf_size(REQUEST_BYTES_MAX)
        .serve_connection(TokioIo::new(stream), answering);
    if let Err(error) = served.await {
        tracing::debug!(%error, "a request for metrics failed");
    }
}

/// Goes on with TLS if the other side begins with it. Returns whether it did.
async fn encrypt_if_asked(stream: &mut Stream, config: &TlsConfig) -> io::Result<bool> {
    let is_asked = stream.first_byte().await? == Some(FIRST_BYTE);
    if is_asked {
        config.accept(stream).await?;
    }
    Ok(is_asked)
}

async fn answer(
    request: &Request<Incoming>,
    board: &Board,
    tls: Option<&TlsConfig>,
) -> Response<Full<Bytes>> {
    if !matches!(*request.method(), Method::GET | Method::HEAD) {
        let mut reply = plain(StatusCode::METHOD_NOT_ALLOWED, "only GET is possible here");
        reply.headers_mut().insert(ALLOW, HeaderValue::from_static("GET, HEAD"));
        return reply;
    }
    match request.uri().path() {
        "/metrics" => {
            metrics(request, board.families().into_iter().chain(certificate(tls)).collect())
        }
        "/metrics/tubes" if board.has_tubes() => tubes(request, board).await,
        "/livez" => plain(StatusCode::OK, &board.health().text),
        "/readyz" => {
            let health = board.health();
            let status = match health.is_ready {
                true => StatusCode::OK,
                false => StatusCode::SERVICE_UNAVAILABLE,
            };
            plain(status, &health.text)
        }
        _ => plain(
            StatusCode::NOT_FOUND,
            "there are /metrics, /livez and /readyz, and at a server /metrics/tubes",
        ),
    }
}

/// The figure of the certificate, if there is one. It is read here, because no other thread needs it.
fn certificate(tls: Option<&TlsConfig>) -> Option<Family> {
    let left = tls?.tls.seconds_left()?;
    let help = "How long the certificate of this process is valid; 0 if it has expired.";
    let left = u64::try_from(left).unwrap_or(0);
    Some(Family::gauge("certificate_remaining_seconds", help, left))
}

async fn tubes(request: &Request<Incoming>, board: &Board) -> Response<Full<Bytes>> {
    let selection = match Selection::of(request.uri().query().unwrap_or_default()) {
        Ok(selection) => selection,
        Err(why) => return plain(StatusCode::BAD_REQUEST, &why),
    };
    let Some((copy, age)) = board.tubes().await else {
        return plain(StatusCode::SERVICE_UNAVAILABLE, &board.health().text);
    };
    let age = Family::gauge(
        "tube_figures_age_seconds",
        "Time since the figures of tubes were copied.",
        age,
    );
    let shown = selection.choose(&copy).await;
    metrics(request, [age].into_iter().chain(shown.families()).collect())
}

fn metrics(request: &Request<Incoming>, families: Vec<Family>) -> Response<Full<Bytes>> {
    let format = format(request.headers().get(ACCEPT));
    reply(StatusCode::OK, format.content_type(), format.text(families))
}

/// OpenMetrics for those who ask for it, as Prometheus does.
fn format(accept: Option<&HeaderValue>) -> Format {
    let accept = accept.and_then(|accept| accept.to_str().ok()).unwrap_or_default();
    match accept.contains("application/openmetrics-text") {
        true => Format::OpenMetrics,
        false => Format::Prometheus,
    }
}

fn plain(status: StatusCode, line: &str) -> Response<Full<Bytes>> {
    reply(status, "text/plain; charset=utf-8", format!("{line}\n"))
}

fn reply(status: StatusCode, content_type: &'static str, body: String) -> Response<Full<Bytes>> {
    let mut reply = Response::new(Full::new(Bytes::from(body)));
    *reply.status_mut() = status;
    reply.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
    reply
}
