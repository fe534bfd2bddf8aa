//! An operator who administers a created cluster from another host, with a profile from `login`.

use std::path::{Path, PathBuf};

use anyhow::{Result, anyhow, ensure};

use super::cli::{Cli, retry};
use beanpole_testbed::{Cluster, join_token};

/// The operator's profile, and what was done with it.
pub(crate) struct Admin {
    profile: PathBuf,
    /// The number of completed rounds. Each has left a rule, and a token that the next one revokes.
    rounds: u32,
}

impl Admin {
    /// Runs `login` with `program`.
    pub(crate) fn log_in(cluster: &Cluster, program: &Path) -> Result<Self> {
        let profile = cluster.log_in(program, "alice").map_err(|why| anyhow!(why))?;
        Ok(Self { profile, rounds: 0 })
    }

    /// With `program`, reads the status, sets a tube rule, stores a token, and revokes that of the last round. Then
    /// the cluster must show the result of this round, and the rule of the first.
    pub(crate) fn administer(&mut self, program: &Path) -> Result<()> {
        let (mut cli, round) = (Cli::remote(program, &self.profile), self.rounds);
        expect(&mut cli, "cluster status", |status| status.contains(": serving"))?;
        cli.tube(&format!("set admin.{round} max_jobs={}", jobs_max(round)))?;
        let token = token_name(round);
        change(&mut cli, &format!("token new {token} --allow put=none"), |list| {
            list.contains(&token)
        })?;
        if let Some(earlier) = round.checked_sub(1).map(token_name) {
            change(&mut cli, &format!("token revoke {earlier}"), |list| !list.contains(&earlier))?;
        }
        for round in [0, round] {
            let limit = jobs_max(round).to_string();
            expect(&mut cli, &format!("tube show admin.{round}"), |rules| rules.contains(&limit))?;
        }
        self.rounds += 1;
        Ok(())
    }

    /// Invites a member with `program`, and returns the join token.
    pub(crate) fn invite_member(&self, program: &Path) -> Result<String> {
        let mut cli = Cli::remote(program, &self.profile);
        let invitation = retry(|| run(&mut cli, "cluster invite --json"))?;
        join_token(&invitation).map_err(|why| anyhow!(why))
    }
}

/// A value that appears in no other output.
fn jobs_max(round: u32) -> u32 {
    700_000 + round
}

/// No name is a part of another.
fn token_name(round: u32) -> String {
    format!("round-{round}-token")
}

/// Repeats a change of tokens until `token list` shows it. The exit status is not enough: a command that lost its
/// leader may have had its effect, and then its repetition is refused.
fn change(cli: &mut Cli, command: &str, is_done: impl Fn(&str) -> bool) -> Result<()> {
    retry(|| {
        let result = run(cli, command).map(drop);
        let list = run(cli, "token list")?;
        ensure!(is_done(&list), "after `beanpole {command}` ({result:?}), the tokens are:\n{list}");
        Ok(())
    })
}

/// Repeats a command until its output is right, because the member that answers may lag.
fn expect(cli: &mut Cli, command: &str, is_right: impl Fn(&str) -> bool) -> Result<()> {
    retry(|| {
        let output = run(cli, command)?;
        ensure!(is_right(&output), "unexpected output of `beanpole {command}`:\n{output}");
        Ok(())
    })
}

fn run(cli: &mut Cli, command: &str) -> Result<String> {
    let output = cli.once(&command.split(' ').collect::<Vec<_>>())?;
    Ok(String::from_utf8_lossy(&output).into_owned())
}
