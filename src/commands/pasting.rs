//! Finds the connection options that the commands in this process's messages need to reach the same cluster.

use clap::ArgMatches;

use beanpole_system::shell;

/// The commands whose messages are about the cluster that their options name.
const COMMANDS: [&str; 10] =
    ["cluster", "tube", "token", "top", "console", "backup", "join", "restore", "move", "import"];

const LOCAL: [&str; 2] = ["data_dir", "config"];
const REMOTE: [&str; 6] =
    ["server", "profile", "token_file", "tls_ca", "tls_certificate", "tls_key"];

/// Passes on the options that were typed. Variables are left to the shell.
pub(super) fn remember_connection(line: &ArgMatches) {
    let Some((name, typed)) = line.subcommand().filter(|it| COMMANDS.contains(&it.0)) else {
        return;
    };
    let option = |id: &str| {
        let values = Vec::from_iter(typed.try_get_raw(id).ok()??.map(|it| it.to_string_lossy()));
        let flag = id.replace('_', "-");
        (!values.is_empty()).then(|| format!("--{flag} {}", shell::word(values.join(","))))
    };
    // The messages of a transfer are about its target, and the options may name its source.
    let has_other_target = ["move", "import"].contains(&name) && option("to").is_some();
    if has_other_target {
        return;
    }
    let remote = Vec::from_iter(REMOTE.into_iter().filter_map(option));
    match LOCAL.into_iter().find_map(option) {
        Some(local) => shell::set_connection(local, false),
        None if remote.is_empty() => {}
        None => shell::set_connection(remote.join(" "), true),
    }
}
