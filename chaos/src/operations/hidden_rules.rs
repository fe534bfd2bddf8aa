//! Checks that tubes keep their rules when the level rises to 7, from which a tube inherits what its pattern does not set.

use anyhow::{Result, ensure};

use super::cli::Cli;
use crate::workload::script::{expect, put};
use beanpole_testbed::Client;

/// Only the broad pattern matches it.
const LIMITED: &str = "ops.rise.limited";
/// It has a pattern of its own, which hides the broad one at level 6.
const EXEMPT: &str = "ops.rise.exempt";
/// It gets the same pattern after the rise.
const LATER: &str = "ops.rise.later";

const OWN_RULE: &str = "max_failures=5";

/// Sets the rules with a command of level 6. `client` is connected to an agent.
pub(crate) fn set_hidden_rule(cli: &mut Cli, client: &mut Client) -> Result<()> {
    cli.tube("set ops.rise.* max_jobs=1")?;
    cli.tube(&format!("set {EXEMPT} {OWN_RULE}"))?;
    expect_limits(cli, client, &[(LIMITED, true), (EXEMPT, false)])
}

/// After the rise, the rule must still be hidden. A new pattern does not hide it, which shows that rules are inherited.
pub(crate) fn expect_hidden_rule(cli: &mut Cli, client: &mut Client) -> Result<()> {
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
