//! Parses the numbers, sizes and durations of settings and flags.

use std::error::Error;

use beanpole_protocol::parse_millis;

/// The largest number that a setting can be: settings are TOML, whose integers are signed.
pub(super) const NUMBER_MAX: u64 = i64::MAX as u64;

/// The most significant digits of a size. With more, parse-size can overflow.
const SIZE_DIGITS_MAX: usize = 19;

/// Not a number, or one that is too large.
#[derive(Clone, Copy, Debug, thiserror::Error, PartialEq, Eq)]
pub enum NumberError {
    /// Not a number.
    #[error("expected a whole number")]
    NotANumber,
    /// Not a size.
    #[error("expected a whole number of bytes, or a size such as 64K, 512Mi or 1.5G")]
    NotASize,
    /// Too large.
    #[error("the maximum is {most}")]
    TooLarge {
        /// The largest number that is possible.
        most: u64,
    },
}

/// Reads a number from 0 to `most`.
///
/// # Errors
///
/// [`NumberError::NotANumber`] or [`NumberError::TooLarge`].
pub(super) fn read_number(text: &str, most: u64) -> Result<u64, NumberError> {
    let digits = text.trim();
    if digits.is_empty() || !digits.bytes().all(|byte| byte.is_ascii_digit()) {
        return Err(NumberError::NotANumber);
    }
    let number = digits.parse().ok().filter(|number| *number <= most);
    number.ok_or(NumberError::TooLarge { most })
}

/// Reads a size from 0 to [`i64::MAX`] bytes. All units are binary and ignore case: K, KB, Ki and KiB are
/// 1024 bytes. A fraction such as 1.1G is rounded to whole bytes.
///
/// # Errors
///
/// [`NumberError::NotASize`] or [`NumberError::TooLarge`].
pub fn read_size(text: &str) -> Result<u64, NumberError> {
    let text = text.trim();
    let unit = text.trim_start_matches(|char: char| char.is_ascii_digit() || char == '.');
    let (number, unit) = (&text[..text.len() - unit.len()], unit.trim_start());
    let parse =
        |number| parse_size::Config::new().with_binary().parse_size(format!("{number}{unit}"));
    // The library would read `1 5G` as 15G, and round `1.5`, where the unit was forgotten.
    if !unit.chars().all(char::is_alphabetic) || (number.contains('.') && parse("1") == Ok(1)) {
        return Err(NumberError::NotASize);
    }
    let too_large = NumberError::TooLarge { most: NUMBER_MAX };
    if number.trim_start_matches('0').len() > SIZE_DIGITS_MAX {
        return Err(if number.contains('.') { NumberError::NotASize } else { too_large });
    }
    match parse(number) {
        Ok(bytes) if bytes <= NUMBER_MAX => Ok(bytes),
        Ok(_) | Err(parse_size::Error::PosOverflow) => Err(too_large),
        Err(_) => Err(NumberError::NotASize),
    }
}

/// Reads a number of milliseconds from 0 to [`NUMBER_MAX`], or a duration with a unit.
///
/// # Errors
///
/// [`NumberError::TooLarge`], or a [`beanpole_protocol::DurationError`].
pub(super) fn read_millis(text: &str) -> Result<u64, Box<dyn Error + Send + Sync>> {
    match read_number(text, NUMBER_MAX) {
        Err(NumberError::NotANumber) => Ok(parse_millis(text)?),
        number => Ok(number?),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_have_units_as_people_write_them() {
        for (text, bytes) in [
            ("100", 100),
            ("0", 0),
            ("192M", 192 << 20),
            (" 192 mb ", 192 << 20),
            ("192MiB", 192 << 20),
            ("512Mi", 512 << 20),
            ("1.5G", 3 << 29),
            ("1.5 KiB", 1536),
            ("7\tB", 7),
            ("2g", 2 << 30),
            ("64k", 64 << 10),
            ("1T", 1 << 40),
            ("9223372036854775807", NUMBER_MAX),
        ] {
            assert_eq!(read_size(text), Ok(bytes), "{text}");
        }
        for text in
            ["", "M", "1.5", "1.5B", "1 5G", "1.2.3G", "+1", "-1", "1,000", "5 x", "1MM", "one"]
        {
            assert_eq!(read_size(text), Err(NumberError::NotASize), "{text}");
        }
        let too_large = NumberError::TooLarge { most: NUMBER_MAX };
        for text in ["9223372036854775808", "184467440737095516159", "8388608T", "9999999999G"] {
            assert_eq!(read_size(text), Err(too_large), "{text}");
        }
        assert_eq!(read_size("8388607T"), Ok(8_388_607 << 40));
    }

    #[test]
    fn a_number_is_digits_up_to_the_largest() {
        assert_eq!(read_number("65535", 65_535), Ok(65_535));
        let error = read_number("65536", 65_535).expect_err("too large");
        assert_eq!(error.to_string(), "the maximum is 65535");
        assert_eq!(read_number("5k", 9), Err(NumberError::NotANumber));
    }
}
