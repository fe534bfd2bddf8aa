//! The exit statuses that several commands share, and the last words of a command.
//!
//! Where beanstalkd has a status for the same error, it is the same.

use std::error::Error;
use std::fmt::Display;
use std::io::{self, Write};
use std::process::ExitCode;
use std::sync::OnceLock;

use beanpole_admin::RequestError;
use beanpole_setup::SetupError;
use beanpole_system::chain::Chain;
use beanpole_system::disk::may_pass;
use beanpole_system::shell::with_connection;
use beanpole_system::stderr;
use beanpole_tools::backup::{BackupError, Outcome};

/// beanstalkd's exit code for a bad flag.
pub(super) const EXIT_USAGE: u8 = 5;
/// The command was refused, or has failed.
pub(super) const EXIT_FAILED: u8 = 1;
/// The data directory cannot be used.
pub(super) const EXIT_DATA_DIR: u8 = 10;
/// No member answers (EX_UNAVAILABLE of sysexits).
pub(super) const EXIT_NOBODY: u8 = 69;
/// An address cannot be bound.
pub(super) const EXIT_ADDRESS: u8 = 111;

/// The first error of [`print()`].
static OUTPUT_ERROR: OnceLock<io::Error> = OnceLock::new();

/// The result of a command, or of a part of it. The error is the exit status of a failure that has been printed.
pub(super) type Step<T = ()> = Result<T, ExitCode>;

/// Prints an error, and returns the status.
pub(super) fn end(status: u8, error: impl Display) -> ExitCode {
    let program = std::env::args().next().unwrap_or_else(|| "beanpole".to_owned());
    say(&format!("{program}: {error}"));
    ExitCode::from(status)
}

/// Prints an error, and returns [`EXIT_USAGE`].
pub(super) fn usage(error: impl Display) -> ExitCode {
    end(if names_passing_error(&error) { EXIT_FAILED } else { EXIT_USAGE }, error)
}

/// Prints an error, and returns [`EXIT_FAILED`].
pub(super) fn failed(error: impl Display) -> ExitCode {
    end(EXIT_FAILED, error)
}

/// [`EXIT_FAILED`] for a negative answer, which has been printed.
pub(super) fn succeed_if(is_good: bool) -> Step {
    if is_good { Ok(()) } else { Err(ExitCode::from(EXIT_FAILED)) }
}

pub(super) fn request_failed(error: RequestError) -> ExitCode {
    match error {
        RequestError::Unanswered(_) => end(EXIT_NOBODY, error),
        RequestError::Refused(_) => failed(error),
    }
}

pub(super) fn setup_failed(error: SetupError) -> ExitCode {
    end(setup_status(&error), error)
}

pub(super) fn setup_status(error: &SetupError) -> u8 {
    match error {
        SetupError::Invalid(_) => EXIT_USAGE,
        SetupError::Unanswered(_) => EXIT_NOBODY,
        SetupError::AddressInUse(_) => EXIT_ADDRESS,
        _ => EXIT_FAILED,
    }
}

pub(super) fn backup_failed(error: BackupError) -> ExitCode {
    match error {
        BackupError::NoDirectory => usage(error),
        BackupError::Ask(_) => end(EXIT_NOBODY, error),
        _ => failed(Chain(&error)),
    }
}

/// Prints the outcome of a backup, a restore or a recovery.
pub(super) fn report(done: Result<Outcome, BackupError>, is_json: bool) -> Step {
    let Outcome { text, json } = done.map_err(backup_failed)?;
    match is_json {
        true => print(&format!("{json}\n")),
        false => say(&text),
    }
    Ok(())
}

/// Prints to stdout. After an error the command continues, and [`finish_output`] reports it.
pub(super) fn print(text: &str) {
    note_output(io::stdout().write_all(text.as_bytes()));
}

/// Flushes stdout, and fails if any output was lost.
pub(super) fn finish_output() -> Step {
    note_output(io::stdout().flush());
    OUTPUT_ERROR
        .get()
        .map_or(Ok(()), |error| Err(failed(format!("cannot write the output: {error}"))))
}

/// Accepts that a reader such as `head` has closed the pipe.
pub(super) fn unless_closed(written: io::Result<()>) -> io::Result<()> {
    written.or_else(
        |error| if error.kind() == io::ErrorKind::BrokenPipe { Ok(()) } else { Err(error) },
    )
}

fn note_output(written: io::Result<()>) {
    if let Err(error) = unless_closed(written) {
        OUTPUT_ERROR.get_or_init(|| error);
    }
}

/// Prints a text for people. Not to stdout, which may have an archive.
pub(super) fn say(text: &str) {
    stderr::print(&format!("{}\n", with_connection(text)));
}

/// Like [`say`], but returns only when the text is written, so that it keeps its place among the lines on stdout.
pub(super) fn say_now(text: &str) {
    // One write, because a line of the server's log could otherwise come before the line's end.
    drop(io::stderr().write_all(format!("{}\n", with_connection(text)).as_bytes()));
}

/// Lets only the user read new files, because they contain the bodies of jobs.
pub(super) fn keep_files_private() {
    rustix::process::umask(rustix::fs::Mode::from_raw_mode(0o077));
}

/// The status for an error in the data directory. The units give up after [`EXIT_DATA_DIR`], so a cause that can pass
/// by itself gets another one.
pub(super) fn data_dir_status(error: &(dyn Error + 'static)) -> u8 {
    let has_passing_cause = std::iter::successors(Some(error), |&error| error.source())
        .any(|error| error.downcast_ref::<io::Error>().is_some_and(may_pass));
    if has_passing_cause || names_passing_error(&error) { EXIT_FAILED } else { EXIT_DATA_DIR }
}

/// Whether the cause of `error` [may pass](may_pass), so that the units should try again. The errors about settings and keys
/// keep their cause only as text.
fn names_passing_error(error: &impl Display) -> bool {
    let code = |rest: &str| rest.split_once(')')?.0.parse().ok();
    let text = error.to_string();
    let mut codes = text.split("(os error ").skip(1).filter_map(code);
    codes.any(|code| may_pass(&io::Error::from_raw_os_error(code)))
}
