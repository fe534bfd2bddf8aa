//! Paths as people type them.
//!
//! A shell replaces `~` and variables, and removes quotes. In a systemd unit, a container or a configuration
//! file nothing does: the server would create a directory with that odd name in the current one. Started from
//! another directory, it would not find its jobs. So such a path is refused; `./~` is accepted.

use std::ffi::OsString;
use std::path::{Path, PathBuf};

use clap::builder::{OsStringValueParser, TypedValueParser};

/// Why a path is refused.
#[derive(Clone, Debug, thiserror::Error, PartialEq, Eq)]
pub enum PathError {
    /// It is empty.
    #[error("the path is empty")]
    Empty,
    /// It has characters that only a shell or an editor would replace.
    #[error("{cause}: {}{}", said(meant.as_deref()), said_of_existing(existing.as_deref()))]
    Odd {
        /// What is odd about it.
        cause: &'static str,
        /// The path that was probably meant.
        meant: Option<PathBuf>,
        /// The full path of what exists under the odd name.
        existing: Option<PathBuf>,
    },
}

fn said(meant: Option<&Path>) -> String {
    meant.map_or_else(
        || "use an absolute path".to_owned(),
        |meant| format!("{} was probably meant", meant.display()),
    )
}

fn said_of_existing(existing: Option<&Path>) -> String {
    existing.map_or_else(String::new, |existing| {
        format!("; the path as typed exists at {}", existing.display())
    })
}

/// Reads a path as it was typed.
///
/// # Errors
///
/// [`PathError`], if the path is probably a mistake.
pub fn read_path(typed: OsString) -> Result<PathBuf, PathError> {
    // A path that is not UTF-8 was not typed by a person.
    let Some(text) = typed.to_str() else { return Ok(typed.into()) };
    let trimmed = text.trim();
    let (cause, meant) = match text.as_bytes().first() {
        None => return Err(PathError::Empty),
        _ if trimmed.is_empty() => return Err(PathError::Empty),
        _ if trimmed != text => {
            ("white space around it would be a part of the name", Some(trimmed.into()))
        }
        Some(b'"' | b'\'') => {
            let meant = text.trim_matches(['"', '\'']);
            ("its quotes would be a part of the name", Some(meant.into()))
        }
        Some(b'~') => ("only a shell expands ~", at_home(text)),
        Some(b'$') => ("only a shell expands variables", None),
        Some(_) => return Ok(typed.into()),
    };
    // The user may copy this path: with a slash at its end, white space before that is not refused.
    let existing = std::path::absolute(text).ok().filter(|path| path.exists());
    Err(PathError::Odd { cause, meant, existing: existing.map(|path| path.join("")) })
}

/// Replaces `~` as a shell does, but not `~somebody`.
fn at_home(text: &str) -> Option<PathBuf> {
    let below =
        text.strip_prefix('~').filter(|below| below.is_empty() || below.starts_with('/'))?;
    Some(std::env::home_dir()?.join(below.trim_start_matches('/')))
}

/// The parser for flags.
pub fn path_parser() -> impl TypedValueParser<Value = PathBuf> {
    OsStringValueParser::new().try_map(read_path)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn refusal(typed: &str) -> String {
        read_path(typed.into()).expect_err(typed).to_string()
    }

    #[test]
    fn unexpanded_shell_syntax_is_refused_with_the_probable_path() {
        let home = std::env::home_dir().expect("there is one").join("q");
        let home = format!(": {} was probably meant", home.display());
        assert!(refusal("~/q").ends_with(&home), "{}", refusal("~/q"));
        for (typed, end) in [
            ("\"/srv/q\"", ": /srv/q was probably meant"),
            ("'/srv/q'", ": /srv/q was probably meant"),
            ("/srv/q\r", ": /srv/q was probably meant"),
            (" /srv/q", ": /srv/q was probably meant"),
            ("~kr/q", ": use an absolute path"),
            ("$HOME/q", ": use an absolute path"),
            ("", "the path is empty"),
            (" ", "the path is empty"),
        ] {
            assert!(refusal(typed).ends_with(end), "{typed}: {}", refusal(typed));
        }
    }

    #[test]
    fn an_odd_name_is_accepted_in_full_and_named_if_it_exists() {
        for typed in ["q", "./~/q", "/srv/~", "/srv/my jobs", "/srv/it's", "/srv/q /", "a~", "a$b"]
        {
            assert_eq!(read_path(typed.into()), Ok(typed.into()));
        }
        let dir = tempfile::tempdir().unwrap();
        let typed = format!("{}/q ", dir.path().display());
        std::fs::create_dir(&typed).unwrap();
        let refusal = refusal(&typed);
        let (_, existing) = refusal.split_once("as typed exists at ").expect("it is told");
        let taken = read_path(existing.into()).expect("this name is not refused");
        assert!(taken.is_dir(), "{taken:?}");
    }
}
