//! `beanpole move`.

use std::io::{self, Write, stdout};
use std::sync::atomic::{AtomicBool, Ordering};

use clap::Args;
use tokio::signal::unix::SignalKind;

use super::connection::{ConnectionArguments, block_on, tls_address};
use super::exit::{EXIT_FAILED, EXIT_NOBODY, Step, end, failed, keep_files_private, usage};
use super::values::{NEEDLESS_YES_HELP, read_tube};
use crate::signals::{Signals, is_ignored};
use beanpole_admin::Client;
use beanpole_protocol::TubeName;
use beanpole_system::{stderr, task};
use beanpole_tools::mover::{MoveError, Options, Order, finish_without_source};
use beanpole_tools::transfer::{Failure, TransferError};

/// A signal has asked the move to stop.
static IS_STOPPED: AtomicBool = AtomicBool::new(false);

/// Move jobs from one server to another without downtime
#[derive(Debug, Args)]
#[command(
    next_display_order = 2,
    after_help = "Either server may be beanstalkd 1.12 or newer. If --from or --to is left out, that side is \
         the cluster of the connection options. Only it and tls: addresses get the token. Without --to, the command \
         can be interrupted and repeated at any time. Reserved jobs are skipped: run the command again when the \
         workers have finished, or pass --follow."
)]
pub(super) struct Arguments {
    /// Move this tube only; may be repeated
    #[arg(long, value_name = "TUBE", value_parser = read_tube)]
    tube: Vec<TubeName>,

    #[command(flatten)]
    connection: ConnectionArguments,

    /// The source server: HOST:PORT, tls:HOST:PORT or unix:PATH
    #[arg(long, value_name = "HOST:PORT", required_unless_present_any = ["to", "resume"], display_order = 0)]
    from: Option<String>,

    /// The target server: HOST:PORT, tls:HOST:PORT or unix:PATH
    #[arg(long, value_name = "HOST:PORT", display_order = 1)]
    to: Option<String>,

    /// Only count the jobs that would be moved
    #[arg(long)]
    dry_run: bool,

    /// Keep moving the jobs that arrive, until the command is stopped
    #[arg(long, conflicts_with = "dry_run")]
    follow: bool,

    /// Finish an interrupted transfer that `cluster status` names. Pass --from if its source has a new address, and leave
    /// that out if the source no longer exists
    #[arg(long, value_name = "TRANSFER", conflicts_with_all = ["dry_run", "to"])]
    resume: Option<String>,

    #[arg(long, short, help = NEEDLESS_YES_HELP)]
    yes: bool,
}

impl Arguments {
    pub(super) fn run(self) -> Step {
        keep_files_private();
        let ConnectionArguments { local, json, remote } = &self.connection;
        if let (Some(name), None) = (&self.resume, &self.from) {
            return self.finish_without_source(name);
        }
        let sides = [self.from.as_deref(), self.to.as_deref()];
        let is_plain = |side: &Option<&str>| side.is_some_and(|typed| tls_address(typed).is_none());
        if sides.iter().all(is_plain) && (remote.has_files() || remote.names_remote()) {
            return Err(usage(
                "neither side uses TLS: write that side as tls:HOST:PORT, or leave it out to use --server or --profile",
            ));
        }
        let ports = |side: Option<&str>| match side {
            Some(typed) => remote.client_port(typed).map(|ports| (ports, None)).map_err(usage),
            None => remote.cluster_ports(local).map(|(ports, member)| (ports, Some(member))),
        };
        let ((from, source), (to, member)) = (ports(sides[0])?, ports(sides[1])?);
        let order = Order { from, to, tubes: &self.tube, is_dry_run: self.dry_run, is_json: *json };
        let mut options = Options::default();
        (options.member, options.follows, options.resumes) =
            (member.as_ref(), self.follow, self.resume.as_deref());
        if !self.dry_run {
            stop_on_signal().map_err(|error| failed(format!("cannot handle signals: {error}")))?;
        }
        order.run_with(&options, &mut stdout().lock(), &IS_STOPPED).or_else(fail)?;
        // An operator who empties a cluster must not leave jobs behind that no client can see.
        let status = source
            .filter(|_| !self.dry_run)
            .and_then(|member| block_on(Client(member).status()).ok());
        if let Some(transfer) =
            status.iter().flat_map(|it| &it.transfers).find(|it| it.is_interrupted())
        {
            return Err(failed(format!("the source has jobs that were not moved: {transfer}")));
        }
        match IS_STOPPED.load(Ordering::Relaxed) && !self.follow {
            true => Err(failed("interrupted: repeat the command to move the remaining jobs")),
            false => Ok(()),
        }
    }

    fn finish_without_source(&self, name: &str) -> Step {
        if self.follow || !self.tube.is_empty() {
            return Err(usage("--follow and --tube need --from"));
        }
        let member = self.connection.target()?.member();
        let jobs = finish_without_source(&member, name).or_else(|error| fail(error.into()))?;
        let result = match self.connection.json {
            true => {
                serde_json::json!({"jobs": jobs, "reserved": 0, "is_dry_run": false}).to_string()
            }
            false => format!("Moved: {jobs}."),
        };
        writeln!(stdout(), "{result}").map_err(|error| failed(MoveError::Print(error)))
    }
}

fn fail<T>(error: Failure<MoveError>) -> Step<T> {
    Err(match error {
        Failure::Command(MoveError::Server { .. }) => end(
            EXIT_NOBODY,
            format!("{error}. Check the address and the server, and repeat the command"),
        ),
        Failure::Transfer(TransferError::Unreachable(_)) => end(EXIT_NOBODY, error),
        _ => failed(error),
    })
}

/// Lets the first signal stop the move after the jobs in transit. A second one exits at once, unless it is SIGHUP, which a
/// terminal that closes may send twice.
fn stop_on_signal() -> io::Result<()> {
    let runtime = task::runtime()?;
    let hangup = Vec::from_iter((!is_ignored(SignalKind::hangup())).then(SignalKind::hangup));
    let handle = |kinds: &[SignalKind]| task::block_on(&runtime, async { Signals::new(kinds) });
    let (mut signals, mut hangup) =
        (handle(&[SignalKind::interrupt(), SignalKind::terminate()])?, handle(&hangup)?);
    let wait = async move {
        tokio::select! {
            () = signals.next() => {}
            () = hangup.next() => {}
        }
        IS_STOPPED.store(true, Ordering::Relaxed);
        stderr::print("stopping after the jobs in transit\n");
        signals.next().await;
        std::process::exit(EXIT_FAILED.into());
    };
    std::thread::Builder::new().spawn(move || task::block_on(&runtime, wait)).map(drop)
}
