//! Lets the connection options and `help` stand before a command. clap would read them as flags of the server.

use std::ffi::OsString;

use clap::{Arg, Args, Command};

use super::connection::ConnectionArguments;

/// Rewrites `help COMMAND` as `COMMAND --help`, and moves connection options from before a command of `tree` to its
/// end. The flags of a server stay as they are.
pub(super) fn in_order(mut words: Vec<OsString>, tree: &Command) -> Vec<OsString> {
    let options = ConnectionArguments::augment_args(Command::new("beanpole"));
    let option = |long: &str| options.get_arguments().find(|it| it.get_long() == Some(long));
    let mut start = 0;
    while let Some(word) = words.get(start).and_then(|word| word.to_str()) {
        let (name, is_joined) = match word.split_once('=') {
            _ if word.starts_with("-b") => ("--data-dir", word != "-b"),
            Some((name, _)) => (name, true),
            None => (word, false),
        };
        let Some(option) = name.strip_prefix("--").and_then(option) else { break };
        start += if is_joined || !option.get_action().takes_values() { 1 } else { 2 };
    }
    let has_an_option = |command: &Command| {
        command.get_arguments().filter_map(Arg::get_long).any(|long| option(long).is_some())
    };
    match words.get(start).and_then(|word| word.to_str()) {
        Some("help") if words.len() > start + 1 => {
            words.drain(start + 1..).chain(["--help".into()]).collect()
        }
        Some("help") => words.split_off(start),
        Some(name) if tree.find_subcommand(name).is_some_and(has_an_option) => {
            let end = words.iter().skip(start).position(|word| word == "--");
            let end = end.map_or(words.len(), |end| start + end);
            words[..end].rotate_left(start);
            words
        }
        _ => words,
    }
}
