//! Checks that tubes keep their rules and exemptions through an upgrade.

use anyhow::{Result, ensure};

use super::cli::Cli;
use crate::workload::script::{expect, put};
use beanpole_testbed::Client;

/// Only the broad pattern matches it.
const LIMITED: &str = "ops.rise.limited";
/// It has a pattern of its own, which turns the broad rule off.
const EXEMPT: &str = "ops.rise.exempt";
/// It gets a pattern of its own after the rise, and inherits the broad rule.
const LATER: &str = "ops.rise.later";

const OWN_RULE: &str = "max_failures=5";

/// Sets the rules with a command of the last release. `client` is connected to an agent.
pub(crate) fn set_kept_rules(cli: &mut Cli, client: &mut Client) -> Result<()> {
    cli.tube("set ops.rise.* max_jobs=1")?;
    cli.tube(&format!("set {EXEMPT} {OWN_RULE} max_jobs=off"))?;
    expect_limits(cli, client, &[(LIMITED, true), (EXEMPT, false)])
}

/// Checks the rules after the level has risen.
pub(crate) fn expect_kept_rules(cli: &mut Cli, client: &mut Client) -> Result<()> {
    cli.tube(&format!("set {LATER} {OWN_RULE}"))?;
    expect_limits(cli, client, &[(LIMITED, true), (EXEMPT, false), (LATER, true)])
}

/// Checks for each tube whether it refuses a second job, and leaves it empty.
fn expect_limits(cli: &mut Cli, client: &mut Client, tubes: &[(&str, bool)]) -> Result<()> {
    for &(tube, is_limited) in tubes {
        expect(client, &format!("use {tube}"), "USING")?;
        put(client, "0 0 60", "x")?;
        let reply = client.ask("put 0 0 60 1\r\nx")?;
        let expected = if is_limited { "OUT_OF_MEMORY" } else { "INSERTED" };
        ensure!(reply.starts_with(expected), "a second put to {tube} got {reply}, not {expected}");
        cli.tube(&format!("clear {tube} --yes"))?;
    }
    Ok(())
}
