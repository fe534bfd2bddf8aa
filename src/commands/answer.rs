//! Sends the requests of a command to a member, prints the answers, and turns them into an exit status.

use std::io::{self, Write};

use super::exit::{EXIT_NOBODY, Step, end, failed, say_now, succeed_if, unless_closed};
use beanpole_admin::table::{aligned, shown};
use beanpole_admin::{AskError, AtMember};
use beanpole_protocol::admin::{Reply, Request};

/// The usage error of a command that finds no target.
pub(super) const NO_MEMBER: &str = "no member specified: this user has neither a server on this host nor saved credentials. Repeat the command on a member. Or run `beanpole login` with a token from \
    `beanpole cluster invite --admin NAME`, or pass --config FILE, --data-dir DIR or --server HOST, or set BEANPOLE_DATA_DIR";

/// The member that answers, and where its answers go.
pub(super) struct Exchange<'a> {
    pub(super) member: &'a AtMember,
    pub(super) is_json: bool,
    pub(super) out: &'a mut dyn Write,
}

/// Why there is no answer.
#[derive(Debug, thiserror::Error)]
pub(super) enum CommandError {
    /// The member does not answer.
    #[error(transparent)]
    Ask(#[from] AskError),
    /// The answer cannot be shown.
    #[error("cannot write the output: {0}")]
    Show(#[from] io::Error),
}

impl Exchange<'_> {
    /// Asks until the request is carried out or refused. Progress goes to stderr.
    pub(super) async fn ask(&self, request: Request) -> Result<Reply, AskError> {
        self.member.ask_to_the_end(&request, say_now).await
    }

    /// Prints an answer, and returns whether it is a good one.
    pub(super) fn show(&mut self, reply: &Reply) -> Result<bool, CommandError> {
        show(reply, self.is_json, shown, self.out)
    }

    pub(super) async fn ask_and_show(&mut self, request: Request) -> Result<bool, CommandError> {
        let reply = self.ask(request).await?;
        self.show(&reply)
    }
}

/// The exit status for what a member has answered.
pub(super) fn answered(answered: Result<bool, CommandError>) -> Step {
    succeed_if(answered.map_err(|error| match error {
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

/// Aligned columns under their headings.
pub(super) fn table<const COLUMNS: usize>(
    headings: [&str; COLUMNS],
    rows: impl Iterator<Item = [String; COLUMNS]>,
) -> String {
    aligned(&std::iter::once(headings.map(str::to_owned)).chain(rows).collect::<Vec<_>>())
}
