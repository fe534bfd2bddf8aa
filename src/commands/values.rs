//! The values that flags of several commands take.

use beanpole_protocol::{Credentials, InvalidTubeName, TubeName, parse_seconds};
use beanpole_server::access::{Rights, RightsError};

pub(super) const TOKEN_HELP: &str = "The join token from `beanpole cluster invite`, a file that contains it, or - for standard input";

/// Scripts can pass `-y` to every command that changes jobs, also to those that have no prompt.
pub(super) const NEEDLESS_YES_HELP: &str =
    "Accepted for scripts; this command never asks for confirmation";

/// Parses a duration from 1 to `MAX` seconds.
pub(super) fn seconds_up_to<const MAX: u32>(text: &str) -> Result<u64, String> {
    // A plain integer may have a sign.
    match parse_seconds(text.strip_prefix('+').unwrap_or(text)) {
        Ok(seconds) if (1..=MAX).contains(&seconds) => Ok(seconds.into()),
        Ok(_) => Err(format!("expected a duration from 1s to {MAX}s")),
        Err(error) => Err(error.to_string()),
    }
}

pub(super) fn read_name(text: &str) -> Result<String, &'static str> {
    if text == "anonymous" {
        return Err("this name is reserved for clients without a token");
    }
    let is_good = Credentials::new(format!("{text} x").as_bytes()).is_ok();
    is_good.then(|| text.to_owned()).ok_or("invalid name: expected letters, digits and -+/;.$_()")
}

pub(super) fn read_right(text: &str) -> Result<String, RightsError> {
    Rights::read([text]).map(|_| text.to_owned())
}

pub(super) fn read_tube(typed: &str) -> Result<TubeName, InvalidTubeName> {
    TubeName::new(typed.as_bytes())
}

/// Reads the answer to a question.
pub(super) fn is_yes(input: &mut impl std::io::BufRead) -> bool {
    let mut line = String::new();
    let read = input.read_line(&mut line);
    read.is_ok() && matches!(line.trim().to_lowercase().as_str(), "y" | "yes")
}

pub(super) fn read_member(text: &str) -> Result<u64, &'static str> {
    text.parse().map_err(
        |_| "expected the number of a member, from the column ID of `beanpole cluster status`",
    )
}
