//! Logs why commands were refused, which libraries cannot know and often do not show.

use std::collections::BTreeMap;

use beanpole_protocol::{Command, CommandName, Request, TubeName};
use beanpole_system::shell;
use parking_lot::Mutex;

use super::refusals::{Reason, command_name};
use beanpole_client::Client;
use beanpole_system::throttle::Throttle;

/// The most permissions whose first refusal is logged whatever the rate.
const FIRST_MAX: usize = 64;

/// Limits the log to a line a second for each reason, so that a frequent refusal does not hide the others.
#[derive(Default)]
pub(super) struct RefusalLog {
    logged_permissions: Mutex<Vec<String>>,
    throttles: Mutex<BTreeMap<Reason, Throttle>>,
}

impl RefusalLog {
    /// `used` is the tube of the request's connection.
    pub(super) fn explain(
        &self,
        client: &Client,
        reason: Reason,
        request: &Request,
        used: &TubeName,
    ) {
        let name = command_name(request);
        let word = name.map_or("request", |name| name.as_str());
        if let (Reason::Permission, Request::Command(command)) = (reason, request)
            && let Some(missing) = missing_permission(command, used)
        {
            return self.explain_permission(client, word, &missing);
        }
        let Some(suppressed) = self.due(reason) else { return };
        let tube = (name == Some(CommandName::Put)).then(|| used.as_str());
        let (label, text) = (reason.own_cause().map(|(_, label)| label), reason.explanation());
        tracing::info!(target: "beanpole", reason = label, tube, suppressed, "{word} refused: {text}");
    }

    fn explain_permission(&self, client: &Client, word: &str, missing: &str) {
        let due = if self.is_first(missing) { Some(0) } else { self.due(Reason::Permission) };
        let Some(suppressed) = due else { return };
        match client.token_name() {
            Some(name) => tracing::warn!(
                target: "beanpole",
                suppressed,
                "`{word}` was refused, because the token {name} lacks the permission {missing}. To add it, run \
                 \"beanpole token set {} --add {words}\" on a member",
                shell::word(&name),
                words = shell::word(missing)
            ),
            None => tracing::warn!(
                target: "beanpole",
                suppressed,
                "`{word}` was refused, because clients without a token lack the permission {missing}: pass --token-file"
            ),
        }
    }

    fn is_first(&self, missing: &str) -> bool {
        let mut logged = self.logged_permissions.lock();
        let is_first = logged.len() < FIRST_MAX && logged.iter().all(|it| it != missing);
        logged.extend(is_first.then(|| missing.to_owned()));
        is_first
    }

    /// How many lines were suppressed, if this one is due.
    fn due(&self, reason: Reason) -> Option<u64> {
        self.throttles.lock().entry(reason).or_default().due()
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
        Command::PeekReady | Command::PeekDelayed | Command::PeekBuried => ("look", used.as_str()),
        _ => return None,
    };
    Some(format!("{permission}={tube}"))
}
