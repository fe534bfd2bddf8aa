//! The HTTP server.

use std::fmt;
use std::io;
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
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

use super::connections::{Slot, accept_all};
use super::users::owner;
use crate::reload;
use beanpole_console::{self as console, Console, Peer, names_foreign_host};
use beanpole_metrics::{Board, ConsoleLinks, Family, Format, Selection};
use beanpole_server::TlsConfig;
use beanpole_server::access::{Access, CertificateRefusal, Names};
use beanpole_system::task;
use beanpole_system::throttle::Throttle;
use beanpole_tls::{Clients, FIRST_BYTE, Stream};

/// The largest request, bytes.
const REQUEST_BYTES_MAX: usize = 8 << 10;

/// The time for a request, from its first byte to the end of the reply, and the time until that byte.
const REQUEST_LIMIT: Duration = Duration::from_secs(5);

/// Health checks. They reveal only the phase, and a kubelet has no client certificate, so they are
/// exempt from `tls_only` and `tls_verify_clients`. They also answer every host name, because a refusal would
/// restart a healthy server.
const PROBE_PATHS: [&str; 2] = ["/livez", "/readyz"];

/// The other paths that do not belong to the console.
const METRICS_PATHS: [&str; 2] = ["/metrics", "/metrics/tubes"];

/// The answer to a request on loopback for a name that a web page could have pointed here.
pub(super) const FOREIGN_HOST: &str = "on loopback, the host must be localhost or an IP address";

/// What the port shows.
struct Shown {
    board: Arc<Board>,
    tls: Option<TlsConfig>,
    console: Option<Arc<Console>>,
    names: Option<Arc<Names>>,
    allows_plaintext: bool,
    denials: Throttle,
}

/// Makes the links that `beanpole console` prints for a server's console.
struct Links {
    console: Arc<Console>,
    address: SocketAddr,
}

impl ConsoleLinks for Links {
    fn link_for(&self, users: Vec<u32>) -> String {
        let mut address = self.address;
        if address.ip().is_unspecified() {
            address.set_ip(Ipv4Addr::LOCALHOST.into());
        }
        // The server's own host never needs TLS.
        format!("http://{address}{}", self.console.login_path(users))
    }
}

impl fmt::Debug for Links {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Links")
    }
}

/// The port for metrics and health checks, which does not answer yet.
#[derive(Debug)]
pub struct MetricsPort {
    listener: TcpListener,
    address: SocketAddr,
    /// The certificate of an invited client is accepted only while its token is among these.
    pub(crate) names: Option<Arc<Names>>,
    /// Other hosts are answered without TLS, whatever the TLS settings say.
    pub(crate) allows_plaintext: bool,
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
        Ok(Self { listener, address, names: None, allows_plaintext: false })
    }

    /// Shows `board` in the current runtime, until the result is dropped. It is for a process that has no server yet.
    pub(crate) async fn show(self, board: Arc<Board>) -> io::Result<()> {
        let (tls, console, names, denials) = Default::default();
        let shown = Shown { board, tls, console, names, allows_plaintext: true, denials };
        accept(&tokio::net::TcpListener::from_std(self.listener)?, &Arc::new(shown)).await;
        Ok(())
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
        let runtime = task::runtime()?;
        let address = self.address;
        let listener = {
            let _entered = runtime.enter();
            tokio::net::TcpListener::from_std(self.listener)?
        };
        let scheme = if tls.is_some() { "https" } else { "http" };
        include_file_metrics(&board, tls.clone());
        let has_link = console.as_ref().map(|it| it.has_link());
        if let Some(console) = console.clone() {
            board.set_console(Links { console, address });
        }
        let (names, allows_plaintext, denials) =
            (self.names, self.allows_plaintext, Throttle::default());
        let shown = Arc::new(Shown { board, tls, console, names, allows_plaintext, denials });
        let work = move || task::block_on(&runtime, accept(&listener, &shown));
        thread::Builder::new().name("metrics".to_owned()).spawn(work)?;
        tracing::info!(target: "beanpole", "metrics are at {scheme}://{address}/metrics");
        if let Some(has_link) = has_link {
            let login = if has_link { ", and `beanpole console` prints a login link" } else { "" };
            tracing::info!(target: "beanpole", "the console is at {scheme}://{address}/{login}");
        }
        Ok(())
    }
}

