//! `beanpole move`.

use std::io::{self, stdout};
use std::sync::atomic::{AtomicBool, Ordering};

use clap::Args;
use tokio::signal::unix::SignalKind;

use super::connection::{ConnectionArguments, tls_address};
use super::exit::{EXIT_FAILED, EXIT_NOBODY, Step, end, failed, keep_files_private, usage};
use super::values::{NEEDLESS_YES_HELP, read_tube};
use crate::signals::Signals;
use beanpole_protocol::TubeName;
use beanpole_system::{stderr, task};
use beanpole_tools::mover::{MoveError, Order};

/// A signal has asked the move to stop.
static IS_STOPPED: AtomicBool = AtomicBool::new(false);

/// Move jobs from one server to another without downtime
#[derive(Debug, Args)]
#[command(
    next_display_order = 2,
    after_help = "Either server may be beanstalkd 1.12 or newer. If --from or --to is left out, that side is \
         the cluster of the connection options. Only it and tls: addresses get the token. Reserved jobs \
         are skipped: run the command again when the workers have finished."
)]
pub(super) struct Arguments {
    /// Move this tube only; may be repeated
    #[arg(long, value_name = "TUBE", value_parser = read_tube)]
    tube: Vec<TubeName>,

    #[command(flatten)]
    connection: ConnectionArguments,

    /// The source server: HOST:PORT, tls:HOST:PORT or unix:PATH
    #[arg(long, value_name = "HOST:PORT", required_unless_present = "to", display_order = 0)]
    from: Option<String>,

    /// The target server: HOST:PORT, tls:HOST:PORT or unix:PATH
    #[arg(long, value_name = "HOST:PORT", display_order = 1)]
    to: Option<String>,

    /// Only count the jobs that would be moved
    #[arg(long)]
    dry_run: bool,

    #[arg(long, short, help = NEEDLESS_YES_HELP)]
    yes: bool,
}

impl Arguments {
    pub(super) fn run(self) -> Step {
        keep_files_private();
        let ConnectionArguments { local, json, remote } = &self.connection;
        let sides = [self.from.as_deref(), self.to.as_deref()];
        let is_plain = |side: &Option<&str>| side.is_some_and(|typed| tls_address(typed).is_none());
        if sides.iter().all(is_plain) && (remote.has_files() || remote.names_remote()) {
            return Err(usage(
                "neither side uses TLS: write that side as tls:HOST:PORT, or leave it out to use --server or --profile",
            ));
        }
        let ports = |side: Option<&str>| match side {
            Some(typed) => remote.client_port(typed).map_err(usage),
            None => remote.cluster_ports(local),
        };
        let (from, to) = (ports(sides[0])?, ports(sides[1])?);
        let order = Order { from, to, tubes: &self.tube, is_dry_run: self.dry_run, is_json: *json };
        if !self.dry_run {
            stop_on_signal().map_err(|error| failed(format!("cannot handle signals: {error}")))?;
        }
        order.run_until(&mut stdout().lock(), &IS_STOPPED).map_err(|error| match error {
            MoveError::Server { .. } => end(EXIT_NOBODY, error),
            _ => failed(error),
        })?;
        match IS_STOPPED.load(Ordering::Relaxed) {
            true => Err(failed("interrupted: repeat the command to move the remaining jobs")),
            false => Ok(()),
        }
    }
}

/// Lets the first signal stop the move cleanly, because jobs in transit would lose their delayed or buried state at
/// the source. A second one exits at once.
fn stop_on_signal() -> io::Result<()> {
    let runtime = task::runtime()?;
    let kinds = [SignalKind::interrupt(), SignalKind::terminate()];
    let mut signals = task::block_on(&runtime, async { Signals::new(&kinds) })?;
    let wait = async move {
        signals.next().await;
        IS_STOPPED.store(true, Ordering::Relaxed);
        stderr::print("stopping after the jobs in transit\n");
        signals.next().await;
        std::process::exit(EXIT_FAILED.into());
    };
    std::thread::Builder::new().spawn(move || task::block_on(&runtime, wait)).map(drop)
}
