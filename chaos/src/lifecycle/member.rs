//! A member's host. Its server runs in the foreground of the command that has set it up.

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use super::host::{Daemon, Host, list, text};
use crate::operations::retry;

/// The shortest that `cluster create` accepts. Each host renews its certificate several times in a run.
const CERTIFICATE_LIFE: &str = "1m";
const DATA: &str = "data";

pub(super) struct Member {
    pub(super) host: Host,
    pub(super) server: Daemon,
}

/// The first member of a cluster, and the join token for the other two.
pub(super) type First = (Member, String);

impl Member {
    /// Also returns the recovery key.
    pub(super) fn create(host: Host) -> Result<(First, String)> {
        let (member, result) =
            Self::set_up(host, &["cluster", "create", "--certificate-life", CERTIFICATE_LIFE])?;
        Ok(((member, text(&result, "token")?), text(&result, "recovery_key")?))
    }

    pub(super) fn join(host: Host, token: &str, options: &[&str]) -> Result<Self> {
        Ok(Self::set_up(host, &[&["join", token], options].concat())?.0)
    }

    /// Also returns all that the command has reported.
    pub(super) fn restore(host: Host, backup: &str, recovery_key: &str) -> Result<(First, String)> {
        let (member, result) =
            Self::set_up(host, &["restore", "--from", backup, "--recovery-key", recovery_key])?;
        let report = format!("{result}\n{}", member.server.log());
        Ok(((member, text(&result, "token")?), report))
    }

    /// Stops the server, and makes it the first member of a new cluster.
    pub(super) fn recover(mut self) -> Result<First> {
        self.server.stop()?;
        let data = self.host.path(DATA);
        let command = ["cluster", "recover", "--data-dir", &data, "--foreground", "--json"];
        let question = self.host.attempt(&command)?;
        ensure!(!question.is_success, "`cluster recover` asks for no confirmation");
        let word =
            question.stderr.split("--confirm ").nth(1).and_then(|it| it.split_whitespace().next());
        let word = word.with_context(|| format!("no word to confirm in {:?}", question.stderr))?;
        self.server = self.host.start(&[&command[..], &["--confirm", word]].concat())?;
        let token = text(&self.server.result()?, "token")?;
        Ok((self, token))
    }

    /// Starts the server again, without waiting for it.
    pub(super) fn restart(&mut self) -> Result<()> {
        self.server =
            self.host.start(&["--config", &self.host.path(&format!("{DATA}/config.toml"))])?;
        Ok(())
    }

    /// Its id in the cluster.
    pub(super) fn id(&self) -> Result<u64> {
        self.run(&["cluster", "status"])?["this_member"].as_u64().context("the status has no id")
    }

    /// Returns when its own copy has all writes that its cluster had acknowledged before the call.
    pub(super) fn catch_up(&self) -> Result<()> {
        let marker = self.run(&["tube", "put", "marker", "x"])?["id"].to_string();
        self.run(&["tube", "job", &marker]).map(drop)
    }

    /// The number of puts and deletes that its cluster has ever had in the tubes that match.
    pub(super) fn writes(&self, pattern: &str) -> Result<u64> {
        self.catch_up()?;
        self.sum(pattern, &["created", "deleted"])
    }

    /// The sum of these columns of `tube list`, for the tubes that match in its own copy.
    pub(super) fn sum(&self, pattern: &str, columns: &[&str]) -> Result<u64> {
        let listed = self.run(&["tube", "list", pattern])?;
        let tubes = list(&listed, "tubes")?.iter();
        let counts =
            tubes.flat_map(|tube| columns.iter().map(move |column| tube[*column].as_u64()));
        counts.sum::<Option<u64>>().with_context(|| format!("no {columns:?} in {listed}"))
    }

    /// Repeats an administrative command on this host until it succeeds.
    pub(super) fn run(&self, arguments: &[&str]) -> Result<Value> {
        retry(|| self.host.run(&[arguments, &["--data-dir", &self.host.path(DATA)]].concat()))
    }

    /// Deletes the data directory of a stopped member.
    pub(super) fn lose_disk(self) -> Result<Host> {
        std::fs::remove_dir_all(self.host.path(DATA))?;
        Ok(self.host)
    }

    /// Runs a setup command that must fail with these words.
    pub(super) fn expect_refusal(host: &Host, command: &[&str], words: &str) -> Result<()> {
        let (address, data) = (host.address(), host.path(DATA));
        let address: &[&str] =
            if command.contains(&"recover") { &[] } else { &["--address", &address] };
        let printed =
            host.attempt(&[command, address, &["--data-dir", &data, "--foreground"]].concat())?;
        ensure!(
            !printed.is_success && printed.stderr.contains(words),
            "expected {words:?} from {command:?}: {}",
            printed.stderr
        );
        Ok(())
    }

    fn set_up(host: Host, command: &[&str]) -> Result<(Self, Value)> {
        let (address, data) = (host.address(), host.path(DATA));
        let options = ["--address", &address, "--data-dir", &data, "--foreground", "--json"];
        let mut server = host.start(&[command, &options].concat())?;
        let result = server.result()?;
        Ok((Self { host, server }, result))
    }
}
