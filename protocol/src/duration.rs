//! Parses and formats durations, in the same way for flags, settings, tube rules and the console.

use std::time::Duration;

use jiff::{SignedDuration, Span, SpanRelativeTo};

/// The longest duration text, bytes.
const TEXT_BYTES_MAX: usize = 100;

/// The units of [`format_seconds`], largest first. Every release can parse these.
const UNITS: [(&str, u32); 4] = [("d", 86_400), ("h", 3600), ("m", 60), ("s", 1)];

/// A calendar has no fixed month or year, so these are the averages: 30.44 and 365.25 days.
const MONTH: SignedDuration = SignedDuration::from_secs(2_630_016);
const YEAR: SignedDuration = SignedDuration::from_secs(31_557_600);

/// The most digits after a decimal point, so that their product with any unit fits into 128 bits.
const DECIMALS_MAX: usize = 19;

/// Why a duration is invalid. The caller adds the name of the value and what was typed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DurationError {
    /// Not a duration.
    #[error("expected a duration such as 90s, 10m, 1h30m or 7d")]
    Syntax,
    /// The unit `M`, which is months in systemd and minutes elsewhere.
    #[error("the unit M is ambiguous (month or minute): use m for minutes, or 30d for a month")]
    Ambiguous,
    /// More precise than the value can be stored. Holds the name of the smallest unit.
    #[error("expected a whole number of {0}")]
    Fraction(&'static str),
    /// Longer than `u32::MAX` seconds, the limit of the protocol.
    #[error("the maximum duration is 49710d")]
    TooLong,
}

/// Parses a duration such as `90s`, `1h30m`, `1.5h` or `10 min`. A bare number is in seconds.
///
/// # Errors
///
/// [`DurationError`]. Fractions of a second are rejected, not rounded.
pub fn parse_seconds(text: &str) -> Result<u32, DurationError> {
    let seconds = parse(text, "seconds", Duration::from_secs(1))?;
    Ok(u32::try_from(seconds).expect("parse enforces the maximum"))
}

/// Like [`parse_seconds`], but the result and a bare number are in milliseconds.
///
/// # Errors
///
/// [`DurationError`].
pub fn parse_millis(text: &str) -> Result<u64, DurationError> {
    parse(text, "milliseconds", Duration::from_millis(1))
}

/// Formats a duration exactly, in the largest unit that divides it.
pub fn format_seconds(seconds: u32) -> String {
    let divides = |(_, unit): &(&str, u32)| seconds > 0 && seconds.is_multiple_of(*unit);
    let (name, unit) = UNITS.into_iter().find(divides).unwrap_or(("s", 1));
    format!("{}{name}", seconds / unit)
}

/// Returns the duration as a multiple of `unit`.
fn parse(text: &str, unit_name: &'static str, unit: Duration) -> Result<u64, DurationError> {
    let text = text.trim();
    if text.is_empty() || text.len() > TEXT_BYTES_MAX {
        return Err(DurationError::Syntax);
    }
    if text.split(|char: char| !char.is_alphabetic()).any(|unit| unit == "M") {
        return Err(DurationError::Ambiguous);
    }
    let nanos = match is_digits(text) {
        true => {
            unit.as_nanos() * u128::from(text.parse::<u32>().map_err(|_| DurationError::TooLong)?)
        }
        false => sum_of_terms(&text.to_ascii_lowercase())?,
    };
    if nanos / Duration::from_secs(1).as_nanos() > u32::MAX.into() {
        return Err(DurationError::TooLong);
    }
    if !nanos.is_multiple_of(unit.as_nanos()) {
        return Err(DurationError::Fraction(unit_name));
    }
    Ok(u64::try_from(nanos / unit.as_nanos()).expect("it is below the maximum"))
}

