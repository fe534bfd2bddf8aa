//! Explains in the log why a member has answered a valid command with `UNKNOWN_COMMAND`, which libraries cannot do.

use beanpole_protocol::{Command, TubeName};
use parking_lot::Mutex;

use beanpole_client::Client;
use beanpole_system::throttle::Throttle;

/// The most permissions whose first refusal is logged whatever the rate.
const FIRST_MAX: usize = 64;

/// Limits the log to a line a second, but so that a frequent refusal does not hide the others.
#[derive(Default)]
pub(super) struct DenialLog {
    logged: Mutex<Vec<String>>,
    throttle: Throttle,
}

impl DenialLog {
    /// How many lines were suppressed, if this one is due.
    fn due(&self, missing: &str) -> Option<u64> {
        let mut logged = self.logged.lock();
        let is_first = logged.len() < FIRST_MAX && logged.iter().all(|it| it != missing);
        logged.extend(is_first.then(|| missing.to_owned()));
        if is_first { Some(0) } else { self.throttle.due() }
    }
}

/// Logs the permission that `command` lacks. `used` is the tube of its connection.
pub(super) fn explain(log: &DenialLog, client: &Client, command: &Command, used: &TubeName) {
    let Some(missing) = missing_permission(command, used) else { return };
    let Some(suppressed) = log.due(&missing) else { return };
    let word = command.name().as_str();
    match client.token_name() {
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
