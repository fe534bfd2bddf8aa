//! Finds the commands in all messages and alerts. Each must parse, and one that changes something needs a decision in
//! `tests/commands/printed/commands.txt`.

use std::ffi::OsString;
use std::fs;
use std::path::Path;

use clap::error::ErrorKind;

use super::pasting::{define_commands, with_data_dir};
use super::{Command, server};

const ROOT: &str = env!("CARGO_MANIFEST_DIR");
const SOURCES: [&str; 4] = ["src", "crates", "protocol", "packaging/prometheus/beanpole.rules.yml"];

/// Tests, and the examples of the help, which have a test of their own.
const LEFT_OUT: [&str; 4] = ["tests.rs", "/tests/", "commands/help.rs", "system/src/shell.rs"];

const OTHER_PROGRAMS: [&str; 12] = [
    "apt",
    "chmod",
    "chown",
    "docker",
    "helm",
    "journalctl",
    "kill",
    "kubectl",
    "mv",
    "rm",
    "sudo",
    "systemctl",
];

/// The beginnings of the commands that change nothing.
const READING: [&str; 15] = [
    "backup check",
    "cluster check",
    "cluster clients",
    "cluster memory",
    "cluster recovery-key",
    "cluster status",
    "console",
    "journalctl",
    "systemctl status",
    "token list",
    "top",
    "tube failed",
    "tube finished",
    "tube list",
    "tube workers",
];

#[test]
fn every_printed_command_parses_and_each_that_changes_something_has_a_decision() {
    let table =
        fs::read_to_string(Path::new(ROOT).join("tests/commands/printed/commands.txt")).unwrap();
    let rows = table.lines().filter(|it| !it.is_empty() && !it.starts_with('#'));
    let mut rows = Vec::from_iter(rows.map(|it| it.rsplit_once(" | ").expect(it)));
    let tests: String = files("tests").into_iter().map(|(_, text)| text).collect();
    let (all, mut faults, mut kinds) = (printed(), Vec::new(), Vec::new());
    for (path, command) in &all {
        let key = format!("{path} | {command}");
        let decision = match rows.iter().position(|row| row.0 == key) {
            Some(at) => rows.remove(at).1,
            None if is_reading(command) => "reads",
            None => "no decision",
        };
        let (kind, detail) = decision.split_once(": ").unwrap_or((decision, ""));
        let parsed = parse(command);
        let is_good = match kind {
            "reads" | "named" => parsed.is_ok(),
            "pasted" => parsed == Ok(true) && tests.contains(&format!("fn {detail}()")),
            "judged" => parsed == Ok(true) && !detail.is_empty(),
            _ => false,
        };
        faults.extend((!is_good).then(|| format!("{key} | {decision} (is complete: {parsed:?})")));
        kinds.push(kind);
    }
    faults.extend(rows.iter().map(|(key, _)| format!("{key} is no longer printed")));
    assert!(faults.is_empty(), "see tests/commands/printed/commands.txt:\n{}", faults.join("\n"));
    let count = |kind| (kind, kinds.iter().filter(|it| **it == kind).count());
    println!(
        "{} printed commands: {:?}",
        all.len(),
        ["reads", "named", "pasted", "judged"].map(count)
    );
}

/// See `beanpole_system::shell` for the forms in which a command is written.
#[test]
fn no_command_for_another_host_gets_the_options_of_this_one() {
    for (path, source) in sources() {
        define_commands(super::Command::tree);
        let text = with_data_dir(&messages_in(&source), Path::new("HERE"));
        for rest in text.split("--data-dir HERE` ").skip(1) {
            let places = ["on a ", "on another", "on one of", "on that", "there"];
            assert!(!places.iter().any(|it| rest.starts_with(it)), "{path}: {rest:.40}");
        }
    }
}

#[test]
fn a_wrong_or_incomplete_command_is_noticed() {
    let source = "// `beanpole top`\n\"beanpole link: run `beanpole cluster \\\n   rotat`, `beanpole token new {name}` or `rm x`\"";
    let parsed = Vec::from_iter(commands_in(source).iter().map(|it| parse(it).ok()));
    assert_eq!(parsed, [None, Some(false), Some(true)]);
}

