//! The parser for flags that take a short duration.

use beanpole_protocol::parse_seconds;

/// Parses a duration from 1 to `MAX` seconds.
pub(super) fn seconds_up_to<const MAX: u32>(text: &str) -> Result<u64, String> {
    // These flags were plain integers in 0.2.0, which may have a sign.
    match parse_seconds(text.strip_prefix('+').unwrap_or(text)) {
        Ok(seconds) if (1..=MAX).contains(&seconds) => Ok(seconds.into()),
        Ok(_) => Err(format!("expected a duration from 1s to {MAX}s")),
        Err(error) => Err(error.to_string()),
    }
}
