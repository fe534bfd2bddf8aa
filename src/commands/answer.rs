//! Prints the answers of a member, and turns them into an exit status.

use std::io::{self, Write};

use super::exit::{EXIT_NOBODY, Step, end, failed, succeed_if, unless_closed, usage};
use beanpole_admin::AskError;
use beanpole_config::ConfigError;
use beanpole_protocol::admin::Reply;

/// Why there is no answer.
#[derive(Debug, thiserror::Error)]
pub(super) enum CommandError {
    /// The configuration file cannot be read.
    #[error(transparent)]
    Config(#[from] ConfigError),
    /// No data directory is given.
    #[error(
        "no member specified: this user has neither a server on this host nor saved credentials. Repeat the command on a member. Or run `beanpole login` with a token from \
         `beanpole cluster invite --admin NAME`, or pass --config FILE, --data-dir DIR or --server HOST, or set BEANPOLE_DATA_DIR"
    )]
    NoDirectory,
    /// The member does not answer.
    #[error(transparent)]
    Ask(#[from] AskError),
    /// The answer cannot be shown.
    #[error("cannot write the output: {0}")]
    Show(#[from] io::Error),
}

/// The exit status for what a member has answered.
pub(super) fn answered(answered: Result<bool, CommandError>) -> Step {
    succeed_if(answered.map_err(|error| match error {
        CommandError::Config(_) | CommandError::NoDirectory => usage(error),
        CommandError::Ask(_) => end(EXIT_NOBODY, error),
        CommandError::Show(_) => failed(error),
    })?)
}

/// Prints an answer, and returns whether it is a good one. `text` makes a text for people of it.
pub(super) fn show(
    reply: &Reply,
    as_json: bool,
    text: impl FnOnce(&Reply) -> String,
    out: &mut dyn Write,
) -> Result<bool, CommandError> {
    print(reply, as_json, text, out)?;
    Ok(match reply {
        Reply::Check { can_stop, .. } => *can_stop,
        Reply::Refused { .. } => false,
        _ => true,
    })
}

/// Prints a result as one line of JSON, or as the text that `text` makes of it.
pub(super) fn print<T: serde::Serialize>(
    result: &T,
    as_json: bool,
    text: impl FnOnce(&T) -> String,
    out: &mut dyn Write,
) -> Result<(), CommandError> {
    let text = match as_json {
        true => serde_json::to_string(result).map_err(io::Error::from)?,
        false => text(result),
    };
    Ok(unless_closed(writeln!(out, "{text}"))?)
}
