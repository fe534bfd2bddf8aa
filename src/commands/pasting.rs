//! Finds the connection options that the commands in this process's messages need to reach the same cluster.

use clap::ArgMatches;

use super::connection::{tls_address, variable};
use beanpole_system::shell;

/// The commands whose messages are about the cluster that their options name.
const COMMANDS: [&str; 10] =
    ["cluster", "tube", "token", "top", "console", "backup", "join", "restore", "move", "import"];

const LOCAL: [&str; 2] = ["data_dir", "config"];

/// The credentials of a remote cluster that has no profile.
const FILES: [&str; 4] = ["token_file", "tls_ca", "tls_certificate", "tls_key"];

/// Passes on the options and the variables that name the cluster, with the precedence that they have in `connection`.
/// A variable may have been set for this command alone.
pub(super) fn remember_connection(line: &ArgMatches) {
    let Some((name, matches)) = line.subcommand().filter(|it| COMMANDS.contains(&it.0)) else {
        return;
    };
    let option =
        |id: &str, value: &str| format!("--{} {}", id.replace('_', "-"), shell::word(value));
    let typed = |id: &str| Some(option(id, &value(matches, id)?));
    let inherited = |id: &str| Some(option(id, &variable(&id.to_uppercase())?.to_string_lossy()));
    // The messages of a transfer are about its target, and a client address does not say how to manage that.
    let uses_credentials =
        |id: &str| value(matches, id).is_none_or(|it| tls_address(&it).is_some());
    let has_only_target_credentials = uses_credentials("to") && !uses_credentials("from");
    let has_other_target = ["move", "import"].contains(&name)
        && typed("to").is_some()
        && !(has_only_target_credentials && typed("profile").is_some());
    if has_other_target {
        return shell::set_connection(option("profile", "TARGET"), true);
    }
    if let Some(local) = LOCAL.into_iter().find_map(typed) {
        return shell::set_connection(local, false);
    }
    let server = typed("server").or(inherited("server").filter(|_| typed("profile").is_none()));
    let profile =
        typed("profile").or(inherited("profile").filter(|_| typed("token_file").is_none()));
    let is_remote = (server.is_some() || profile.is_some()) && !acts_on_this_host(name, matches);
    if is_remote {
        let files = FILES.into_iter().filter_map(|id| typed(id).or_else(|| inherited(id)));
        let credentials = profile.map_or_else(|| files.collect(), |it| vec![it]);
        shell::set_connection([Vec::from_iter(server), credentials].concat().join(" "), true);
    } else if let Some(local) = inherited("data_dir") {
        shell::set_connection(local, false);
    }
}

fn value(matches: &ArgMatches, id: &str) -> Option<String> {
    let values = Vec::from_iter(matches.try_get_raw(id).ok()??.map(|it| it.to_string_lossy()));
    (!values.is_empty()).then(|| values.join(","))
}

/// Such a command ignores the variables of a remote cluster.
fn acts_on_this_host(name: &str, matches: &ArgMatches) -> bool {
    matches!(
        (name, matches.subcommand_name()),
        ("join" | "restore", _) | ("cluster", Some("create" | "recover"))
    )
}
