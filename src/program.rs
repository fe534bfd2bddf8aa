//! The `beanpole` command: reads the command line, runs the command, and returns the exit status.

use std::io::{IsTerminal, Write};
use std::process::ExitCode;

use crate::access::token;
use crate::agent::{self, AgentError};
use crate::backup::{self, BackupError};
use crate::cli::cluster::{self, ClusterArguments, ClusterCommand, CommandError, certificates};
use crate::cli::health::{self, HealthArguments, HealthError};
use crate::cli::{
    AgentArguments, Arguments, BackupArguments, EXIT_USAGE, Invocation, TopArguments, UsageError,
};
use crate::cli::{SalvageArguments, help_or_error, pages, tube};
use crate::config::{Loaded, LogFormat};
use crate::demo;
use crate::import;
use crate::logging;
use crate::mover::{self, MoveError};
use crate::server::{self, RunError};
use crate::top::{self, TopError};
use beanpole_planted::{self as planted, Bug};
use beanpole_system::chain::Chain;
use beanpole_system::stderr;

/// Exit statuses beside [`EXIT_USAGE`]. Where beanstalkd has one for the same error, it is the same.
const EXIT_FAILED: u8 = 1;
const EXIT_DATA_DIR: u8 = 10;
const EXIT_NO_USER: u8 = 33;
const EXIT_USER: u8 = 34;
const EXIT_ADDRESS: u8 = 111;

/// No member answers (EX_UNAVAILABLE of sysexits).
const EXIT_NOBODY: u8 = 69;
/// The member was removed, or its state differs from that of the others: starting it again does not help.
const EXIT_EXPELLED: u8 = 78;

/// Runs the command line of this process.
pub fn main() -> ExitCode {
    let status = invoke();
    stderr::finish();
    status
}

fn invoke() -> ExitCode {
    let program = std::env::args().next().unwrap_or_else(|| "beanpole".to_owned());
    let end = |status: u8, error: &dyn std::fmt::Display| {
        stderr::print(&format!("{program}: {error}\n"));
        ExitCode::from(status)
    };
    let bug = match planted::choose(std::env::var_os(planted::VARIABLE).as_deref()) {
        Ok(bug) => bug,
        Err(unknown) => return end(EXIT_USAGE, &unknown),
    };
    let invocation = match tube::CommandLine::read(std::env::args_os()) {
        Some(Ok(line)) => return manage_tubes(&line, end),
        Some(Err(error)) => help_or_error(&error),
        None => Invocation::read(std::env::args_os()),
    };
    if invocation.as_ref().is_ok_and(Invocation::copies_jobs) {
        // Only the user may read the bodies of jobs.
        rustix::process::umask(rustix::fs::Mode::from_raw_mode(0o077));
    }
    match invocation {
        Ok(Invocation::Serve(arguments)) => serve(&arguments, bug, end),
        Ok(Invocation::Cluster(arguments)) => manage(arguments, end),
        Ok(Invocation::Tube(arguments)) => manage_tubes(&(&arguments).into(), end),
        Ok(Invocation::Demo(arguments)) => match demo::run(&arguments) {
            Ok(()) => ExitCode::SUCCESS,
            Err(error) => end(EXIT_FAILED, &Chain(&error)),
        },
        Ok(Invocation::Agent(arguments)) => keep_sessions(&arguments, end),
        Ok(Invocation::Backup(arguments)) => back_up(arguments, end),
        Ok(Invocation::Restore(arguments)) => told(backup::restore(&arguments), end),
        Ok(Invocation::Recover(arguments)) => {
            let until = SalvageArguments::until(std::env::args_os().skip(1));
            told(backup::recover_until(&arguments, until, &say), end)
        }
        Ok(Invocation::Top(arguments)) => watch(&arguments, end),
        Ok(Invocation::Import(arguments)) => {
            match import::run(&arguments, &mut std::io::stdout().lock()) {
                Ok(()) => ExitCode::SUCCESS,
                Err(error) if error.is_about_the_directory() => end(EXIT_DATA_DIR, &Chain(&error)),
                Err(error) => end(EXIT_FAILED, &Chain(&error)),
            }
        }
        Ok(Invocation::Move(arguments)) => {
            match mover::run(&arguments, &mut std::io::stdout().lock()) {
                Ok(()) => ExitCode::SUCCESS,
                Err(error @ MoveError::Server { .. }) => end(EXIT_NOBODY, &error),
                Err(error) => end(EXIT_FAILED, &error),
            }
        }
        Ok(Invocation::Health(arguments)) => is_well(&arguments, end),
        Ok(Invocation::Token(arguments)) => create_token(&arguments, end),
        Ok(Invocation::Pages(arguments)) => match pages::write(&arguments) {
            Ok(()) => ExitCode::SUCCESS,
            Err(error) => end(EXIT_FAILED, &error),
        },
        Ok(Invocation::Help(text)) => {
            print(&text);
            ExitCode::SUCCESS
        }
        Err(error @ UsageError::OfCommand(_)) => end(EXIT_USAGE, &error),
        Err(error) => {
            let status = end(EXIT_USAGE, &error);
            stderr::print(&Arguments::usage());
            status
        }
    }
}

