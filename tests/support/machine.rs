//! A host for the set-up commands: a state directory of its own, and optionally a wrapper such as a network namespace.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fs::{self, File};
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::io::Write;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::process::Command;

use beanpole_system::random;
use serde_json::Value;
use tempfile::TempDir;

use super::exclusion::take_ports;
use super::{Ended, Process, Target, run_to_end, wait_for_log};

/// The ports of a member, from its base port: TLS clients, metrics and members.
pub(crate) const PORT_OFFSETS: [u16; 3] = [1, 80, 90];

/// What the first member of a cluster, and a member that has joined, print when they are ready.
pub(crate) const CREATED: &str = "so it has no secrets.\n";
pub(crate) const JOINED: &str = "This host is member ";

/// Names the member of a [`Machine`], and not one that is installed on this host.
pub(crate) const MEMBER: &str = "-b beanpole/member";

/// The ports of a machine. Tests give the base port itself to single servers and agents.
pub(super) const MACHINE_OFFSETS: [u16; 4] = [0, PORT_OFFSETS[0], PORT_OFFSETS[1], PORT_OFFSETS[2]];

/// These avoid the ports of outgoing connections and of `beanpole demo`, which could take one before the member does.
const BASE_PORTS: [Range<u16>; 2] = [11_400..19_900, 61_000..65_400];

/// The smallest number modulo which all [`MACHINE_OFFSETS`] differ, so that no two candidates share a port.
const BASE_PORT_STEP: usize = 7;

/// Every candidate for a base port, starting at a random one.
///
/// A process keeps the ports of all its machines until it ends, and `cargo test --workspace` makes over a thousand in one.
pub(crate) fn base_ports() -> impl Iterator<Item = u16> {
    let mut candidates =
        Vec::from_iter(BASE_PORTS.into_iter().flat_map(|it| it.step_by(BASE_PORT_STEP)));
    let first = random::number() % candidates.len() as u64;
    candidates.rotate_left(first as usize);
    candidates.into_iter()
}

pub(crate) struct Machine {
    home: TempDir,
    /// The words before each program.
    pub(crate) wrapper: Vec<OsString>,
    /// The environment variables of each program.
    pub(crate) variables: Vec<(String, String)>,
    /// The base port of its member.
    pub(crate) port: u16,
}

impl Machine {
    pub(crate) fn new() -> Self {
        let port = base_ports().find(|base| take_ports(&MACHINE_OFFSETS.map(|it| base + it)));
        Self {
            home: tempfile::tempdir().expect("a temporary directory can be made"),
            wrapper: Vec::new(),
            variables: Vec::new(),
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
        command.env("XDG_STATE_HOME", self.home.path()).envs(self.variables.clone());
        command
    }

    pub(crate) fn command(&self, line: &str) -> Command {
        let mut command = self.program(&Target::Beanpole.program().expect("it was built"));
        command.args(line.trim_end().split(' '));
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

/// The setup commands, for members on the loopback interface. Each returns its server when that is ready.
impl Machine {
    /// A new host that is the only member of its cluster.
    pub(crate) fn created(options: &str) -> (Self, Process) {
        let machine = Self::new();
        let server = machine.create(options);
        (machine, server)
    }

    pub(crate) fn with_variables(variables: &[(&str, &str)]) -> Self {
        let mut machine = Self::new();
        machine.variables.extend(
            variables.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())),
        );
        machine
    }

    #[track_caller]
    pub(crate) fn create(&self, options: &str) -> Process {
        self.serve(&format!("{} {options}", self.on_loopback("cluster create")), CREATED)
    }

    /// The command that joins the cluster of `member`, with a new token.
    pub(crate) fn joining(&self, member: &Self) -> String {
        self.on_loopback(&format!("join {}", member.invite(MEMBER)))
    }

    #[track_caller]
    pub(crate) fn join(&self, member: &Self, options: &str) -> Process {
        self.serve(&format!("{} {}", self.joining(member), options.trim()), JOINED)
    }

    #[track_caller]
    pub(crate) fn restore(&self, backup: &Path, key: &str) -> Process {
        let line = format!("restore --from {} --recovery-key {}", backup.display(), key.trim());
        self.serve(&self.on_loopback(&line), CREATED)
    }

    /// The command that recovers its stopped member in place.
    pub(crate) fn recovery(&self) -> String {
        self.confirmed(&format!("cluster recover {MEMBER} --foreground"))
    }

    /// The command with the word that it asks for.
    pub(crate) fn confirmed(&self, recover: &str) -> String {
        let refusal = self.run(recover).stderr;
        let word = refusal.split_whitespace().find(|word| word.starts_with("lost-"));
        format!("{recover} --confirm {}", word.unwrap_or_else(|| panic!("no word: {refusal}")))
    }

    /// The machine of an operator whom this one has invited with these options.
    pub(crate) fn log_in(&self, options: &str) -> Self {
        let machine = Self::new();
        machine.output(&format!("login {}", self.invite(options)));
        machine
    }

    /// Like [`Self::start`]. Small log segments spare the disk.
    #[track_caller]
    pub(crate) fn serve(&self, line: &str, words: &str) -> Process {
        let server = self.spawn(self.command(line).env("BEANPOLE_SEGMENT_SIZE_MAX", "1M"));
        wait_for_log(|| self.log(), words);
        server
    }

    /// The checksum of each file below its state directory.
    pub(crate) fn files(&self) -> BTreeMap<PathBuf, u64> {
        let (mut files, mut open) = (BTreeMap::new(), vec![self.path("beanpole")]);
        while let Some(path) = open.pop() {
            open.extend(fs::read_dir(&path).into_iter().flatten().flatten().map(|it| it.path()));
            files.extend(
                fs::read(&path).map(|bytes| {
                    (path, BuildHasherDefault::<DefaultHasher>::new().hash_one(bytes))
                }),
            );
        }
        files
    }

    /// Runs a command that must fail with these words, and change no file of a stopped host.
    #[track_caller]
    pub(crate) fn expect_harmless_refusal(&self, line: &str, words: &str) {
        let (before, ended) = (self.files(), self.run(line));
        assert!(ended.code != Some(0) && format!("{ended:?}").contains(words), "{line}: {ended:?}");
        assert_eq!(self.files(), before, "{line}");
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
