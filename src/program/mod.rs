//! The `beanpole` command: reads the command line, runs the command, and returns the exit status.

mod lines;
mod serve;
mod status;

use std::io::IsTerminal;
use std::process::ExitCode;

use self::serve::serve;
use self::status::{EXIT_DATA_DIR, EXIT_FAILED, EXIT_NOBODY, end, print, say, told};
use crate::cli::health::{self, HealthArguments, HealthError};
use crate::cli::line::Line;
use crate::cli::{
    Arguments, BackupArguments, EXIT_USAGE, Invocation, SalvageArguments, TopArguments, UsageError,
    help_or_error, pages,
};
use crate::mover::{self, MoveError};
use crate::top::{self, TopError};
use crate::{backup, demo, import};
use beanpole_planted as planted;
use beanpole_system::chain::Chain;
use beanpole_system::stderr;

/// Runs the command line of this process.
pub fn main() -> ExitCode {
    let status = invoke();
    stderr::finish();
    status
}

fn invoke() -> ExitCode {
    let bug = match planted::choose(std::env::var_os(planted::VARIABLE).as_deref()) {
        Ok(bug) => bug,
        Err(unknown) => return end(EXIT_USAGE, &unknown),
    };
    let words: Vec<_> = std::env::args_os().skip(1).collect();
    let invocation = match Line::read(&words) {
        Some(Ok(line)) => return lines::run(line, bug),
        Some(Err(error)) => help_or_error(&error),
        None => Invocation::read(std::env::args_os()),
    };
    if invocation.as_ref().is_ok_and(Invocation::copies_jobs) {
        // Only the user may read the bodies of jobs.
        rustix::process::umask(rustix::fs::Mode::from_raw_mode(0o077));
    }
    match invocation {
        Ok(Invocation::Serve(arguments)) => serve(&arguments, bug),
        Ok(
            Invocation::Cluster(_)
            | Invocation::Tube(_)
            | Invocation::Agent(_)
            | Invocation::Token(_),
        ) => {
            unreachable!("`Line` reads these commands")
        }
        Ok(Invocation::Demo(arguments)) => match demo::run(&arguments) {
            Ok(()) => ExitCode::SUCCESS,
            Err(error) => end(EXIT_FAILED, &Chain(&error)),
        },
        Ok(Invocation::Backup(arguments)) => back_up(arguments),
        Ok(Invocation::Restore(arguments)) => told(backup::restore(&arguments)),
        Ok(Invocation::Recover(arguments)) => {
            let until = SalvageArguments::until(std::env::args_os().skip(1));
            told(backup::recover_until(&arguments, until, &say))
        }
        Ok(Invocation::Top(arguments)) => watch(&arguments),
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
        Ok(Invocation::Health(arguments)) => is_well(&arguments),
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

fn back_up(arguments: BackupArguments) -> ExitCode {
    let mut out = std::io::stdout().lock();
    if arguments.to.as_ref().is_some_and(|to| to.as_os_str() == "-") && out.is_terminal() {
        let error = "cannot write an archive to a terminal, which would corrupt it: redirect standard \
                     output, and run docker, kubectl or ssh without -t";
        return end(EXIT_FAILED, &error);
    }
    told(backup::back_up(arguments, std::env::var_os("BEANPOLE_DATA_DIR"), &mut out))
}

fn watch(arguments: &TopArguments) -> ExitCode {
    let data_dir = std::env::var_os("BEANPOLE_DATA_DIR");
    match top::run(arguments, data_dir, &mut std::io::stdout().lock()) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error @ TopError::Config(_)) => end(EXIT_USAGE, &error),
        Err(error @ TopError::Silent { .. }) => end(EXIT_NOBODY, &error),
        Err(error @ TopError::Terminal(_)) => end(EXIT_FAILED, &error),
    }
}

fn is_well(arguments: &HealthArguments) -> ExitCode {
    match health::ask(arguments, std::env::vars_os()) {
        Ok((is_well, phase)) => {
            print(&phase);
            if is_well { ExitCode::SUCCESS } else { ExitCode::from(EXIT_FAILED) }
        }
        Err(error @ HealthError::Nobody { .. }) => end(EXIT_NOBODY, &error),
        Err(error) => end(EXIT_USAGE, &error),
    }
}
