//! The token of a session.

use std::fmt;

use bytes::BytesMut;

/// 128 random bits that name a session. Whoever knows them can attach to it, so only
/// [`Token::as_bytes`] and the wire show them.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub struct Token([u8; 16]);

impl Token {
    /// Makes a token of these bytes, which must be random.
    #[must_use]
    pub const fn new(bytes: [u8; 16]) -> Self {
        Self(bytes)
    }

    /// Its bytes.
    #[must_use]
    pub const fn as_bytes(&self) -> &[u8; 16] {
        &self.0
    }

    /// Reads 32 lower-case hexadecimal digits.
    pub(super) fn from_hex(text: &[u8]) -> Option<Self> {
        let number = u128::from_str_radix(str::from_utf8(text).ok()?, 16).ok()?;
        Some(Self(number.to_be_bytes())).filter(|token| token.hex().as_bytes() == text)
    }

    pub(super) fn push_hex(&self, output: &mut BytesMut) {
        output.extend_from_slice(self.hex().as_bytes());
    }

    fn hex(&self) -> String {
        format!("{:032x}", u128::from_be_bytes(self.0))
    }
}

impl fmt::Debug for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Token(..)")
    }
}
