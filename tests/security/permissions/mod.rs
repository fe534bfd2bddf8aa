//! Names with tokens, and what they may do.

mod capture_tests;
mod right_tests;
mod session_tests;
mod token_tests;

use std::fs;
use std::path::PathBuf;
use std::process::Command;

use crate::support::{Client, Server, ServerOptions, Target, Transport, run_to_end};

/// The file of a server with tokens, and the lines that clients say first.
struct Tokens {
    dir: tempfile::TempDir,
    lines: Vec<(String, String)>,
}

impl Tokens {
    /// Makes a token for each name, with these rights.
    fn new(rights: &[(&str, &[&str])]) -> Self {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let tokens = Self { dir, lines: Vec::new() };
        rights.iter().fold(tokens, |tokens, (name, allowed)| tokens.with(name, allowed))
    }

    fn with(mut self, name: &str, allowed: &[&str]) -> Self {
        let mut command = Command::new(Target::Beanpole.program().expect("it was built"));
        command.args(["token", "new", name]);
        command.args(allowed.iter().map(|right| format!("--allow={right}")));
        let ended = run_to_end(&mut command).expect("it ends");
        assert_eq!(ended.code, Some(0), "{}", ended.stderr);
        let mut file = fs::read_to_string(self.path()).unwrap_or_default();
        file.push_str(&ended.stderr);
        fs::write(self.path(), file).expect("it can be written");
        self.lines.push((name.to_owned(), format!("auth {}", ended.stdout.trim())));
        self
    }

    fn path(&self) -> PathBuf {
        self.dir.path().join("tokens")
    }

    /// The first line of this client.
    fn line(&self, name: &str) -> &str {
        &self.lines.iter().find(|(known, _)| known == name).expect("it has a token").1
    }

    fn server(&self) -> Server {
        let flags = vec![format!("--tokens={}", self.path().display())];
        let options = ServerOptions { flags, transport: Transport::Tcp, ..Default::default() };
        Server::start(Target::Beanpole, options)
    }

    /// A connection that has said its name.
    fn client(&self, server: &mut Server, name: &str) -> Client {
        let mut client = server.connect();
        assert_eq!(client.ask(self.line(name)).expect("a reply"), "AUTHORIZED");
        client
    }
}
