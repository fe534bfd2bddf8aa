//! The socket that client libraries connect to.

use std::ffi::OsString;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::net::{TcpListener, TcpStream};
use tokio::signal::unix::SignalKind;
use tokio::sync::{Semaphore, watch};

use super::connection;
use super::ends::Ends;
use super::figures::{Figures, Libraries};
use crate::causes::RefusalCounters;
use crate::cli::AgentArguments;
use crate::config::{ConfigError, TlsConfig, metrics_of_server};
use crate::reload;
use crate::signals::Signals;
use beanpole_client::{Client, Credentials, Options, OptionsError, Security};
use beanpole_system::disk::read_small_file;
use beanpole_system::open_files;
use beanpole_system::text::decode;
use beanpole_tls::{FileError, Tls};

/// The most connections at a time.
const CONNECTIONS_MAX: usize = 20_000;

/// The pause after a connection could not be accepted. Trying again at once would use up the processor.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// How long a clean stop waits for the last replies.
const STOP_MAX: Duration = Duration::from_secs(5);

/// The largest file with a token, bytes.
const TOKEN_FILE_BYTES_MAX: u64 = 1024;

/// Why an agent cannot run.
#[derive(Debug, thiserror::Error)]
pub enum AgentError {
    /// The members or the lease cannot be used.
    #[error(transparent)]
    Options(#[from] OptionsError),
    /// The address for metrics cannot be read.
    #[error(transparent)]
    Config(#[from] ConfigError),
    /// A file of TLS cannot be used.
    #[error(transparent)]
    Tls(#[from] FileError),
    /// The token cannot be used.
    #[error("{}: {why}", path.display())]
    Token {
        /// Its file.
        path: PathBuf,
        /// What is wrong.
        why: String,
    },
    /// The address cannot be bound.
    #[error("cannot listen on {address}: {source}")]
    Listen {
        /// The address.
        address: String,
        /// What the kernel said.
        source: io::Error,
    },
    /// The operating system has refused a call.
    #[error("cannot {what}: {source}")]
    System {
        /// What the call was for.
        what: &'static str,
        /// What it said.
        source: io::Error,
    },
}

/// Serves client libraries until SIGTERM or SIGINT. Then all sessions are closed, so that their reserved jobs
/// are ready again at once. `metrics` is the value of `BEANPOLE_METRICS`.
///
/// # Errors
///
/// [`AgentError`].
pub fn run(arguments: &AgentArguments, metrics: Option<OsString>) -> Result<(), AgentError> {
    // Other variables may be those of a server on the same machine.
    let variable = metrics.map(|address| ("BEANPOLE_METRICS".into(), address));
    let metrics = metrics_of_server(arguments.metrics.clone(), variable.into_iter(), None)?;
    open_files::raise_limit();
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .map_err(|source| AgentError::System { what: "start the runtime", source })?;
    runtime.block_on(serve(arguments, metrics))
}

async fn serve(arguments: &AgentArguments, metrics: Option<String>) -> Result<(), AgentError> {
    let options = Options { lease: arguments.lease(), ..Options::default() };
    let mut signals = Signals::new(&[SignalKind::terminate(), SignalKind::interrupt()])
        .map_err(|source| AgentError::System { what: "catch signals", source })?;
    let listen = |source| AgentError::Listen { address: arguments.listen.clone(), source };
    let listener = TcpListener::bind(&arguments.listen).await.map_err(listen)?;
    let address = listener.local_addr().map_err(listen)?;
    let tls = arguments.tls_files().map(Tls::open).transpose()?.map(Arc::new);
    tls.iter().flat_map(|tls| tls.warnings()).for_each(|text| tracing::warn!("{text}"));
    reload::start(tls.as_ref(), None)
        .map_err(|source| AgentError::System { what: "catch signals", source })?;
    let mut security = Security::default();
    if let Some(tls) = &tls {
        security = security.tls(Arc::clone(tls));
    }
    if let Some(path) = &arguments.token_file {
        security = security.credentials(read_token(path)?);
    }
    let client = Client::connect_with(arguments.members.clone(), options, security)?;
    let libraries = Arc::new(Libraries::default());
    if let Some(address) = metrics {
        let figures = Figures::new(&arguments.members, client.clone(), Arc::clone(&libraries));
        figures
            .serve(&address, tls.as_ref().and_then(TlsConfig::of_agent))
            .map_err(|source| AgentError::Listen { address, source })?;
    }
    tracing::info!(
        target: "beanpole",
        members = arguments.members.join(","),
        "ready, listening on {address}"
    );
    let slots = Arc::new(Semaphore::new(CONNECTIONS_MAX));
    let ends = Arc::new(Ends::default());
    let (stop, stops) = watch::channel(false);
    tokio::select! {
        () = accept(&listener, (&client, &ends), (&slots, &libraries), &stops) => {}
        () = signals.next() => {}
    }
    tracing::info!(target: "beanpole", "ending");
    stop.send_replace(true);
    // Sessions that take longer to close end when their leases expire.
    let all = u32::try_from(CONNECTIONS_MAX).expect("CONNECTIONS_MAX fits into 32 bits");
    drop(tokio::time::timeout(STOP_MAX, slots.acquire_many(all)).await);
    Ok(())
}

/// Reads the file that `beanpole token new` has printed.
fn read_token(path: &Path) -> Result<Credentials, AgentError> {
    let refused = |why: String| AgentError::Token { path: path.to_owned(), why };
    let file = read_small_file(path, TOKEN_FILE_BYTES_MAX);
    let bytes = file.map_err(|error| refused(error.to_string()))?.bytes;
    let text = decode(&bytes).map_err(|_| refused("not valid UTF-8".to_owned()))?;
    Credentials::new(text.trim().as_bytes()).map_err(|error| refused(error.to_string()))
}

async fn accept(
    listener: &TcpListener,
    (client, ends): (&Client, &Arc<Ends>),
    (slots, libraries): (&Arc<Semaphore>, &Arc<Libraries>),
    stops: &watch::Receiver<bool>,
) {
    loop {
        let slot = Arc::clone(slots).acquire_owned().await.expect("the semaphore is never closed");
        match listener.accept().await {
            Ok((stream, peer)) => {
                tracing::debug!(%peer, "connected");
                let libraries = Arc::clone(libraries);
                libraries.accepted.fetch_add(1, Ordering::Relaxed);
                let (client, ends, stops) = (client.clone(), Arc::clone(ends), stops.clone());
                tokio::spawn(async move {
                    let end = serve_one(stream, client, ends, stops, &libraries.refusals).await;
                    if matches!(end, connection::End::Session(_))
                        && let Some(suppressed) = libraries.lost_log.due()
                    {
                        tracing::warn!(%peer, suppressed, "closed a client connection: {end}");
                    }
                    tracing::debug!(%peer, %end, "gone");
                    libraries.gone.fetch_add(1, Ordering::Relaxed);
                    drop(slot);
                });
            }
            Err(error) => {
                tracing::warn!(%error, "cannot accept a connection");
                tokio::time::sleep(ACCEPT_PAUSE).await;
            }
        }
    }
}

async fn serve_one(
    stream: TcpStream,
    client: Client,
    ends: Arc<Ends>,
    stops: watch::Receiver<bool>,
    refusals: &RefusalCounters,
) -> connection::End {
    // Replies are small, and the library waits for them.
    if let Err(error) = stream.set_nodelay(true) {
        return error.into();
    }
    connection::serve(stream, client, ends, stops, refusals).await
}
