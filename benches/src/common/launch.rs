//! Starts a benchmark: parses its command line, finds the server, and sets the exit status.

use std::{
    env,
    path::{Path, PathBuf},
    process::ExitCode,
    sync::OnceLock,
};

use beanpole_chaos::program::{Build, program};
use clap::Parser;

use super::{Fallible, floor};

/// The exit status that test drivers treat as "skipped".
const EXIT_SKIPPED: u8 = 77;

static BEANPOLE: OnceLock<PathBuf> = OnceLock::new();

/// How a benchmark has ended. A missed performance goal is not a failure.
#[derive(Debug)]
pub(crate) enum Ending {
    Passed,
    /// A check has failed. The report says which.
    Failed,
    /// A prerequisite is missing.
    Skipped(String),
}

impl Ending {
    pub(crate) fn passed_if(has_passed: bool) -> Self {
        if has_passed { Self::Passed } else { Self::Failed }
    }
}

/// Calls `bench` with the parsed options, and with the arguments as typed.
pub(crate) fn run<O: Parser>(bench: fn(&O, &[String]) -> Fallible<Ending>) -> ExitCode {
    if let Some(status) = floor::serve_if_asked() {
        return status;
    }
    let name = O::command().get_name().to_owned();
    let mut arguments: Vec<String> = env::args().collect();
    // `cargo test --all-targets` also runs benchmarks, but only `cargo bench` adds this argument.
    let Some(place) = arguments.iter().position(|argument| argument == "--bench") else {
        eprintln!("{name}: only under `cargo bench`");
        return ExitCode::SUCCESS;
    };
    arguments.remove(place);
    let options = O::parse_from(&arguments);
    match find_beanpole().and_then(|()| bench(&options, &arguments[1..])) {
        Ok(Ending::Passed) => ExitCode::SUCCESS,
        Ok(Ending::Failed) => ExitCode::FAILURE,
        Ok(Ending::Skipped(why)) => {
            eprintln!("{name}: left out, {why}");
            ExitCode::from(EXIT_SKIPPED)
        }
        Err(error) => {
            eprintln!("{name}: {error}");
            ExitCode::FAILURE
        }
    }
}

/// The server under test: `$BEANPOLE_PROGRAM`, or a build of this checkout.
///
/// # Panics
///
/// It is called outside of [`run`].
pub(crate) fn beanpole() -> &'static Path {
    BEANPOLE.get().expect("`run` finds the server first")
}

fn find_beanpole() -> Fallible<()> {
    let named = env::var_os("BEANPOLE_PROGRAM").map(PathBuf::from);
    let path = program(named.as_deref(), Build::default())?;
    BEANPOLE.get_or_init(|| path);
    Ok(())
}
