//! Runs `top`, `move`, `import`, `health`, `backup`, `restore` and `recover`.

use std::fmt::Display;
use std::io::{IsTerminal, stdout};
use std::process::ExitCode;

use serde_json::json;

use super::status::{
    EXIT_DATA_DIR, EXIT_FAILED, EXIT_NOBODY, end, keep_files_private, print, say, told,
};
use crate::commands::cluster::CommandError;
use crate::commands::connection::{Target, block_on, tls_address};
use crate::commands::health::{self, HealthArguments, HealthError};
use crate::commands::line::{Shared, Tool};
use crate::commands::{BackupArguments, BackupCommand, EXIT_USAGE, ImportArguments, TopArguments};
use beanpole_admin::{Client, RequestError};
use beanpole_config::client_address_in;
use beanpole_protocol::TubeName;
use beanpole_protocol::admin::PHASE_SERVING;
use beanpole_system::chain::Chain;
use beanpole_tools::ClientPorts;
use beanpole_tools::backup;
use beanpole_tools::mover::{self, MoveError};
use beanpole_tools::top::TopError;

/// The error is the exit status of a failure that has been printed.
type Step<T> = Result<T, ExitCode>;

pub(super) fn run(tool: Tool, shared: &Shared) -> ExitCode {
    keep_files_private();
    let ended = match tool {
        Tool::Top { arguments, has_address } => watch(&arguments, has_address, shared),
        Tool::Move { from, to, tubes, is_dry_run } => {
            move_jobs([from.as_deref(), to.as_deref()], &tubes, is_dry_run, shared)
        }
        Tool::Import { arguments, has_to } => import_jobs(&arguments, has_to, shared),
        Tool::Health(arguments) => check_health(&arguments, shared),
        Tool::Backup(arguments) => back_up(&arguments, shared),
        Tool::Restore(it) => Ok(told(backup::restore(&it.from, &it.data_dir), shared.json)),
        Tool::Recover { arguments: it, until } => {
            Ok(told(backup::recover_damaged(&it.from, &it.to, until, &say), shared.json))
        }
    };
    ended.unwrap_or_else(|status| status)
}

fn usage(error: impl Display) -> ExitCode {
    end(EXIT_USAGE, &error)
}

fn unanswered(error: RequestError) -> ExitCode {
    match error {
        RequestError::Unanswered(_) => end(EXIT_NOBODY, &error),
        RequestError::Refused(_) => end(EXIT_FAILED, &error),
    }
}

fn target(shared: &Shared) -> Step<Target> {
    shared.target().map_err(usage)?.ok_or_else(|| usage(CommandError::NoDirectory))
}

/// The client ports of the cluster that the connection options name.
fn cluster_ports(shared: &Shared) -> Step<ClientPorts> {
    target(shared)?.client_ports().map_err(|error| match error {
        RequestError::Refused(why) => end(
            EXIT_FAILED,
            &format!("cannot find the cluster's client address: {why}. Pass the address instead"),
        ),
        error => unanswered(error),
    })
}

fn watch(arguments: &TopArguments, has_address: bool, shared: &Shared) -> Step<ExitCode> {
    let is_named = shared.config.is_some()
        || shared.data_dir.is_some()
        || shared.connection.names_remote()
        || std::env::var_os("BEANPOLE_DATA_DIR").is_some();
    // A cluster that is merely the default may have nothing to do with the address.
    let mut target = if is_named || !has_address { shared.target().map_err(usage)? } else { None };
    let asked = target.as_ref().filter(|_| !has_address).map(Target::client_ports);
    let ports = match (asked, shared.config.as_ref().filter(|_| !has_address)) {
        (Some(Ok(ports)), _) => ports,
        (Some(Err(error)), _) if matches!(target, Some(Target::Remote { .. })) => {
            return Err(unanswered(error));
        }
        // The local server has no data directory, is down or older than 0.3.0, or this user may not ask it.
        (_, Some(config)) => ClientPorts::plain(&client_address_in(config).map_err(usage)?),
        (Some(Err(_)), None) => {
            target = target.filter(|_| is_named);
            ClientPorts::plain(&arguments.address)
        }
        (None, None) => shared.connection.only_client_port(&arguments.address).map_err(usage)?,
    };
    let member = target.as_ref().map(Target::member);
    Ok(match arguments.order(ports, member, shared.json).run(&mut stdout().lock()) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error @ TopError::Config(_)) => usage(error),
        Err(error @ TopError::Silent { .. }) => end(EXIT_NOBODY, &error),
        Err(error @ TopError::Terminal(_)) => end(EXIT_FAILED, &error),
    })
}

