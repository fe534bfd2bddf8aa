//! `beanpole move`.

use std::io::{Write, stdout};
use std::process::ExitCode;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use clap::Args;
use tokio::sync::watch;

use super::connection::{ConnectionArguments, RemoteArguments, block_on, tls_address};
use super::exit::{EXIT_NOBODY, Step, end, failed, keep_files_private, usage};
use super::interrupt::{IS_STOPPED, stop_on_signal};
use super::values::{NEEDLESS_YES_HELP, read_tube};
use beanpole_admin::plain::ClientPorts;
use beanpole_admin::{AtMember, Client};
use beanpole_migration::mover::{MoveError, Order, finish_without_source};
use beanpole_migration::transfer::{Routes, TransferError};
use beanpole_protocol::TubeName;

/// How often `--follow` refreshes the members and the certificate of its profile.
const REFRESH_INTERVAL: Duration = Duration::from_secs(5);

/// Move jobs from one server to another without downtime
#[derive(Debug, Args)]
#[command(
    next_display_order = 2,
    after_help = "Either server may be beanstalkd 1.12 or newer. If --from or --to is left out, that side is \
         the cluster of the connection options. Only it and tls: addresses get the token. Without --to, the command \
         can be interrupted and repeated at any time. Reserved jobs are skipped, and the exit status is 1 then: run the \
         command again when the workers have finished, or pass --follow."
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

    /// Keep moving the jobs that arrive, through any outage, until the command is stopped
    #[arg(long, conflicts_with = "dry_run")]
    follow: bool,

    /// Finish an interrupted transfer that `cluster status` names. Pass --from if its source has a new address, and leave
    /// that out if the source no longer exists
    #[arg(long, value_name = "TRANSFER", conflicts_with_all = ["dry_run", "to"])]
    resume: Option<String>,

    /// Move jobs even if they seem to be from a binlog that was imported into the cluster
    #[arg(long, conflicts_with = "to")]
    allow_duplicates: bool,

    #[arg(long, short, help = NEEDLESS_YES_HELP)]
    yes: bool,
}

impl Arguments {
    pub(super) fn run(self) -> Step {
        keep_files_private();
        if let (Some(name), None) = (&self.resume, &self.from) {
            return self.finish_without_source(name);
        }
        let ConnectionArguments { local, json, remote } = self.connection;
        let sides = [self.from.as_deref(), self.to.as_deref()];
        let is_plain = |side: &Option<&str>| side.is_some_and(|typed| tls_address(typed).is_none());
        if sides.iter().all(is_plain) && (remote.has_files() || remote.names_remote()) {
            return Err(usage(
                "neither side uses TLS: write that side as tls:HOST:PORT, or leave it out to use --server or --profile",
            ));
        }
        let ports = |side: Option<&str>| match side {
            Some(typed) => remote.client_port(typed).map(|ports| (ports, None)).map_err(usage),
            None => remote.cluster_ports(&local).map(|(ports, member)| (ports, Some(member))),
        };
        let ((from, source), (to, member)) = (ports(sides[0])?, ports(sides[1])?);
        let sides = [
            Side { typed: self.from, first: from.clone() },
            Side { typed: self.to, first: to.clone() },
        ];
        let routes = self.follow.then(|| follow_routes(remote, sides)).transpose()?;
        let order = Order {
            from,
            to,
            tubes: &self.tube,
            is_dry_run: self.dry_run,
            is_json: json,
            member: member.as_ref(),
            follows: self.follow,
            resumes: self.resume.as_deref(),
            allows_duplicates: self.allow_duplicates,
            routes: routes.as_ref(),
        };
        if !self.dry_run {
            stop_on_signal("stopping after the jobs in transit")?;
        }
        order.run(&mut stdout().lock(), &IS_STOPPED).map_err(fail)?;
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
        let jobs = finish_without_source(&member, name).map_err(fail)?;
        let result = match self.connection.json {
            true => {
                serde_json::json!({"jobs": jobs, "reserved": 0, "is_dry_run": false}).to_string()
            }
            false => format!("Moved: {jobs}."),
        };
        writeln!(stdout(), "{result}").map_err(|error| failed(MoveError::Print(error)))
    }
}

/// The source or the target of a move.
struct Side {
    /// Its address. `None` for the cluster of the connection options.
    typed: Option<String>,
    /// Its ports when the command began.
    first: ClientPorts,
}

impl Side {
    /// Its current ports, and a member if it is the cluster. `None` if they cannot change, or are unknown now.
    fn locate(&self, remote: &RemoteArguments) -> Option<(ClientPorts, Option<AtMember>)> {
        let (_, token) = self.first.tls.as_ref()?;
        let (ports, member) = match &self.typed {
            Some(typed) => (remote.client_port(typed).ok()?, None),
            None => {
                let cluster = remote.remote().ok()?;
                (cluster.client_ports().ok()?, Some(cluster.member()))
            }
        };
        // After a new login, the profile may belong to another cluster.
        let has_same_token = ports.tls.as_ref().is_some_and(|(_, new)| new == token);
        has_same_token.then_some((ports, member))
    }
}

/// Keeps the routes up to date, as an agent does. Waiting for a failure would be too late if all members are replaced.
fn follow_routes(remote: RemoteArguments, [from, to]: [Side; 2]) -> Step<watch::Receiver<Routes>> {
    let (sender, routes) = watch::channel(Routes::default());
    let follow = move || {
        while !sender.is_closed() {
            std::thread::sleep(REFRESH_INTERVAL);
            if let Some((ports, _)) = from.locate(&remote) {
                sender.send_modify(|it| it.from = Some(ports));
            }
            if let Some((ports, member)) = to.locate(&remote) {
                sender.send_modify(|it| (it.to, it.member) = (Some(ports), member.map(Arc::new)));
            }
        }
    };
    let started = std::thread::Builder::new().spawn(follow);
    started.map(|_| routes).map_err(|error| failed(format!("cannot start a thread: {error}")))
}

fn fail(error: MoveError) -> ExitCode {
    match error {
        MoveError::Server { .. } => end(
            EXIT_NOBODY,
            format!("{error}. Check the address and the server, and repeat the command"),
        ),
        MoveError::Transfer(TransferError::Unreachable(_)) => end(EXIT_NOBODY, error),
        _ => failed(error),
    }
}
