//! A member made by `cluster create`, and an operator who has logged in.

use std::fs;
use std::path::Path;

use crate::support::{Machine, PORT_OFFSETS, Process, wait_for_log};

/// Runs `cluster create` or `join` until it has printed `words`. Returns the server and its base port.
pub(super) fn start(
    machine: &Machine,
    line: &str,
    variables: &[(&str, &str)],
    words: &str,
) -> (Process, u16) {
    let mut command = machine.command(&format!("{line} --port {} --foreground", machine.port));
    let process = machine.spawn(command.envs(variables.iter().copied()));
    wait_for_log(|| machine.log(), words);
    (process, machine.port)
}

pub(super) struct Scene {
    _server: Process,
    pub(super) member: Machine,
    pub(super) operator: Machine,
    pub(super) tls_address: String,
    pub(super) member_address: String,
}

impl Scene {
    pub(super) fn start() -> Self {
        Self::with(&[])
    }

    /// The member gets these environment variables.
    pub(super) fn with(variables: &[(&str, &str)]) -> Self {
        let (member, operator) = (Machine::new(), Machine::new());
        let (server, port) = start(
            &member,
            "cluster create --address 127.0.0.1 --certificate-life 1h",
            variables,
            "beanpole join ",
        );
        assert_eq!(
            operator.json(&format!("login {}", member.invite("--admin ops")))["name"],
            "ops"
        );
        let [tls_address, _, member_address] =
            PORT_OFFSETS.map(|it| format!("127.0.0.1:{}", port + it));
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
