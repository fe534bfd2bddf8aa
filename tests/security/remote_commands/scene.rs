//! A member made by `cluster create`, and an operator who has logged in.

use std::fs;
use std::path::Path;

use crate::support::{Machine, PORT_OFFSETS, Process};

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
        let (member, operator) = (Machine::with_variables(variables), Machine::new());
        let (server, port) = (member.create("--certificate-life 1h"), member.port);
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
