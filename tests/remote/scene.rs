//! A member made by `cluster create`, and an operator who has logged in.

use std::fs::{self, File};
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::Value;
use tempfile::TempDir;

use crate::support::{Ended, Process, Target, free_port, run_to_end, wait_for_log};

/// The ports of a member, from its base port: TLS clients, metrics and members.
const OFFSETS: [u16; 3] = [1, 80, 90];

/// Where the commands of one user on one host run, with a state directory of its own.
pub(super) struct Host(TempDir);

impl Host {
    pub(super) fn new() -> Self {
        Self(tempfile::tempdir().expect("a temporary directory can be made"))
    }

    pub(super) fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    /// The data directory of its member.
    pub(super) fn data(&self) -> PathBuf {
        self.path("beanpole/member")
    }

    pub(super) fn command(&self, line: &str) -> Command {
        let mut command = Command::new(Target::Beanpole.program().expect("it was built"));
        command
            .args(line.split(' '))
            .current_dir(self.0.path())
            .env("XDG_STATE_HOME", self.0.path());
        command
    }

    pub(super) fn run(&self, line: &str) -> Ended {
        run_to_end(&mut self.command(line)).unwrap_or_else(|| panic!("{line} does not end"))
    }

    /// The output of a command that must succeed.
    pub(super) fn output(&self, line: &str) -> String {
        let ended = self.run(line);
        assert_eq!(ended.code, Some(0), "{line}: {ended:?}");
        ended.stdout
    }

    pub(super) fn json(&self, line: &str) -> Value {
        let output = self.output(&format!("{line} --json"));
        serde_json::from_str(&output).unwrap_or_else(|_| panic!("{line}: {output}"))
    }

    /// Runs `cluster create` or `join` until it has printed `words`. Returns the server and its base port.
    pub(super) fn start(
        &self,
        line: &str,
        variables: &[(&str, &str)],
        words: &str,
    ) -> (Process, u16) {
        let (port, log) = (base_port(), self.path("log"));
        let mut command = self.command(&format!("{line} --port {port} --foreground"));
        command.envs(variables.iter().copied());
        let file = File::create(&log).expect("the directory is writable");
        let process = Process::logging(&mut command, file).expect("the program can be started");
        wait_for_log(|| fs::read_to_string(&log).unwrap_or_default(), words);
        (process, port)
    }
}

pub(super) struct Scene {
    _server: Process,
    pub(super) member: Host,
    pub(super) operator: Host,
    pub(super) tls_address: String,
    pub(super) member_address: String,
}

impl Scene {
    pub(super) fn start() -> Self {
        Self::with(&[])
    }

    /// The member gets these environment variables.
    pub(super) fn with(variables: &[(&str, &str)]) -> Self {
        let (member, operator) = (Host::new(), Host::new());
        let (server, port) = member.start(
            "cluster create --address 127.0.0.1 --certificate-life 1h",
            variables,
            "beanpole join ",
        );
        let invitation = member.json("cluster invite --admin ops");
        operator.output(&format!("login {}", invitation["token"].as_str().expect("a token")));
        let [tls_address, _, member_address] = OFFSETS.map(|it| format!("127.0.0.1:{}", port + it));
        Self { _server: server, member, operator, tls_address, member_address }
    }

    pub(super) fn credential(&self, name: &str) -> String {
        text(&self.member.data().join("credentials").join(name))
    }

    /// The flags of a manual set-up, with a new token.
    pub(super) fn flags(&self, name: &str, permissions: &str) -> String {
        let file = self.member.path(name);
        let token = self.member.output(&format!("token new {name} {permissions}"));
        fs::write(&file, token).expect("the directory is writable");
        let [ca, certificate, key] =
            ["ca.pem", "member.pem", "member.key"].map(|it| self.credential(it));
        format!(
            "--tls-ca {ca} --tls-certificate {certificate} --tls-key {key} --token-file {}",
            text(&file)
        )
    }
}

pub(super) fn text(path: &Path) -> String {
    path.display().to_string()
}

/// Below the ports of outgoing connections, which could take one before the member does.
fn base_port() -> u16 {
    let is_free =
        |base: &u16| OFFSETS.iter().all(|it| TcpListener::bind(("127.0.0.1", base + it)).is_ok());
    (0..100).map(|_| 12_000 + free_port() % 7000).find(is_free).expect("some ports are free")
}
