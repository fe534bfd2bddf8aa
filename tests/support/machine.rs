//! A host for the set-up commands: a state directory of its own, and optionally a wrapper such as a network namespace.

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::fs::{self, File};
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Mutex;

use beanpole_system::random;
use serde_json::Value;
use tempfile::TempDir;

use super::{Ended, Process, Target, is_port_free, run_to_end, wait_for_log};

/// The ports of a member, from its base port: TLS clients, metrics and members.
pub(crate) const PORT_OFFSETS: [u16; 3] = [1, 80, 90];

/// The ports of all machines so far. A port that is free may belong to a member that is stopped, or not started yet.
static TAKEN: Mutex<BTreeSet<u16>> = Mutex::new(BTreeSet::new());

/// Candidates for a base port. They are below the ports of outgoing connections, which could take one before the member
/// does.
pub(crate) fn base_ports() -> impl Iterator<Item = u16> {
    (0..100).map(|_| 12_000 + (random::number() % 7000) as u16)
}

pub(crate) struct Machine {
    home: TempDir,
    /// The words before each program.
    pub(crate) wrapper: Vec<OsString>,
    /// The base port of its member.
    pub(crate) port: u16,
}

impl Machine {
    pub(crate) fn new() -> Self {
        let mut taken = TAKEN.lock().expect("no holder panics");
        let is_free = |base: &u16| {
            PORT_OFFSETS.iter().all(|it| !taken.contains(&(base + it)) && is_port_free(base + it))
        };
        let port = base_ports().find(is_free);
        taken.extend(port.iter().flat_map(|base| PORT_OFFSETS.map(|it| base + it)));
        drop(taken);
        Self {
            home: tempfile::tempdir().expect("a temporary directory can be made"),
            wrapper: Vec::new(),
            port: port.expect("some ports are free"),
        }
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.home.path().join(name)
    }

    /// The data directory of its member.
    pub(crate) fn data(&self) -> PathBuf {
        self.path("beanpole/member")
    }

    pub(crate) fn program(&self, program: &Path) -> Command {
        let mut words = self.wrapper.iter().map(Path::new).chain([program]);
        let mut command = Command::new(words.next().expect("there is the program"));
        command.args(words).current_dir(self.home.path());
        command.env("XDG_STATE_HOME", self.home.path());
        command
    }

    pub(crate) fn command(&self, line: &str) -> Command {
        let mut command = self.program(&Target::Beanpole.program().expect("it was built"));
        command.args(line.split(' '));
        command
    }

    pub(crate) fn run(&self, line: &str) -> Ended {
        run_to_end(&mut self.command(line)).unwrap_or_else(|| panic!("{line} does not end"))
    }

    /// The output of a command that must succeed.
    pub(crate) fn output(&self, line: &str) -> String {
        let ended = self.run(line);
        assert_eq!(ended.code, Some(0), "{line}: {ended:?}");
        ended.stdout
    }

    pub(crate) fn json(&self, line: &str) -> Value {
        let output = self.output(&format!("{line} --json"));
        serde_json::from_str(&output).unwrap_or_else(|_| panic!("{line}: {output}"))
    }

    /// A join token from `cluster invite` with these options.
    pub(crate) fn invite(&self, options: &str) -> String {
        let invitation = self.json(format!("cluster invite {options}").trim_end());
        invitation["token"].as_str().expect("a token").to_owned()
    }

    /// `cluster create` or `join`, for a member on the loopback interface.
    pub(crate) fn on_loopback(&self, line: &str) -> String {
        format!("{line} --address 127.0.0.1 --port {} --foreground", self.port)
    }

    /// Starts a command with its output in [`Self::log`].
    pub(crate) fn spawn(&self, command: &mut Command) -> Process {
        let file = File::create(self.path("log")).expect("the directory is writable");
        Process::logging(command, file).expect("the program can be started")
    }

    /// Runs a command until it has printed `words`.
    #[track_caller]
    pub(crate) fn start(&self, line: &str, words: &str) -> Process {
        let process = self.spawn(&mut self.command(line));
        wait_for_log(|| self.log(), words);
        process
    }

    pub(crate) fn log(&self) -> String {
        fs::read_to_string(self.path("log")).unwrap_or_default()
    }
}

impl Drop for Machine {
    /// The directory is about to be removed, with the only record of a failure.
    fn drop(&mut self) {
        if std::thread::panicking() {
            drop(writeln!(
                std::io::stderr(),
                "log of the machine with port {}:\n{}",
                self.port,
                self.log()
            ));
        }
    }
}
