//! Exit statuses, and the last words of a command.

use std::io::Write;
use std::process::ExitCode;

use crate::commands::EXIT_USAGE;
use crate::commands::cluster::CommandError;
use crate::server::RunError;
use beanpole_setup::SetupError;
use beanpole_system::chain::Chain;
use beanpole_system::stderr;
use beanpole_tools::backup::{BackupError, Outcome};

/// Exit statuses beside [`EXIT_USAGE`]. Where beanstalkd has one for the same error, it is the same.
pub(super) const EXIT_FAILED: u8 = 1;
pub(super) const EXIT_DATA_DIR: u8 = 10;
pub(super) const EXIT_NO_USER: u8 = 33;
pub(super) const EXIT_USER: u8 = 34;
pub(super) const EXIT_ADDRESS: u8 = 111;

/// No member answers (EX_UNAVAILABLE of sysexits).
pub(super) const EXIT_NOBODY: u8 = 69;
/// The member was removed, or its state differs from that of the others: starting it again does not help.
pub(super) const EXIT_EXPELLED: u8 = 78;

/// Prints an error, and returns the status.
pub(super) fn end(status: u8, error: &dyn std::fmt::Display) -> ExitCode {
    let program = std::env::args().next().unwrap_or_else(|| "beanpole".to_owned());
    stderr::print(&format!("{program}: {error}\n"));
    ExitCode::from(status)
}

pub(super) fn setup_status(error: &SetupError) -> u8 {
    match error {
        SetupError::Invalid(_) => EXIT_USAGE,
        SetupError::Unanswered(_) => EXIT_NOBODY,
        _ => EXIT_FAILED,
    }
}

/// The exit status for what a member has answered.
pub(super) fn answered(answered: Result<bool, CommandError>) -> ExitCode {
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

/// Prints a text for people. Not to stdout, which may have an archive.
pub(super) fn say(text: &str) {
    stderr::print(&format!("{text}\n"));
}

/// Lets only the user read new files, because they contain the bodies of jobs.
pub(super) fn keep_files_private() {
    rustix::process::umask(rustix::fs::Mode::from_raw_mode(0o077));
}

pub(super) fn told(done: Result<Outcome, BackupError>, is_json: bool) -> ExitCode {
    match done {
        Ok(Outcome { text, json }) => {
            if is_json {
                print(&format!("{json}\n"))
            } else {
                say(&text)
            }
            ExitCode::SUCCESS
        }
        Err(error @ (BackupError::Config(_) | BackupError::NoDirectory)) => end(EXIT_USAGE, &error),
        Err(error @ BackupError::Ask(_)) => end(EXIT_NOBODY, &error),
        Err(error) => end(EXIT_FAILED, &Chain(&error)),
    }
}

/// Prints to stdout. Ignores errors: the reader may have closed it.
pub(super) fn print(text: &str) {
    let _ = std::io::stdout().write_all(text.as_bytes());
}

pub(super) fn exit_status(error: &RunError) -> u8 {
    match error {
        RunError::NoSuchUser(_) => EXIT_NO_USER,
        RunError::Become { .. } => EXIT_USER,
        RunError::Bind(_) => EXIT_ADDRESS,
        RunError::Expelled(_) => EXIT_EXPELLED,
        RunError::Start(error) if error.is_about_the_directory() => EXIT_DATA_DIR,
        RunError::Start(_) | RunError::Failed(_) | RunError::System { .. } => EXIT_FAILED,
    }
}
