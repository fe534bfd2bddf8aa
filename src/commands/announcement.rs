//! Prints a new invitation, and advice about its permissions.

use serde_json::Value;

use super::exit::{print, say_now};
use beanpole_config::shell_word;
use beanpole_protocol::format_seconds;
use beanpole_setup::{JoinToken, Role};

/// Prints the command for the invited hosts. Only that goes to stdout, so that it can be saved as a token file.
/// With `json`, it is added to that object instead. The `uses` of a fleet are unlimited.
pub(super) fn announce(
    token: &JoinToken,
    (seconds, uses): (u32, Option<u32>),
    json: Option<Value>,
) {
    let role = token.role();
    let flags = if role == Role::Member { " --address HOST" } else { "" };
    let command = format!("{} {}{flags}", role.command(), shell_word(token.reveal().as_ref()));
    if let Some(mut json) = json {
        (json["name"], json["token"]) = (token.name().into(), token.reveal().into());
        (json["seconds"], json["uses"]) = (seconds.into(), uses.into());
        json["command"] = command.into();
        return print(&format!("{json}\n"));
    }
    let noun = if role == Role::Member { "member" } else { "host" };
    let hosts = match uses {
        Some(1) => format!("the new {noun}"),
        Some(uses) => format!("up to {uses} new {noun}s"),
        None => "each new host of the fleet".to_owned(),
    };
    let own = if role == Role::Member {
        ". Replace HOST with that host's name or IP address"
    } else if uses.is_none() {
        ", at its first boot. Hosts from an image in which it has already run would count as one"
    } else {
        ""
    };
    say_now(&format!(
        "Run this on {hosts} within {}{own}. Keep the token secret.",
        format_seconds(seconds)
    ));
    print(&format!("{command}\n"));
}

/// Says so if workers with these permissions could not put jobs.
pub(super) fn note_missing_put(allow: &[String]) {
    let has = |prefix: &str| allow.iter().any(|it| it.to_ascii_lowercase().starts_with(prefix));
    if has("work=") && !has("put=") {
        say_now(
            "note: without the permission put, workers cannot dispatch further jobs, and Symfony cannot retry a message",
        );
    }
}