fn serve(
    arguments: &Arguments,
    bug: Option<Bug>,
    end: impl Fn(u8, &dyn std::fmt::Display) -> ExitCode,
) -> ExitCode {
    let notice = planted::notice(bug);
    if arguments.help {
        stderr::print(&Arguments::usage());
        return ExitCode::SUCCESS;
    }
    if arguments.version {
        let notice = notice.map(|notice| format!(" ({notice})")).unwrap_or_default();
        print(&format!("beanpole {}{notice}\n", env!("CARGO_PKG_VERSION")));
        return ExitCode::SUCCESS;
    }
    let read = Loaded::read_with(
        arguments.config.as_deref(),
        &arguments.settings,
        &arguments.extras,
        std::env::vars_os(),
    );
    let (mut loaded, extras) = match read {
        Ok(loaded) => loaded,
        Err(error) if error.is_about_listening() => return end(EXIT_ADDRESS, &error),
        Err(error) => return end(EXIT_USAGE, &error),
    };
    loaded.warnings.extend(arguments.warning().map(str::to_owned));
    if arguments.check_config {
        return check_config(&loaded, end);
    }
    if let Some(parent) = arguments.end_with_parent
        && let Err(error) = demo::end_with_parent(parent)
    {
        return end(EXIT_FAILED, &error);
    }
    logging::start(loaded.config.verbosity, loaded.config.log_format);
    notice.iter().for_each(|notice| tracing::warn!(target: "beanpole", "{notice}"));
    loaded.warnings.iter().for_each(|warning| tracing::warn!(target: "beanpole", "{warning}"));
    match server::run_with(loaded.config, &extras) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            tracing::error!(target: "beanpole", "{}", Chain(&error));
            ExitCode::from(exit_status(&error))
        }
    }
}

/// Fails for a certificate that would keep a member out of its cluster. A start only warns of that.
fn check_config(loaded: &Loaded, end: impl Fn(u8, &dyn std::fmt::Display) -> ExitCode) -> ExitCode {
    print(&loaded.description);
    loaded.warnings.iter().for_each(|warning| say(warning));
    let tls = loaded.config.tls.as_ref().filter(|_| loaded.config.cluster.is_some());
    if tls.is_some_and(|config| config.is_required && config.tls.verify_chain().is_err()) {
        return end(
            EXIT_USAGE,
            &"tls_only is set, and other members would reject this certificate",
        );
    }
    ExitCode::SUCCESS
}

fn create_token(
    arguments: &token::TokenArguments,
    end: impl Fn(u8, &dyn std::fmt::Display) -> ExitCode,
) -> ExitCode {
    let file = token::tokens_file(std::env::args_os().skip(1));
    match token::create(arguments, file.as_deref(), &mut std::io::stdout().lock()) {
        Ok(text) => {
            say(&text);
            ExitCode::SUCCESS
        }
        Err(error) => end(EXIT_FAILED, &error),
    }
}

fn keep_sessions(
    arguments: &AgentArguments,
    end: impl Fn(u8, &dyn std::fmt::Display) -> ExitCode,
) -> ExitCode {
    logging::start(u8::from(arguments.verbose), LogFormat::Text);
    match agent::run(arguments, std::env::var_os("BEANPOLE_METRICS")) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error @ AgentError::Listen { .. }) => end(EXIT_ADDRESS, &error),
        Err(error @ (AgentError::Options(_) | AgentError::Config(_))) => end(EXIT_USAGE, &error),
        Err(error) => end(EXIT_FAILED, &error),
    }
}

fn back_up(
    arguments: BackupArguments,
    end: impl Fn(u8, &dyn std::fmt::Display) -> ExitCode,
) -> ExitCode {
    let mut out = std::io::stdout().lock();
    if arguments.to.as_ref().is_some_and(|to| to.as_os_str() == "-") && out.is_terminal() {
        let error = "cannot write an archive to a terminal, which would corrupt it: redirect standard \
                     output, and run docker, kubectl or ssh without -t";
        return end(EXIT_FAILED, &error);
    }
    told(backup::back_up(arguments, std::env::var_os("BEANPOLE_DATA_DIR"), &mut out), end)
}

