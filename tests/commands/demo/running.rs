//! Starts a demo, and reads its output.

use std::fs::{self, File};
use std::path::Path;
use std::process::{Command, ExitStatus};
use std::thread;
use std::time::Duration;

use rustix::process::Signal;
use tempfile::TempDir;

use crate::support::{Client, PATIENCE, Process, Target, now};

/// The pause between two checks.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// A directory name that needs quotes in a shell.
const DEMO_DIR: &str = "it's my demo";

/// A member as `demo.json` names it.
#[derive(Clone, Debug)]
pub(super) struct Member {
    pub(super) id: u64,
    pub(super) port: u16,
    pub(super) pid: i32,
    pub(super) config: String,
}

/// A running demo. Killed when dropped, and its members with it.
pub(super) struct Demo {
    process: Process,
    dir: TempDir,
    pub(super) members: Vec<Member>,
}

impl Demo {
    /// Starts a demo in a new directory, and waits until it has listed its members.
    ///
    /// # Panics
    ///
    /// It does not.
    pub(super) fn start() -> Self {
        Self::start_in(tempfile::tempdir().expect("a temporary directory can be made"), 0)
    }

    /// Ends the demo, and starts another in the same directory.
    pub(super) fn again(mut self) -> Self {
        assert_eq!(self.end().code(), Some(0), "{}", self.output());
        let dir = tempfile::tempdir().expect("a temporary directory can be made");
        let dir = std::mem::replace(&mut self.dir, dir);
        drop(self);
        Self::start_in(dir, 0)
    }

    /// Starts a demo with this `--port`.
    pub(super) fn start_in(dir: TempDir, port: u16) -> Self {
        let output = File::create(dir.path().join("output")).expect("the directory is writable");
        let mut command = Command::new(Target::Beanpole.program().expect("it was built"));
        command.args(["demo", "--port", &port.to_string(), "--dir"]).arg(dir.path().join(DEMO_DIR));
        let process = Process::logging(&mut command, output).expect("the program can be started");
        let mut demo = Self { process, dir, members: Vec::new() };
        demo.wait("demo.json", |demo| demo.list_path().is_file());
        let text = fs::read_to_string(demo.list_path()).expect("it is there");
        let listed: serde_json::Value = serde_json::from_str(&text).expect("it is JSON");
        demo.members = listed.as_array().expect("it is a list").iter().map(member).collect();
        demo
    }

    /// Waits until the demo has printed `words`.
    pub(super) fn wait_for_words(&mut self, words: &str) {
        self.wait(words, |demo| demo.output().contains(words));
    }

    /// The number that the demo prints after `words`, in the line that begins with `start`.
    pub(super) fn number<T: std::str::FromStr>(&mut self, start: &str, words: &str) -> T {
        self.wait_for_words("Kill one");
        let output = self.output();
        let rest = output.lines().find_map(|line| line.strip_prefix(start)?.split_once(words));
        let number = rest
            .and_then(|(_, rest)| rest.split(|it: char| !it.is_ascii_digit()).next()?.parse().ok());
        number.unwrap_or_else(|| panic!("no {start}: {output}"))
    }

    /// Waits until the demo has printed a leader that is not `other`.
    pub(super) fn wait_for_leader(&mut self, other: Option<u64>) -> u64 {
        self.wait("a leader", |demo| demo.leader().is_some_and(|id| Some(id) != other));
        self.leader().expect("it was waited for")
    }

    /// Runs `beanpole cluster LINE` for the member with this configuration file. Returns the exit status and
    /// the output.
    pub(super) fn cluster(config: &str, line: &str) -> (Option<i32>, String) {
        let output = Command::new(Target::Beanpole.program().expect("it was built"))
            .arg("cluster")
            .args(line.split_whitespace())
            .args(["--config", config])
            .env_remove("BEANPOLE_DATA_DIR")
            .output()
            .expect("the program can be started");
        (output.status.code(), String::from_utf8_lossy(&output.stdout).into_owned())
    }

    /// Opens a connection to a member.
    pub(super) fn connect(member: &Member) -> Client {
        Client::tcp(member.port).expect("the member accepts")
    }

    /// Stops the demo with SIGTERM, and waits for its end.
    pub(super) fn end(&mut self) -> ExitStatus {
        self.signal(Signal::TERM);
        self.wait_for_end()
    }

    /// Sends a signal to the demo itself.
    pub(super) fn signal(&self, signal: Signal) {
        self.process.signal(signal).expect("it runs");
    }

    /// Waits for the demo to end.
    pub(super) fn wait_for_end(&mut self) -> ExitStatus {
        let status = self.process.wait_for_end(PATIENCE);
        status.unwrap_or_else(|| panic!("the demo does not end: {}", self.output()))
    }

    pub(super) fn output(&self) -> String {
        fs::read_to_string(self.dir.path().join("output")).unwrap_or_default()
    }

    pub(super) fn list_path(&self) -> std::path::PathBuf {
        self.dir.path().join(DEMO_DIR).join("demo.json")
    }

    fn leader(&self) -> Option<u64> {
        let output = self.output();
        let line = output.lines().rev().find(|line| line.contains(" lead"))?;
        line.split_once("member ")?.1.split(' ').next()?.parse().ok()
    }

    fn wait(&mut self, what: &str, is_so: impl Fn(&Self) -> bool) {
        let deadline = now() + 3 * PATIENCE;
        while !is_so(self) {
            let ended = self.process.ended();
            let state = format!("{ended:?}: {}", self.output());
            assert!(ended.is_none() && now() < deadline, "no {what}; {state}");
            thread::sleep(POLL_INTERVAL);
        }
    }
}

/// Whether a process runs. One that has ended, but was not waited for, does not.
pub(super) fn runs(pid: i32) -> bool {
    let stat = fs::read_to_string(Path::new("/proc").join(pid.to_string()).join("stat"));
    stat.is_ok_and(|stat| !stat.contains(") Z "))
}

fn member(listed: &serde_json::Value) -> Member {
    let number = |key: &str| listed[key].as_u64().expect("it is a number");
    let text = |key: &str| listed[key].as_str().expect("it is a string").to_owned();
    let address = text("client_address");
    let (_, port) = address.rsplit_once(':').expect("it has a port");
    Member {
        id: number("id"),
        port: port.parse().expect("it is a port"),
        pid: number("pid").try_into().expect("it is the id of a process"),
        config: text("config"),
    }
}
