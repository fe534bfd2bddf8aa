//! Runs the administration commands of `beanpole`, at each member in turn.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::thread;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde::Deserialize;

use super::inventory::Job;
use crate::clock::now;

/// How long a command may run, and for how long a failed one is repeated: longer than any fault.
const LIMIT: Duration = Duration::from_secs(60);
const RETRY_AFTER: Duration = Duration::from_millis(200);
const LISTED_JOBS_MAX: &str = "1000000";

/// A program, and the data directories of the members.
#[derive(Clone, Debug)]
pub(crate) struct Cli {
    program: PathBuf,
    members: Vec<PathBuf>,
}

#[derive(Deserialize)]
struct Listing {
    jobs: Vec<Job>,
}

impl Cli {
    pub(crate) fn new(program: &Path, members: Vec<PathBuf>) -> Self {
        Self { program: program.to_owned(), members }
    }

    /// Runs an idempotent `beanpole tube` command until it succeeds, and returns its output.
    pub(crate) fn tube(&mut self, command: &str) -> Result<Vec<u8>> {
        let arguments: Vec<&str> = ["tube"].into_iter().chain(command.split(' ')).collect();
        retry(|| self.once(&arguments))
    }

    /// All jobs in the tubes that match.
    pub(super) fn jobs(&mut self, pattern: &str) -> Result<Vec<Job>> {
        let output = self.tube(&format!("jobs {pattern} --json --limit {LISTED_JOBS_MAX}"))?;
        Ok(serde_json::from_slice::<Listing>(&output).context("invalid list of jobs")?.jobs)
    }

    /// Runs a command at the next member, and returns its output.
    pub(super) fn once(&mut self, arguments: &[&str]) -> Result<Vec<u8>> {
        self.members.rotate_left(1);
        let mut command = Command::new("timeout");
        command.arg(LIMIT.as_secs().to_string()).arg(&self.program).args(arguments);
        let output =
            command.arg("--data-dir").arg(&self.members[0]).stdin(Stdio::null()).output()?;
        ensure!(
            output.status.success(),
            "`beanpole {}` failed ({}): {}",
            arguments.join(" "),
            output.status,
            String::from_utf8_lossy(&[output.stderr, output.stdout].concat()).trim()
        );
        Ok(output.stdout)
    }
}

/// Repeats an attempt until it succeeds: a member may be down, or there may be no leader.
pub(super) fn retry<T>(mut attempt: impl FnMut() -> Result<T>) -> Result<T> {
    let deadline = now() + LIMIT;
    loop {
        match attempt() {
            Err(_) if now() < deadline => thread::sleep(RETRY_AFTER),
            result => return result,
        }
    }
}
