//! Reads a value of each kind, in the same way from a variable and from a file.

use toml::Value;

use super::number::{read_millis, read_number, read_size};
use super::path::read_path;

/// The kind of a value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    /// Any text. White space and quotes around it are removed.
    Text,
    /// HOST:PORT or only a port, which needs no quotes in TOML.
    Address,
    /// One of these words, in upper or lower case.
    Word(&'static [&'static str]),
    /// A path, exactly as it was typed.
    Path,
    /// A whole number.
    Number {
        /// The largest.
        most: u64,
    },
    /// A number of bytes, also with a unit.
    Size,
    /// A number of milliseconds, or a duration with a unit.
    Millis,
    /// True or false.
    Switch,
}

impl Kind {
    /// Whether TOML must have it in quotes.
    pub(super) fn is_text(self) -> bool {
        matches!(self, Self::Text | Self::Path)
    }
}

/// Reads a value as it was typed.
///
/// # Errors
///
/// A text that says what is wrong with it.
pub(super) fn read_value(kind: Kind, typed: &str) -> Result<Value, String> {
    if kind == Kind::Path {
        let path = read_path(typed.into()).map_err(|error| error.to_string())?;
        return Ok(Value::String(path.to_string_lossy().into_owned()));
    }
    let text = bare(typed);
    if text.is_empty() {
        return Err("it is empty: omit the setting to use its default".to_owned());
    }
    let number = |number: u64| {
        Value::Integer(number.try_into().expect("readers refuse numbers above i64::MAX"))
    };
    match kind {
        Kind::Text | Kind::Address | Kind::Path => Ok(Value::String(text.to_owned())),
        Kind::Word(words) => word(&text.to_lowercase(), words),
        Kind::Number { most } => read_number(text, most).map(number).map_err(|it| it.to_string()),
        Kind::Size => read_size(text).map(number).map_err(|error| error.to_string()),
        Kind::Millis => read_millis(text).map(number).map_err(|error| error.to_string()),
        Kind::Switch => match text.to_lowercase().as_str() {
            "true" | "yes" | "on" | "1" => Ok(Value::Boolean(true)),
            "false" | "no" | "off" | "0" => Ok(Value::Boolean(false)),
            _ => Err("expected true or false".to_owned()),
        },
    }
}

/// Removes white space and a pair of quotes around the text. Some tools that read files of variables keep them.
fn bare(typed: &str) -> &str {
    let text = typed.trim();
    let within = |quote: char| text.strip_prefix(quote)?.strip_suffix(quote);
    within('"').or_else(|| within('\'')).map_or(text, str::trim)
}

fn word(text: &str, words: &[&str]) -> Result<Value, String> {
    match words.contains(&text) {
        true => Ok(Value::String(text.to_owned())),
        false => Err(format!("unknown variant `{text}`, expected `{}`", words.join("` or `"))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_means_the_same_with_what_tools_leave_around_it() {
        let port = Kind::Number { most: 65_535 };
        for typed in ["11300", "\"11300\"", "'11300'", "11300\r", " 11300 "] {
            assert_eq!(read_value(port, typed), Ok(Value::Integer(11_300)), "{typed}");
        }
        assert_eq!(read_value(Kind::Text, "\"127.0.0.1\"\r"), Ok("127.0.0.1".into()));
        assert_eq!(read_value(Kind::Word(&["text", "json"]), "JSON"), Ok("json".into()));
        assert_eq!(read_value(Kind::Size, "256M"), Ok(Value::Integer(256 << 20)));
        for (typed, value) in [("True", true), ("yes", true), ("OFF", false), ("0", false)] {
            assert_eq!(read_value(Kind::Switch, typed), Ok(Value::Boolean(value)), "{typed}");
        }
        assert!(read_value(Kind::Path, "/srv/q\r").is_err(), "jobs may be there under that name");
        for (kind, typed) in [(port, "65536"), (port, ""), (Kind::Text, ""), (Kind::Switch, "2")] {
            assert!(read_value(kind, typed).is_err(), "{typed}");
        }
    }
}
