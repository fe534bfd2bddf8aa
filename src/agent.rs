//! `beanpole agent`: the process around `beanpole_agent`, with its files, ports and signals.

use std::ffi::OsString;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use tokio::signal::unix::SignalKind;

use crate::cli::AgentArguments;
use crate::config::{ConfigError, metrics_of_server, tls_of_agent};
use crate::http::MetricsPort;
use crate::reload;
use crate::signals::Signals;
use beanpole_agent::{Figures, Libraries};
use beanpole_client::{Client, Credentials, Options, OptionsError, Security};
use beanpole_metrics::Board;
use beanpole_system::clock::SystemClock;
use beanpole_system::disk::read_small_file;
use beanpole_system::listener::Listener;
use beanpole_system::open_files;
use beanpole_system::text::decode;
use beanpole_tls::{FileError, Tls};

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
        .map_err(|source| AgentError::System { what: "install signal handlers", source })?;
    let listen = |source| AgentError::Listen { address: arguments.listen.clone(), source };
    let (listener, address) = Listener::bind(&arguments.listen).await.map_err(listen)?;
    let tls = arguments.tls_files().map(Tls::open).transpose()?.map(Arc::new);
    tls.iter().flat_map(|tls| tls.warnings()).for_each(|text| tracing::warn!("{text}"));
    reload::start(tls.as_ref(), None)
        .map_err(|source| AgentError::System { what: "install signal handlers", source })?;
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
        let board = Arc::new(Board::of_agent(Arc::new(SystemClock::new(None))));
        MetricsPort::bind(&address)
            .and_then(|port| {
                port.start(Arc::clone(&board), tls.as_ref().and_then(tls_of_agent), None)
            })
            .map_err(|source| AgentError::Listen { address, source })?;
        let figures = Figures::new(&arguments.members, client.clone(), Arc::clone(&libraries));
        drop(tokio::spawn(figures.keep_posted(board)));
    }
    tracing::info!(
        target: "beanpole",
        members = arguments.members.join(","),
        "ready, listening on {address}"
    );
    beanpole_agent::serve(listener, client, libraries, signals.next()).await;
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