async fn accept(listener: &tokio::net::TcpListener, shown: &Arc<Shown>) {
    if let Some(console) = &shown.console {
        drop(task::spawn(Arc::clone(console).watch()));
    }
    let shown = Arc::clone(shown);
    let connection = move |stream: tokio::net::TcpStream, peer, slot| async move {
        let Ok(own) = stream.local_addr() else { return };
        serve(stream.into(), (own, peer), &shown, &slot).await;
    };
    accept_all(listener, REQUEST_LIMIT, connection).await;
}

/// Answers one request. hyper itself refuses those that are too long or no HTTP.
async fn serve(
    mut stream: Stream,
    (own, peer): (SocketAddr, SocketAddr),
    shown: &Shown,
    slot: &Slot,
) {
    let Shown { board, tls, console, names, allows_plaintext, denials } = shown;
    if let Some(config) = tls
        && let Err(error) = encrypt_if_asked(&mut stream, config).await
    {
        return config.tls.tell("TLS handshake failed on the HTTP port", peer, &error);
    }
    let denial =
        tls.as_ref().filter(|_| !allows_plaintext).and_then(|config| denial(&stream, config));
    let certified = names.as_ref().map_or(Ok(None), |names| names.of_certificate(&stream));
    let (is_encrypted, is_from_here) = (stream.is_encrypted(), stream.is_from_here());
    // With TLS, the browser has already checked the name against the certificate.
    let checks_host = own.ip().to_canonical().is_loopback() && !is_encrypted;
    let answering = service_fn(async |request: Request<Incoming>| {
        let path = request.uri().path();
        let is_probe = PROBE_PATHS.contains(&path);
        let console = console.as_ref().filter(|_| !is_probe && !METRICS_PATHS.contains(&path));
        if !is_probe {
            // Reverse proxies pass on their own name, and a web page has neither the password nor the cookie.
            let has_password = console.is_some_and(|it| !it.has_link());
            let is_foreign = checks_host && !has_password && names_foreign_host(request.headers());
            let denial = denial.or(is_foreign.then_some(FOREIGN_HOST));
            let denial = denial.map(|why| (StatusCode::FORBIDDEN, why.to_owned()));
            let denial = denial.or_else(|| token_denial(&certified, path));
            if let Some((status, why)) = denial {
                if let Some(suppressed) = denials.due() {
                    tracing::warn!(address = %peer, suppressed, "HTTP request denied: {why}");
                }
                return Ok(plain(status, &why));
            }
            slot.acquire().await;
        }
        let Some(console) = console else { return Ok(answer(&request, board).await) };
        let user = (console.has_link() && is_from_here).then(|| owner(peer, own)).flatten();
        let peer = Peer { ip: peer.ip(), is_encrypted, user };
        Ok::<_, !>(console::answer(console, request, peer).await)
    });
    if let Err(error) = one_request().serve_connection(TokioIo::new(stream), answering).await {
        tracing::debug!(%error, "a request for metrics failed");
    }
}

/// The settings of a connection that serves one request.
pub(super) fn one_request() -> http1::Builder {
    let mut builder = http1::Builder::new();
    builder.keep_alive(false).max_buf_size(REQUEST_BYTES_MAX);
    builder
}

/// Runs the TLS handshake if the client begins one.
async fn encrypt_if_asked(stream: &mut Stream, config: &TlsConfig) -> io::Result<()> {
    if stream.first_byte().await? != Some(FIRST_BYTE) {
        return Ok(());
    }
    match config.clients {
        Clients::All => config.accept(stream).await,
        Clients::Certified => config.tls.accept_optional(stream).await,
    }
}

