//! An administrator on a host of their own, with a profile from `login`.

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use super::host::{Host, list, text};
use crate::operations::retry;
use beanpole_testbed::Status;

const PROFILE: &str = "profile";

pub(super) struct Operator {
    pub(super) host: Host,
}

/// An invitation's name in `token list`, and its join token.
pub(super) struct Invitation {
    pub(super) name: String,
    pub(super) token: String,
}

impl Operator {
    pub(super) fn log_in(host: Host, token: &str) -> Result<Self> {
        let operator = Self { host };
        operator.run(&["login", token])?;
        Ok(operator)
    }

    /// Repeats a command until it succeeds, because a leader can change at any time on a busy machine.
    pub(super) fn run(&self, arguments: &[&str]) -> Result<Value> {
        retry(|| self.once(arguments))
    }

    pub(super) fn once(&self, arguments: &[&str]) -> Result<Value> {
        self.host.run(&[arguments, &["--profile", &self.host.path(PROFILE)]].concat())
    }

    pub(super) fn invite(&self, options: &[&str]) -> Result<Invitation> {
        let result = self.run(&[&["cluster", "invite"], options].concat())?;
        Ok(Invitation { name: text(&result, "name")?, token: text(&result, "token")? })
    }

    /// An attempt that has failed may have had its effect, and then its repetition is refused.
    pub(super) fn revoke(&self, name: &str) -> Result<()> {
        retry(|| match self.once(&["token", "revoke", name]) {
            Err(_) if !self.tokens()?.iter().any(|token| token == name) => Ok(()),
            result => result.map(drop),
        })
    }

    /// The names of all tokens and invitations.
    pub(super) fn tokens(&self) -> Result<Vec<String>> {
        let tokens = self.run(&["token", "list"])?;
        list(&tokens, "tokens")?.iter().map(|token| text(token, "name")).collect()
    }

    /// The ids of the jobs that rules have dead-lettered or buried.
    pub(super) fn failed_jobs(&self) -> Result<Vec<u64>> {
        let failed = self.run(&["tube", "failed"])?;
        let id = |job: &Value| job["id"].as_u64().context("a job has no id");
        list(&failed, "jobs")?.iter().map(id).collect()
    }

    /// Waits until exactly the hosts with these addresses are members, and all of them vote and are reachable.
    pub(super) fn wait_for_members(&self, addresses: &[String]) -> Result<()> {
        retry(|| {
            let status: Status = serde_json::from_value(self.once(&["cluster", "status"])?)?;
            let is_healthy = |address: &String| {
                status.members.iter().any(|member| {
                    member.address.starts_with(address)
                        && member.role != "learner"
                        && ["here", "heard"].contains(&member.contact.as_str())
                })
            };
            let is_complete =
                status.members.len() == addresses.len() && addresses.iter().all(is_healthy);
            ensure!(
                is_complete && status.phase == "serving",
                "expected {addresses:?}, got {status:?}"
            );
            Ok(())
        })
    }
}