fn manage(
    arguments: ClusterArguments,
    end: impl Fn(u8, &dyn std::fmt::Display) -> ExitCode,
) -> ExitCode {
    match &arguments.command {
        ClusterCommand::Recover(recover) => {
            let recover = recover.clone();
            let data_dir = std::env::var_os("BEANPOLE_DATA_DIR");
            told(backup::recover(arguments, &recover, data_dir, &say), end)
        }
        ClusterCommand::Certificates(wanted) => match certificates::run(wanted) {
            Ok(text) => {
                say(&text);
                ExitCode::SUCCESS
            }
            Err(error) => end(EXIT_FAILED, &error),
        },
        _ => {
            let data_dir = std::env::var_os("BEANPOLE_DATA_DIR");
            answered(cluster::run(&arguments, data_dir, &mut std::io::stdout().lock()), end)
        }
    }
}

fn manage_tubes(
    line: &tube::CommandLine,
    end: impl Fn(u8, &dyn std::fmt::Display) -> ExitCode,
) -> ExitCode {
    let data_dir = std::env::var_os("BEANPOLE_DATA_DIR");
    answered(tube::run_line(line, data_dir, &mut std::io::stdout().lock()), end)
}

/// The exit status for what a member has answered.
fn answered(
    answered: Result<bool, CommandError>,
    end: impl Fn(u8, &dyn std::fmt::Display) -> ExitCode,
) -> ExitCode {
    match answered {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::from(EXIT_FAILED),
        Err(error @ (CommandError::Config(_) | CommandError::NoDirectory)) => {
            end(EXIT_USAGE, &error)
        }
        Err(error @ CommandError::Ask(_)) => end(EXIT_NOBODY, &error),
        Err(error @ CommandError::Show(_)) => end(EXIT_FAILED, &error),
    }
}

fn watch(
    arguments: &TopArguments,
    end: impl Fn(u8, &dyn std::fmt::Display) -> ExitCode,
) -> ExitCode {
    let data_dir = std::env::var_os("BEANPOLE_DATA_DIR");
    match top::run(arguments, data_dir, &mut std::io::stdout().lock()) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error @ TopError::Config(_)) => end(EXIT_USAGE, &error),
        Err(error @ TopError::Silent { .. }) => end(EXIT_NOBODY, &error),
        Err(error @ TopError::Terminal(_)) => end(EXIT_FAILED, &error),
    }
}

/// Prints a text for people. Not to stdout, which may have an archive.
fn say(text: &str) {
    stderr::print(&format!("{text}\n"));
}

fn told(
    done: Result<String, BackupError>,
    end: impl Fn(u8, &dyn std::fmt::Display) -> ExitCode,
) -> ExitCode {
    match done {
        Ok(text) => {
            say(&text);
            ExitCode::SUCCESS
        }
        Err(error @ (BackupError::Config(_) | BackupError::NoDirectory)) => end(EXIT_USAGE, &error),
        Err(error @ BackupError::Ask(_)) => end(EXIT_NOBODY, &error),
        Err(error) => end(EXIT_FAILED, &Chain(&error)),
    }
}

fn is_well(
    arguments: &HealthArguments,
    end: impl Fn(u8, &dyn std::fmt::Display) -> ExitCode,
) -> ExitCode {
    match health::ask(arguments, std::env::vars_os()) {
        Ok((is_well, phase)) => {
            print(&phase);
            if is_well { ExitCode::SUCCESS } else { ExitCode::from(EXIT_FAILED) }
        }
        Err(error @ HealthError::Nobody { .. }) => end(EXIT_NOBODY, &error),
        Err(error) => end(EXIT_USAGE, &error),
    }
}

/// Prints to stdout. Ignores errors: the reader may have closed it.
fn print(text: &str) {
    let _ = std::io::stdout().write_all(text.as_bytes());
}

fn exit_status(error: &RunError) -> u8 {
    match error {
        RunError::NoSuchUser(_) => EXIT_NO_USER,
        RunError::Become { .. } => EXIT_USER,
        RunError::Bind(_) => EXIT_ADDRESS,
        RunError::Expelled(_) => EXIT_EXPELLED,
        RunError::Start(error) if error.is_about_the_directory() => EXIT_DATA_DIR,
        RunError::Start(_) | RunError::Failed(_) | RunError::System { .. } => EXIT_FAILED,
    }
}