/// Why this connection gets nothing but health checks, if that is so.
fn denial(stream: &Stream, config: &TlsConfig) -> Option<&'static str> {
    if stream.is_encrypted() {
        let lacks_certificate =
            config.clients == Clients::Certified && !stream.has_peer_certificate();
        return lacks_certificate
            .then_some("a client certificate is required (tls_verify_clients)");
    }
    // Local traffic, such as that of a reverse proxy, does not cross the network.
    (config.insists() && !stream.is_from_here())
        .then_some("HTTPS is required (tls_only or tls_verify_clients)")
}

/// Why the token behind a client certificate may not get `path`, if that is so.
fn token_denial(
    certified: &Result<Option<Arc<Access>>, CertificateRefusal>,
    path: &str,
) -> Option<(StatusCode, String)> {
    match certified {
        Err(why @ CertificateRefusal::Unknown) => {
            Some((StatusCode::SERVICE_UNAVAILABLE, why.to_string()))
        }
        Err(why) => Some((StatusCode::FORBIDDEN, why.to_string())),
        Ok(Some(access)) if access.has_hidden_tubes() && path != "/metrics" => {
            Some((StatusCode::FORBIDDEN, "this operator may not see all tubes".to_owned()))
        }
        Ok(_) => None,
    }
}

async fn answer(request: &Request<Incoming>, board: &Board) -> Response<Full<Bytes>> {
    if let Some(refusal) = refuse_method(request.method()) {
        return refusal;
    }
    match request.uri().path() {
        "/metrics" => metrics(request, board.families()),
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
            "not found: try /metrics, /metrics/tubes (servers only), /livez or /readyz",
        ),
    }
}

/// Adds the metrics of certificates and tokens. The server does not post them, because they are also needed while
/// a member cannot join its cluster.
pub(crate) fn include_file_metrics(board: &Board, tls: Option<TlsConfig>) {
    board.include(move || file_metrics(tls.as_ref()));
}

fn file_metrics(config: Option<&TlsConfig>) -> Vec<Family> {
    let mut families = Vec::new();
    if let Some(TlsConfig { tls, .. }) = config
        && let Some(left) = tls.seconds_left()
    {
        let help = "Time until this process's certificate chain expires; 0 if it has expired.";
        let left = u64::try_from(left).unwrap_or(0);
        families.push(Family::gauge("certificate_remaining_seconds", help, left));
        let help = "0 if peers would reject the certificate in use.";
        families.push(Family::gauge("certificate_valid", help, tls.is_valid()));
    }
    let failures = reload::failures();
    if !failures.is_empty() {
        let help = "1 if the files on disk were rejected and the previous ones are still in use.";
        families.push(Family::gauges("reload_failed", help, "files", failures));
    }
    families
}

async fn tubes(request: &Request<Incoming>, board: &Board) -> Response<Full<Bytes>> {
    let selection = match Selection::of(request.uri().query().unwrap_or_default()) {
        Ok(selection) => selection,
        Err(why) => return plain(StatusCode::BAD_REQUEST, &why),
    };
    match board.tube_families(&selection).await {
        Some(families) => metrics(request, families),
        None => plain(StatusCode::SERVICE_UNAVAILABLE, &board.health().text),
    }
}

/// The answer to a request that is not for reading.
pub(super) fn refuse_method(method: &Method) -> Option<Response<Full<Bytes>>> {
    (!matches!(*method, Method::GET | Method::HEAD)).then(|| {
        let mut reply = plain(StatusCode::METHOD_NOT_ALLOWED, "only GET and HEAD are allowed");
        reply.headers_mut().insert(ALLOW, HeaderValue::from_static("GET, HEAD"));
        reply
    })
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

pub(super) fn plain(status: StatusCode, line: &str) -> Response<Full<Bytes>> {
    reply(status, "text/plain; charset=utf-8", format!("{line}\n"))
}

pub(super) fn reply(
    status: StatusCode,
    content_type: &'static str,
    body: String,
) -> Response<Full<Bytes>> {
    let mut reply = Response::new(Full::new(Bytes::from(body)));
    *reply.status_mut() = status;
    reply.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
    reply
}
