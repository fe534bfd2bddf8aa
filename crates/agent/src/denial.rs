//! Explains in the log why a member has answered a valid command with `UNKNOWN_COMMAND`, which libraries cannot do.

use beanpole_protocol::{Command, TubeName};

use super::agent::Agent;

/// Logs the permission that `command` lacks, at most once a second. `used` is the tube of its connection.
pub(super) fn explain(agent: &Agent, command: &Command, used: &TubeName) {
    let Some(missing) = missing_permission(command, used) else { return };
    let Some(suppressed) = agent.denial_log.due() else { return };
    let word = command.name().as_str();
    match agent.client.token_name() {
        Some(name) => tracing::warn!(
            target: "beanpole",
            suppressed,
            "`{word}` was refused, because the token {name} lacks the permission {missing}. To add it, run \
             `beanpole token set {name} --allow ..` on a member, with all permissions that the token needs"
        ),
        None => tracing::warn!(
            target: "beanpole",
            suppressed,
            "`{word}` was refused, because clients without a token lack the permission {missing}: pass --token-file"
        ),
    }
}

fn missing_permission(command: &Command, used: &TubeName) -> Option<String> {
    let (permission, tube) = match command {
        Command::Use(tube) => ("put", tube.as_str()),
        Command::Put { .. } => ("put", used.as_str()),
        Command::Watch(tube) => ("work", tube.as_str()),
        // No other tube can be watched without the permission.
        Command::Reserve | Command::ReserveWithTimeout(_) => ("work", "default"),
        Command::Kick(_) => ("manage", used.as_str()),
        Command::PauseTube { tube, .. } => ("manage", tube.as_str()),
        Command::StatsTube(tube) => ("look", tube.as_str()),
        Command::Stats | Command::PeekReady | Command::PeekDelayed | Command::PeekBuried => {
            ("look", used.as_str())
        }
        _ => return None,
    };
    Some(format!("{permission}={tube}"))
}
