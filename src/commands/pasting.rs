//! Finds the connection options that the commands in this process's messages need to reach the same cluster.

use std::path::Path;
use std::sync::{LazyLock, OnceLock};

use clap::ArgMatches;

use super::connection::{tls_address, variable};
use beanpole_system::shell::{self, Connection};

/// The commands whose messages are about the cluster that their options name.
const COMMANDS: [&str; 10] =
    ["cluster", "tube", "token", "top", "console", "backup", "join", "restore", "move", "import"];

const LOCAL: [&str; 2] = ["data_dir", "config"];

/// The credentials of a remote cluster that has no profile.
const FILES: [&str; 4] = ["token_file", "tls_ca", "tls_certificate", "tls_key"];

/// A command with one of these already names its cluster, or asks none.
const NAMING: [&str; 6] = ["-b", "--data-dir", "--config", "--server", "--profile", "--offline"];

/// Makes the definition of all commands. It is passed in, because the commands use this module.
static DEFINITION: OnceLock<fn() -> clap::Command> = OnceLock::new();

/// Names the commands that messages can have. It must be called before a message is completed.
pub(super) fn define_commands(definition: fn() -> clap::Command) {
    DEFINITION.get_or_init(|| definition);
}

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
    // The messages of a move are about its target, and a client address does not say how to manage that.
    let uses_credentials =
        |id: &str| value(matches, id).is_none_or(|it| tls_address(&it).is_some());
    let has_only_target_credentials = uses_credentials("to") && !uses_credentials("from");
    let has_other_target = name == "move"
        && typed("to").is_some()
        && !(has_only_target_credentials && typed("profile").is_some());
    if has_other_target {
        return shell::set_connection(remote(option("profile", "TARGET")));
    }
    if let Some(options) = LOCAL.into_iter().find_map(typed) {
        return shell::set_connection(local(options));
    }
    let server = typed("server").or(inherited("server").filter(|_| typed("profile").is_none()));
    let profile =
        typed("profile").or(inherited("profile").filter(|_| typed("token_file").is_none()));
    let is_remote = (server.is_some() || profile.is_some())
        && !acts_on_this_host(&[name, matches.subcommand_name().unwrap_or_default()]);
    if is_remote {
        let files = FILES.into_iter().filter_map(|id| typed(id).or_else(|| inherited(id)));
        let credentials = profile.map_or_else(|| files.collect(), |it| vec![it]);
        shell::set_connection(remote([Vec::from_iter(server), credentials].concat().join(" ")));
    } else if let Some(options) = inherited("data_dir") {
        shell::set_connection(local(options));
    }
}

/// Completes the commands of a message that is about the server in another data directory.
pub(super) fn with_data_dir(message: &str, dir: &Path) -> String {
    local(format!("--data-dir {}", shell::word(dir.display()))).add_to(message)
}

fn local(options: String) -> Connection {
    Connection { options, is_needed_by: lacks_cluster }
}

fn remote(options: String) -> Connection {
    Connection { options, is_needed_by: |words| lacks_cluster(words) && !acts_on_this_host(words) }
}

/// Whether the command takes the options for both a local and a remote cluster, and has none of them.
fn lacks_cluster(words: &[&str]) -> bool {
    static TREE: LazyLock<clap::Command> = LazyLock::new(|| {
        let mut tree = DEFINITION.get().expect("the commands are defined before one runs")();
        // This passes the global options down to the subcommands.
        tree.build();
        tree
    });
    let command =
        words.iter().fold(&*TREE, |outer, word| outer.find_subcommand(word).unwrap_or(outer));
    let takes = |id| command.get_arguments().any(|it| it.get_id() == id);
    takes("data_dir") && takes("server") && !words.iter().any(|word| NAMING.contains(word))
}

fn value(matches: &ArgMatches, id: &str) -> Option<String> {
    let values = Vec::from_iter(matches.try_get_raw(id).ok()??.map(|it| it.to_string_lossy()));
    (!values.is_empty()).then(|| values.join(","))
}

/// Such a command ignores the variables of a remote cluster.
fn acts_on_this_host(words: &[&str]) -> bool {
    matches!(words, ["join" | "restore", ..] | ["cluster", "create" | "recover", ..])
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `@` stands for the options of any cluster, and `%` for those of a local one.
    #[test]
    fn only_commands_for_this_cluster_get_its_options_and_only_once() {
        define_commands(crate::commands::Command::tree);
        for marked in [
            "see `beanpole top@`, set `tokens`, and run `beanpole cluster rotate@` once",
            r#""beanpole cluster invite" on another member, and `beanpole join TOKEN` here"#,
            "`beanpole cluster invite@` on another member, whatever words follow",
            "`beanpole cluster recover%`, or `beanpole cluster recovery-key@`",
            "`move --resume` has ended: `beanpole move --resume move-1@`",
            "`beanpole backup --to DIR@`, and `beanpole backup check`",
            "`beanpole login`, `beanpole console`, or `beanpole token new a --offline`",
            "`beanpole tube list -b trial`, `beanpole --config c`, and `beanpole top",
        ] {
            let message = marked.replace(['@', '%'], "");
            let at_remote = marked.replace('@', " --profile p").replace('%', "");
            let at_local = marked.replace(['@', '%'], " --data-dir 'a b'");
            for text in [&message, &at_remote] {
                assert_eq!(remote("--profile p".to_owned()).add_to(text), at_remote);
            }
            for text in [&message, &at_local] {
                assert_eq!(with_data_dir(text, Path::new("a b")), at_local);
            }
        }
    }
}
