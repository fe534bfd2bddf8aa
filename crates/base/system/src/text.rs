//! Reads text as editors save it, and writes bytes as text.

use data_encoding::{HEXLOWER, HEXLOWER_PERMISSIVE};
use encoding_rs::UTF_8;

/// A file is no text.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum NotText {
    /// It has the byte-order mark of UTF-16, and is damaged.
    Utf16,
    /// It is not UTF-8. This is its text with U+FFFD in place of the invalid bytes.
    Utf8(String),
}

/// Two lowercase hexadecimal digits for each byte.
pub fn hex(bytes: &[u8]) -> String {
    HEXLOWER.encode(bytes)
}

/// The reverse of [`hex`], which also accepts uppercase digits.
pub fn unhex(digits: impl AsRef<[u8]>) -> Option<Vec<u8>> {
    HEXLOWER_PERMISSIVE.decode(digits.as_ref()).ok()
}

/// The text of a file in UTF-8, or in UTF-16 with a byte-order mark.
///
/// # Errors
///
/// [`NotText`].
pub fn decode(bytes: &[u8]) -> Result<String, NotText> {
    match UTF_8.decode(bytes) {
        (text, _, false) => Ok(text.into_owned()),
        (text, encoding, true) if encoding == UTF_8 => Err(NotText::Utf8(text.into_owned())),
        _ => Err(NotText::Utf16),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A secret file counts as text or with all its bytes, so a change here would change secrets.
    #[test]
    fn only_one_byte_order_mark_is_removed_and_no_invalid_byte_passes() {
        let cases: [(&[u8], Result<&str, NotText>); 9] = [
            (b"a\0\r\n", Ok("a\0\r\n")),
            (b"\xEF\xBB\xBF\xEF\xBB\xBFa", Ok("\u{FEFF}a")),
            (b"\xEF\xBF\xBD", Ok("\u{FFFD}")),
            (b"\xFF\xFEa\0", Ok("a")),
            (b"\xFE\xFF\0a", Ok("a")),
            (b"\xFF\xFEa", Err(NotText::Utf16)),
            (b"\xFF\xFE\0\xD8a\0", Err(NotText::Utf16)),
            (b"\xFE\xFF\xD8\0", Err(NotText::Utf16)),
            (b"\xEF\xBB\xBFf\xFCr", Err(NotText::Utf8("f\u{FFFD}r".to_owned()))),
        ];
        for (bytes, expected) in cases {
            assert_eq!(decode(bytes), expected.map(str::to_owned), "{bytes:?}");
        }
    }
}
