//! An application with one supervised worker, for tests that bring their own queue.

use std::fs::{self, File};
use std::path::Path;
use std::thread;
use std::time::Duration;

use beanpole_testbed::manual::{repository_file, snippet};
use beanpole_testbed::php;
use tempfile::TempDir;

use super::application::Framework;
use super::deployment::{shell, succeed};
use crate::support::{Client, Process, now};

const STEP_LIMIT: Duration = Duration::from_secs(90);

pub(super) struct Site {
    worker: Option<Process>,
    framework: Framework,
    port: u16,
    dir: TempDir,
}

impl Site {
    /// Installs the application for the queue at `port`. `workload` names a file of this directory.
    pub(super) fn install(framework: Framework, port: u16, workload: &str) -> Self {
        let dir = tempfile::tempdir().expect("a temporary directory");
        framework.install(dir.path(), port);
        for (from, to) in [(workload, "workload.php"), ("database.php", "database.php")] {
            php::write(
                dir.path(),
                to,
                &repository_file(&format!("tests/clients/frameworks/{from}")),
            );
        }
        Self { worker: None, framework, port, dir }
    }

    /// Adds the manual's fallback to the database, which the workload `fallback.php` uses.
    pub(super) fn add_fallback(&self) {
        self.write(
            "failover.php",
            &format!("<?php return [{}];", snippet("// Retry and fall back")),
        );
        self.write("every-queue.php", &format!("<?php {}", snippet("// Work on every queue")));
    }

    pub(super) fn dir(&self) -> &Path {
        self.dir.path()
    }

    pub(super) fn port(&self) -> u16 {
        self.port
    }

    pub(super) fn write(&self, file: &str, text: &str) {
        php::write(self.dir(), file, text);
    }

    pub(super) fn read(&self, file: &str) -> String {
        fs::read_to_string(self.dir().join(file)).unwrap_or_default()
    }

    /// Runs a command of the framework, which must succeed. Returns its output.
    pub(super) fn console(&self, arguments: &str) -> String {
        succeed(&mut shell(self.dir(), &format!("php {} {arguments}", self.framework.console())))
    }

    /// Starts a shell command that appends to the file `log`.
    pub(super) fn spawn(&self, line: &str) -> Process {
        let log = File::options().create(true).append(true).open(self.dir().join("log"));
        Process::logging(&mut shell(self.dir(), line), log.expect("it is writable"))
            .expect("it starts")
    }

    /// A number from the reply to a `stats` command, or 0 if the tube does not exist.
    pub(super) fn stat(&self, command: &str, key: &str) -> u64 {
        number(&self.ask(command), key)
    }

    pub(super) fn is_empty(&self, tube: &str) -> bool {
        let stats = self.ask(&format!("stats-tube {tube}"));
        let states = ["ready", "reserved", "delayed", "buried"];
        states.iter().all(|state| number(&stats, &format!("current-jobs-{state}")) == 0)
    }

    /// Keeps the manual's worker running until the condition holds.
    pub(super) fn work_until(&mut self, what: &str, is_true: impl Fn(&Self) -> bool) {
        let deadline = now() + STEP_LIMIT;
        while !is_true(self) {
            assert!(now() < deadline, "timed out waiting until {what}\n{}", self.read("log"));
            if self.worker.as_mut().is_none_or(|worker| worker.ended().is_some()) {
                self.worker = Some(self.spawn(&self.framework.worker()));
            }
            thread::sleep(Duration::from_millis(50));
        }
    }

    fn ask(&self, command: &str) -> String {
        Client::tcp(self.port).and_then(|mut client| client.ask(command)).expect("a reply")
    }
}

fn number(stats: &str, key: &str) -> u64 {
    let value = stats.lines().find_map(|line| line.strip_prefix(key)?.strip_prefix(": "));
    assert!(value.is_some() || stats.starts_with("NOT_FOUND"), "no {key} in {stats}");
    value.map_or(0, |value| value.parse().expect("a number"))
}