/// Adds up numbers with units, nanoseconds. jiff reads only the units, because it would refuse `30m 1h` and `1.5d`.
fn sum_of_terms(mut text: &str) -> Result<u128, DurationError> {
    let mut nanos = 0;
    while !text.is_empty() {
        let (number, rest) =
            text.split_at(text.find(char::is_alphabetic).ok_or(DurationError::Syntax)?);
        let (unit, rest) =
            rest.split_at(rest.find(|char: char| !char.is_alphabetic()).unwrap_or(rest.len()));
        nanos += product(number.trim(), nanos_of_unit(unit)?)?;
        text = rest;
    }
    Ok(nanos)
}

/// Multiplies a decimal number exactly.
fn product(number: &str, unit_nanos: u128) -> Result<u128, DurationError> {
    let (whole, decimals) = number.split_once('.').unwrap_or((number, "0"));
    if !is_digits(whole) || !is_digits(decimals) || decimals.len() > DECIMALS_MAX {
        return Err(DurationError::Syntax);
    }
    let whole: u32 = whole.parse().map_err(|_| DurationError::TooLong)?;
    let numerator = decimals.parse::<u128>().expect("it has few digits") * unit_nanos;
    let denominator = 10_u128.pow(decimals.len() as u32);
    match numerator.is_multiple_of(denominator) {
        true => Ok(u128::from(whole) * unit_nanos + numerator / denominator),
        false => Err(DurationError::Syntax),
    }
}

fn is_digits(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit())
}

fn nanos_of_unit(unit: &str) -> Result<u128, DurationError> {
    let one: Span = format!("1{unit}").parse().map_err(|_| DurationError::Syntax)?;
    let length = match (one.get_years(), one.get_months()) {
        (1, _) => YEAR,
        (_, 1) => MONTH,
        _ => {
            one.to_duration(SpanRelativeTo::days_are_24_hours()).expect("it has no months or years")
        }
    };
    Ok(length.as_nanos().unsigned_abs())
}

#[cfg(test)]
mod tests {
    use super::DurationError::{Ambiguous, Fraction, Syntax, TooLong};
    use super::*;

    #[test]
    fn durations_are_parsed_as_typed_and_as_printed() {
        for (seconds, texts) in [
            (0, &["0", "0s", "0 s"][..]),
            (90, &["90", " 090 ", "90S", "90\ts", "1m 30s", "1.5m", "90000ms"]),
            (600, &["10m", "10 min", "10MIN", "10 Minutes"]),
            (5400, &["1h30m", "1.5h", "1 h 30 min", "1H30m", "30m 1h", "45m45m"]),
            (129_600, &["1.5d", "1.5000000000 days"]),
            (2_630_016, &["1month", "1 MONTHS"]),
            (31_557_600, &["1y", "1 year", "365.25d"]),
            (604_800, &["1w", "7D", "6 d 24 h", "7 days"]),
            (u32::MAX, &["4294967295", "4294967295s"]),
        ] {
            texts.iter().for_each(|text| assert_eq!(parse_seconds(text), Ok(seconds), "{text}"));
        }
        assert_eq!(["50", "50ms", "0.05s"].map(parse_millis), [Ok(50); 3]);
    }

    #[test]
    fn invalid_durations_are_rejected_with_the_cause() {
        for (error, texts) in [
            (Ambiguous, &["1M", "1 M", "1H30M", "1M2d"][..]),
            (Syntax, &["", "h", "+1", "-1s", "1h30", "10 20s", "1,5h", "1.5", "1e3s", "1x"]),
            (Syntax, &["1h -5m", "1h ago", "1h, 5m", ".5h", "1.h", "01:30:00", "PT1H", "0.5ns"]),
            (Fraction("seconds"), &["500ms", "1.5s"]),
            (TooLong, &["4294967296", "49711d", "18446744073709551615s 1000ms"]),
        ] {
            texts.iter().for_each(|text| assert_eq!(parse_seconds(text), Err(error), "{text}"));
        }
        assert_eq!(parse_millis("500us"), Err(Fraction("milliseconds")));
    }

    proptest::proptest! {
        #[test]
        fn formatted_durations_round_trip(number: u16, unit in 0..UNITS.len()) {
            let seconds = u32::from(number).saturating_mul(UNITS[unit].1);
            assert_eq!(parse_seconds(&format_seconds(seconds)), Ok(seconds));
        }
    }
}