fn move_jobs(
    sides: [Option<&str>; 2],
    tubes: &[TubeName],
    is_dry_run: bool,
    shared: &Shared,
) -> Step<ExitCode> {
    let is_plain = |side: &Option<&str>| side.is_some_and(|typed| tls_address(typed).is_none());
    let connection = &shared.connection;
    if sides.iter().all(is_plain) && (connection.has_files() || connection.names_remote()) {
        return Err(usage(
            "neither side uses TLS: write that side as tls:HOST:PORT, or leave it out to use --server or --profile",
        ));
    }
    let ports = |side: Option<&str>| match side {
        Some(typed) => connection.client_port(typed).map_err(usage),
        None => cluster_ports(shared),
    };
    let (from, to) = (ports(sides[0])?, ports(sides[1])?);
    let order = mover::Order { from, to, tubes, is_dry_run, is_json: shared.json };
    Ok(match order.run(&mut stdout().lock()) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error @ MoveError::Server { .. }) => end(EXIT_NOBODY, &error),
        Err(error) => end(EXIT_FAILED, &error),
    })
}

fn import_jobs(arguments: &ImportArguments, has_to: bool, shared: &Shared) -> Step<ExitCode> {
    let to = match arguments.to.as_deref() {
        _ if !has_to || arguments.dry_run => None,
        Some(typed) => Some(shared.connection.only_client_port(typed).map_err(usage)?),
        None => Some(cluster_ports(shared)?),
    };
    Ok(match arguments.order(to, shared.json).run(&mut stdout().lock()) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) if error.is_about_the_directory() => end(EXIT_DATA_DIR, &Chain(&error)),
        Err(error) => end(EXIT_FAILED, &Chain(&error)),
    })
}

fn check_health(arguments: &HealthArguments, shared: &Shared) -> Step<ExitCode> {
    let names_member = shared.data_dir.is_some() || shared.connection.names_remote();
    let asked = match (names_member, &arguments.metrics) {
        (true, Some(_)) => {
            return Err(usage(
                "--metrics cannot be combined with --data-dir, --server or --profile",
            ));
        }
        (true, None) => Err(HealthError::NoAddress),
        (false, _) => health::ask(arguments, std::env::vars_os()),
    };
    let (is_healthy, text) = match asked {
        Ok(answer) => answer,
        Err(error @ HealthError::NoAddress) => {
            let member = shared.target().map_err(usage)?.ok_or_else(|| usage(error))?.member();
            let phase = block_on(Client(member).status()).map_err(unanswered)?.phase;
            (!arguments.ready || phase == PHASE_SERVING, format!("{phase}\n"))
        }
        Err(error @ HealthError::Nobody { .. }) => return Err(end(EXIT_NOBODY, &error)),
        Err(error) => return Err(usage(error)),
    };
    let phase = text.split([':', ' ', '\n']).next();
    let json = json!({"phase": phase, "is_healthy": is_healthy});
    print(&if shared.json { format!("{json}\n") } else { text });
    Ok(if is_healthy { ExitCode::SUCCESS } else { ExitCode::from(EXIT_FAILED) })
}

fn back_up(arguments: &BackupArguments, shared: &Shared) -> Step<ExitCode> {
    if let Some(BackupCommand::Check { dir }) = &arguments.command {
        return Ok(told(backup::verify(dir), shared.json));
    }
    let mut out = stdout().lock();
    let to = arguments.to.as_ref().expect("clap requires it without a command");
    let is_archive = to.as_os_str() == backup::STANDARD_STREAM;
    if is_archive && shared.json {
        return Err(usage(
            "--json cannot be combined with --to -, because both write to standard output",
        ));
    }
    if is_archive && out.is_terminal() {
        let error = "cannot write an archive to a terminal, which would corrupt it: redirect standard \
                     output, and run docker, kubectl or ssh without -t";
        return Err(end(EXIT_FAILED, &error));
    }
    Ok(told(backup::back_up(&target(shared)?.member(), to, arguments.stale, &mut out), shared.json))
}
