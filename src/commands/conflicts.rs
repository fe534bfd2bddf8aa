//! Rejects conflicting options that clap misses: it checks each command level separately, so it does not see a global
//! option that was typed before a subcommand.

use clap::error::ErrorKind;
use clap::parser::ValueSource;
use clap::{Arg, ArgMatches, Command};

/// Checks the innermost subcommand, whose matches include all global options. `command` must have parsed `matches`.
pub(super) fn check(command: &mut Command, matches: &ArgMatches) -> Result<(), clap::Error> {
    if let Some((name, inner)) = matches.subcommand() {
        return check(command.find_subcommand_mut(name).expect("clap has matched it"), inner);
    }
    let is_typed =
        |arg: &&Arg| matches.value_source(arg.get_id().as_str()) == Some(ValueSource::CommandLine);
    let conflict = command.get_arguments().filter(is_typed).find_map(|arg| {
        let other = command.get_arg_conflicts_with(arg).into_iter().find(is_typed)?;
        Some(format!("the argument '{arg}' cannot be used with '{other}'"))
    });
    conflict.map_or(Ok(()), |text| Err(command.error(ErrorKind::ArgumentConflict, text)))
}