/// Each command, after the path of its file.
fn printed() -> Vec<(String, String)> {
    sources()
        .flat_map(|(path, text)| commands_in(&text).into_iter().map(move |it| (path.clone(), it)))
        .collect()
}

fn sources() -> impl Iterator<Item = (String, String)> {
    let all = SOURCES.into_iter().flat_map(files);
    all.filter(|(path, _)| !LEFT_OUT.iter().any(|it| path.contains(it)))
}

/// The paths and texts of the sources at or below `path`.
fn files(path: &str) -> Vec<(String, String)> {
    let full = Path::new(ROOT).join(path);
    match fs::read_dir(&full) {
        Ok(entries) => entries
            .flatten()
            .flat_map(|it| files(&format!("{path}/{}", it.file_name().display())))
            .collect(),
        Err(_) if [".rs", ".html", ".js", ".yml"].iter().any(|it| path.ends_with(it)) => {
            vec![(path.to_owned(), fs::read_to_string(full).expect(path))]
        }
        Err(_) => Vec::new(),
    }
}

/// The source without tests and comments, and with each string on one line.
fn messages_in(source: &str) -> String {
    let product = source.split("#[cfg(test)]\nmod tests {").next().unwrap_or_default();
    let lines =
        product.lines().map(str::trim).filter(|it| !it.starts_with("//") && !it.starts_with("# "));
    Vec::from_iter(lines).join("\n").replace("\\\n", "").replace("{program} ", "beanpole ")
}

/// A command is what follows a backquote and the name of a program, or `beanpole` and a subcommand or flag.
fn commands_in(source: &str) -> Vec<String> {
    let text = messages_in(source);
    let mut commands = Vec::new();
    for program in ["beanpole"].into_iter().chain(OTHER_PROGRAMS) {
        for (at, _) in text.match_indices(&format!("{program} ")) {
            let command = text[at..]
                .split(['`', '"', '\\', '\n', '#', '<'])
                .next()
                .unwrap_or_default()
                .trim();
            let (before, next) = (&text[..at], command.split(' ').nth(1).unwrap_or_default());
            let is_command = match program {
                // The name of the subcommand is not known here.
                "beanpole" if next.starts_with('{') => false,
                "beanpole" => {
                    let is_known = next.starts_with("--")
                        || <Command as clap::Subcommand>::has_subcommand(next);
                    let is_noun = before.ends_with(" a ") || before.ends_with("any ");
                    before.ends_with('`') || is_known && !is_noun
                }
                _ => before.ends_with(['`', '"']),
            };
            commands.extend(is_command.then(|| command.to_owned()));
        }
    }
    commands
}

fn is_reading(command: &str) -> bool {
    READING.iter().any(|it| command.trim_start_matches("beanpole ").starts_with(it))
}

/// Whether the command has all its required arguments, once its placeholders are filled.
fn parse(command: &str) -> Result<bool, String> {
    let Some(line) = command.strip_prefix("beanpole ") else { return Ok(true) };
    let line = line.replace("replace ID {}", "replace ID ADDRESS");
    let words = Vec::from_iter(line.split(' ').map(example).map(OsString::from));
    let incomplete =
        [ErrorKind::MissingRequiredArgument, ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand];
    match Command::read(&words) {
        Some(Ok(_)) => Ok(true),
        Some(Err(error)) if incomplete.contains(&error.kind()) => Ok(false),
        Some(Err(error)) if error.to_string().contains("a value is required") => Ok(false),
        Some(Err(error)) => Err(error.to_string()),
        None => {
            let line = ["beanpole".into()].into_iter().chain(words);
            server::Arguments::read(line).map(|_| true).map_err(|it| it.to_string())
        }
    }
}

/// Fills a placeholder of the user or of a format string.
fn example(word: &str) -> String {
    let word = match word.trim_matches('\'') {
        ".." | "{words}" => "put=mail",
        "ADDRESS" | "{address}" => "host:11390",
        "{options}" => "--address=host",
        "ID" => "1",
        word => word,
    };
    match word.split_once('{').zip(word.rsplit_once('}')) {
        Some(((before, _), (_, after))) => format!("{before}1{after}"),
        None => word.to_owned(),
    }
}
