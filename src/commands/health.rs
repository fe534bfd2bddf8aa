//! `beanpole health`: asks a server whether it is well, for containers and scripts.

use std::io;
use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use http_body_util::{BodyExt, Empty, Limited};
use hyper::body::Bytes;
use hyper::client::conn::http1;
use hyper::{Request, StatusCode};
use hyper_util::rt::TokioIo;
use serde_json::json;
use tokio::net::TcpStream;
use tokio::time::timeout;

use super::connection::{HEADING, LocalArguments, Purpose, RemoteArguments, block_on};
use super::exit::{
    EXIT_NOBODY, Step, end, keep_files_private, print, request_failed, succeed_if, usage,
};
use beanpole_admin::Client;
use beanpole_config::{metrics_of_server, path_parser};
use beanpole_protocol::admin::PHASE_SERVING;
use beanpole_system::task;

/// How long the server may take.
const ANSWER_LIMIT: Duration = Duration::from_secs(5);

/// The longest answer, bytes.
const ANSWER_BYTES_MAX: usize = 4096;

const NO_ADDRESS: &str = "no server specified: pass its metrics address with --metrics ADDR, --config FILE or \
    BEANPOLE_METRICS, or the member with --data-dir DIR or --server HOST";

/// Check the health of a server, and print its phase
#[derive(Debug, Args)]
#[command(
    after_help = "Fails unless the server is ready for clients, which needs a quorum. If the server's `metrics` port is\n\
                  given, it only checks that the process is alive, unless you add --ready.\n\
                  Exit status: 0 healthy; 1 not ready; 5 bad usage; 69 unreachable."
)]
pub(super) struct Arguments {
    #[command(flatten)]
    probe: Probe,

    /// The member's data directory (default: BEANPOLE_DATA_DIR)
    #[arg(long, short = 'b', value_name = "DIR", value_parser = path_parser(), help_heading = HEADING)]
    data_dir: Option<PathBuf>,

    /// Print the result as one line of JSON
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    remote: RemoteArguments,
}

/// The question for a metrics port.
#[derive(Debug, Args)]
struct Probe {
    /// Exit with 1 unless the server is ready for clients, also at a metrics port
    #[arg(long)]
    ready: bool,

    /// The server's metrics address, or the address of an agent (default: BEANPOLE_METRICS)
    #[arg(long, visible_alias = "agent", value_name = "ADDR")]
    metrics: Option<String>,

    /// Read the address from this configuration file of the server
    #[arg(long, value_name = "FILE", value_parser = path_parser(), help_heading = HEADING)]
    config: Option<PathBuf>,
}

impl Arguments {
    pub(super) fn run(self) -> Step {
        keep_files_private();
        let (is_healthy, text) = self.ask()?;
        let phase = text.split([':', ' ', '\n']).next();
        let json = json!({"phase": phase, "is_healthy": is_healthy});
        print(&if self.json { format!("{json}\n") } else { text });
        succeed_if(is_healthy)
    }

    /// Asks the metrics port, or the member if the flags name one or there is no such port.
    fn ask(&self) -> Step<(bool, String)> {
        if self.data_dir.is_some() || self.remote.names_remote() {
            let both = "--metrics cannot be combined with --data-dir, --server or --profile";
            return if self.probe.metrics.is_some() { Err(usage(both)) } else { self.ask_member() };
        }
        let Probe { ready, metrics, config } = &self.probe;
        let address = metrics_of_server(metrics.clone(), std::env::vars_os(), config.as_deref());
        let Some(address) = address.map_err(usage)? else { return self.ask_member() };
        let path = if *ready { "/readyz" } else { "/livez" };
        let answered = task::runtime().and_then(|runtime| {
            task::block_on(&runtime, async { timeout(ANSWER_LIMIT, get(&address, path)).await? })
        });
        answered.map_err(|error| {
            let question = format!("is the server running with --metrics {address}?");
            end(EXIT_NOBODY, format!("no answer at {address}: {error}; {question}"))
        })
    }

    fn ask_member(&self) -> Step<(bool, String)> {
        let mut local =
            LocalArguments { config: self.probe.config.clone(), data_dir: self.data_dir.clone() };
        // Another member's answer would end a script's wait for this one.
        local.data_dir = self.remote.bypassed_member(&local).or(local.data_dir);
        self.remote.check_guess(&local, Purpose::Vouch)?;
        let target = self.remote.find_target(&local).map_err(usage)?;
        let member = target.ok_or_else(|| usage(NO_ADDRESS))?.member();
        let phase = block_on(Client(member).status()).map_err(request_failed)?.phase;
        Ok((phase == PHASE_SERVING, format!("{phase}\n")))
    }
}

/// Whether the server is well, and its phase.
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
