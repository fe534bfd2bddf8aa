//! The programs under test.

use std::fs;
use std::path::PathBuf;
use std::process::Command;

use beanpole_testbed::{PATIENCE, Process, Program};

/// The servers under test.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Target {
    /// Debian's beanstalkd 1.12: what the expectations are checked against.
    Beanstalkd,
    /// The server of this project.
    Beanpole,
}

impl Target {
    /// The name used in transcripts and messages.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Beanstalkd => "beanstalkd",
            Self::Beanpole => "beanpole",
        }
    }

    /// The program. `None` if it is not installed.
    pub(crate) fn program(self) -> Option<PathBuf> {
        match self {
            Self::Beanpole => {
                // Another build, to see a regression test fail or to run a test with an optimised server.
                let other = std::env::var_os("BEANPOLE_PROGRAM");
                Some(other.map_or_else(|| env!("CARGO_BIN_EXE_beanpole").into(), PathBuf::from))
            }
            Self::Beanstalkd => {
                let path = std::env::var_os("PATH")?;
                std::env::split_paths(&path)
                    .map(|directory| directory.join("beanstalkd"))
                    .find(|program| program.is_file())
            }
        }
    }
}

impl From<Target> for Program {
    fn from(target: Target) -> Self {
        let path = target.program().expect("the caller has checked that the program exists");
        match target {
            Target::Beanstalkd => Self::Beanstalkd(path),
            Target::Beanpole => Self::Beanpole(path),
        }
    }
}

/// The exit status and output of a process.
#[derive(Debug)]
pub(crate) struct Ended {
    /// Its exit status. `None` if a signal has ended it.
    pub(crate) code: Option<i32>,
    pub(crate) stdout: String,
    pub(crate) stderr: String,
}

/// Runs a command that must end by itself. If it does not, kills it and returns `None`.
pub(crate) fn run_to_end(command: &mut Command) -> Option<Ended> {
    let scratch = tempfile::tempdir().expect("a temporary directory can be made");
    let [stdout, stderr] = ["stdout", "stderr"].map(|name| scratch.path().join(name));
    let file = |path| fs::File::create(path).expect("the scratch directory is writable");
    let process = Process::start(command.stdout(file(&stdout)).stderr(file(&stderr)));
    let status = process.expect("the program can be started").wait_for_end(PATIENCE)?;
    let read = |path| fs::read_to_string(path).expect("it was written here");
    Some(Ended { code: status.code(), stdout: read(stdout), stderr: read(stderr) })
}
