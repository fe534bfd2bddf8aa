//! `beanpole health`: asks the metrics port of a server whether it is well, for containers and scripts.

use std::ffi::OsString;
use std::io;
use std::path::PathBuf;
use std::time::Duration;

use clap::Parser;
use http_body_util::{BodyExt, Empty, Limited};
use hyper::body::Bytes;
use hyper::client::conn::http1;
use hyper::{Request, StatusCode};
use hyper_util::rt::TokioIo;
use tokio::net::TcpStream;
use tokio::time::timeout;

use beanpole_config::{ConfigError, metrics_of_server, path_parser};
use beanpole_system::task;

/// How long the server may take.
const ANSWER_LIMIT: Duration = Duration::from_secs(5);

/// The longest answer, bytes.
const ANSWER_BYTES_MAX: usize = 4096;

/// `beanpole health ..`
#[derive(Debug, Parser)]
#[command(
    name = "beanpole health",
    bin_name = "beanpole health",
    about = "Check the health of a server, and print its phase",
    long_about = None,
    after_help = "Queries the server's `metrics` port if one is given, or else asks for its status.\n\
                  Exit status: 0 healthy; 1 not ready; 5 bad usage; 69 unreachable."
)]
pub struct HealthArguments {
    /// Exit with 1 unless the server is ready for clients
    #[arg(long)]
    pub ready: bool,

    /// The server's metrics address (default: BEANPOLE_METRICS)
    #[arg(long, value_name = "ADDR")]
    pub metrics: Option<String>,

    /// Read the address from this configuration file of the server
    #[arg(long, value_name = "FILE", value_parser = path_parser())]
    pub config: Option<PathBuf>,
}

/// Why there is no answer.
#[derive(Debug, thiserror::Error)]
pub enum HealthError {
    /// The address cannot be read.
    #[error(transparent)]
    Config(#[from] ConfigError),
    /// No address is given.
    #[error(
        "no server specified: pass its metrics address with --metrics ADDR, --config FILE or \
         BEANPOLE_METRICS, or the member with --data-dir DIR or --server HOST"
    )]
    NoAddress,
    /// Nobody answers.
    #[error("no answer at {address}: {source}; is the server running with --metrics {address}?")]
    Nobody {
        /// The address.
        address: String,
        /// What went wrong.
        source: io::Error,
    },
}

/// Asks the server. Returns whether it is well, and its phase.
///
/// # Errors
///
/// [`HealthError`].
pub fn ask(
    arguments: &HealthArguments,
    variables: impl Iterator<Item = (OsString, OsString)>,
) -> Result<(bool, String), HealthError> {
    let config = arguments.config.as_deref();
    let address = metrics_of_server(arguments.metrics.clone(), variables, config)?
        .ok_or(HealthError::NoAddress)?;
    let path = if arguments.ready { "/readyz" } else { "/livez" };
    let runtime = task::runtime();
    let answered = runtime.and_then(|runtime| {
        task::block_on(&runtime, async { timeout(ANSWER_LIMIT, get(&address, path)).await? })
    });
    answered.map_err(|source| HealthError::Nobody { address, source })
}

async fn get(address: &str, path: &str) -> io::Result<(bool, String)> {
    let stream = TcpStream::connect(address).await?;
    let (mut sender, connection) =
        http1::handshake(TokioIo::new(stream)).await.map_err(io::Error::other)?;
    let connection = task::spawn(connection);
    let request = Request::get(path).header("host", address).body(Empty::<Bytes>::new());
    let reply = sender.send_request(request.map_err(io::Error::other)?).await;
    let reply = reply.map_err(io::Error::other)?;
    let status = reply.status();
    let body = Limited::new(reply.into_body(), ANSWER_BYTES_MAX).collect().await;
    let body = body.map_err(io::Error::other)?.to_bytes();
    connection.abort();
    Ok((status == StatusCode::OK, String::from_utf8_lossy(&body).into_owned()))
}
