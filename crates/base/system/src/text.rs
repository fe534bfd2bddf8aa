//! Reads text as editors save it, and writes bytes as text.

/// A file is no text.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NotText {
    /// It has the byte-order mark of UTF-16, and is damaged.
    Utf16,
    /// It is not UTF-8 from this byte on.
    Utf8(usize),
}

/// Two lowercase hexadecimal digits for each byte.
pub fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

/// The text of a file in UTF-8, or in UTF-16 with a byte-order mark.
///
/// # Errors
///
/// [`NotText`].
pub fn decode(bytes: &[u8]) -> Result<String, NotText> {
    let utf16 = |bytes: &[u8], unit: fn([u8; 2]) -> u16| {
        let (pairs, rest) = bytes.as_chunks();
        let text = String::from_utf16(&pairs.iter().copied().map(unit).collect::<Vec<_>>());
        text.ok().filter(|_| rest.is_empty()).ok_or(NotText::Utf16)
    };
    let utf8 = |bytes: &[u8]| {
        let text = str::from_utf8(bytes).map_err(|error| NotText::Utf8(error.valid_up_to()))?;
        Ok(text.to_owned())
    };
    match bytes {
        [0xFF, 0xFE, rest @ ..] => utf16(rest, u16::from_le_bytes),
        [0xFE, 0xFF, rest @ ..] => utf16(rest, u16::from_be_bytes),
        [0xEF, 0xBB, 0xBF, rest @ ..] => utf8(rest),
        _ => utf8(bytes),
    }
}
