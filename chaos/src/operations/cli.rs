//! Runs the administration commands of `beanpole`, at each member in turn, or with a profile.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::thread;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde::Deserialize;

use super::inventory::Job;
use beanpole_testbed::clock::now;

/// How long a command may run, and for how long a failed one is repeated: longer than any fault.
const LIMIT: Duration = Duration::from_secs(60);
const RETRY_AFTER: Duration = Duration::from_millis(200);
const LISTED_JOBS_MAX: &str = "1000000";

/// A program, and its ways to a cluster.
#[derive(Clone, Debug)]
pub(crate) struct Cli {
    program: PathBuf,
    /// `--data-dir` or `--profile`, and the values that it gets in turn.
    option: &'static str,
    dirs: Vec<PathBuf>,
}

#[derive(Deserialize)]
struct Listing {
    jobs: Vec<Job>,
}

#[derive(Deserialize)]
struct Inserted {
    id: u64,
}

impl Cli {
    /// Runs commands at the members with these data directories.
    pub(crate) fn new(program: &Path, members: Vec<PathBuf>) -> Self {
        Self { program: program.to_owned(), option: "--data-dir", dirs: members }
    }

    /// Runs commands over the network, with a profile from `login`.
    pub(super) fn remote(program: &Path, profile: &Path) -> Self {
        Self { program: program.to_owned(), option: "--profile", dirs: vec![profile.to_owned()] }
    }

    /// Runs an idempotent `beanpole tube` command until it succeeds, and returns its output.
    pub(crate) fn tube(&mut self, command: &str) -> Result<Vec<u8>> {
        let arguments: Vec<&str> = ["tube"].into_iter().chain(command.split(' ')).collect();
        retry(|| self.once(&arguments))
    }

    /// All jobs in the tubes that match.
    ///
    /// A member lists its own copy, which may lag. So a marker job is put first, and only a member that has it
    /// is believed. It is asked again afterwards, because it may have restarted from a checkpoint.
    pub(super) fn jobs(&mut self, pattern: &str) -> Result<Vec<Job>> {
        let marker = self.tube("put marker x --json")?;
        let marker = serde_json::from_slice::<Inserted>(&marker).context("invalid reply to put")?;
        let find_marker = ["tube", "job", &marker.id.to_string()];
        let output = retry(|| {
            self.once(&find_marker)?;
            let output =
                self.run(&["tube", "jobs", pattern, "--json", "--limit", LISTED_JOBS_MAX])?;
            self.run(&find_marker).map(|_| output)
        })?;
        Ok(serde_json::from_slice::<Listing>(&output).context("invalid list of jobs")?.jobs)
    }

    /// Runs a command at the next member, and returns its output.
    pub(super) fn once(&mut self, arguments: &[&str]) -> Result<Vec<u8>> {
        self.dirs.rotate_left(1);
        self.run(arguments)
    }

    /// Runs a command at the same member as the last one.
    fn run(&self, arguments: &[&str]) -> Result<Vec<u8>> {
        let mut command = Command::new("timeout");
        command.arg(LIMIT.as_secs().to_string()).arg(&self.program).args(arguments);
        let output = command.arg(self.option).arg(&self.dirs[0]).stdin(Stdio::null()).output()?;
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
pub(crate) fn retry<T>(mut attempt: impl FnMut() -> Result<T>) -> Result<T> {
    let deadline = now() + LIMIT;
    loop {
        match attempt() {
            Err(_) if now() < deadline => thread::sleep(RETRY_AFTER),
            result => return result,
        }
    }
}
