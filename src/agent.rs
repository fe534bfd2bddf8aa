//! `beanpole agent`: the process around `beanpole_agent`, with its files, ports and signals.

use std::ffi::OsString;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use tokio::signal::unix::SignalKind;

use crate::commands::AgentArguments;
use crate::commands::connection::read_token;
use crate::http::MetricsPort;
use crate::reload;
use crate::signals::Signals;
use beanpole_agent::{Figures, Libraries};
use beanpole_client::{Client, Options, OptionsError, Security};
use beanpole_config::{ConfigError, metrics_of_server, tls_of_agent};
use beanpole_metrics::Board;
use beanpole_setup::Profile;
use beanpole_system::clock::SystemClock;
use beanpole_system::listener::Listener;
use beanpole_system::open_files;
use beanpole_system::task;
use beanpole_tls::{FileError, Tls};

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
    run_with(arguments, metrics, None)
}

/// Like [`run`]. A `profile` replaces the members, the TLS files and the token, and is kept up to date.
pub(crate) fn run_with(
    arguments: &AgentArguments,
    metrics: Option<OsString>,
    profile: Option<Profile>,
) -> Result<(), AgentError> {
    // Other variables may be those of a server on the same machine.
    let variable = metrics.map(|address| ("BEANPOLE_METRICS".into(), address));
    let metrics = metrics_of_server(arguments.metrics.clone(), variable.into_iter(), None)?;
    open_files::raise_limit();
    let runtime = task::runtime()
        .map_err(|source| AgentError::System { what: "start the runtime", source })?;
    task::block_on(&runtime, serve(arguments, metrics, profile))
}

async fn serve(
    arguments: &AgentArguments,
    metrics: Option<String>,
    profile: Option<Profile>,
) -> Result<(), AgentError> {
    let options = Options { lease: arguments.lease(), ..Options::default() };
    let mut signals = Signals::new(&[SignalKind::terminate(), SignalKind::interrupt()])
        .map_err(|source| AgentError::System { what: "install signal handlers", source })?;
    let listen = |source| AgentError::Listen { address: arguments.listen.clone(), source };
    let (listener, address) = Listener::bind(&arguments.listen).await.map_err(listen)?;
    let tls = arguments.tls_files().map(Tls::open).transpose()?.map(Arc::new);
    let tls = profile.as_ref().map(|it| Arc::clone(&it.tls)).or(tls);
    tls.iter().flat_map(|tls| tls.warnings()).for_each(|text| tracing::warn!("{text}"));
    reload::start(tls.as_ref(), None, None)
        .map_err(|source| AgentError::System { what: "install signal handlers", source })?;
    let mut security = Security::default();
    if let Some(tls) = &tls {
        security = security.tls(Arc::clone(tls));
    }
    if let Some(path) = &arguments.token_file {
        let token =
            read_token(path).map_err(|FileError { path, why }| AgentError::Token { path, why })?;
        security = security.credentials(token);
    }
    let mut members = arguments.members.clone();
    if let Some(profile) = &profile {
        (members, security) =
            (profile.client_addresses(), security.credentials(profile.credentials.clone()));
    }
    let client = Client::connect_with(members.clone(), options, security)?;
    // The profile's certificate is for a client only, so metrics are served without TLS.
    let tls = tls.filter(|_| profile.is_none());
    drop(profile.map(|profile| task::spawn(profile.follow(client.clone()))));
    let libraries = Arc::new(Libraries::default());
    if let Some(address) = metrics {
        let board = Arc::new(Board::of_agent(Arc::new(SystemClock::new(None))));
        MetricsPort::bind(&address)
            .and_then(|port| {
                port.start(Arc::clone(&board), tls.as_ref().and_then(tls_of_agent), None)
            })
            .map_err(|source| AgentError::Listen { address, source })?;
        let figures = Figures::new(client.clone(), Arc::clone(&libraries));
        drop(task::spawn(figures.keep_posted(board)));
    }
    tracing::info!(
        target: "beanpole",
        members = members.join(","),
        "ready, listening on {address}"
    );
    beanpole_agent::serve(listener, client, libraries, Box::pin(signals.next())).await;
    Ok(())
}
