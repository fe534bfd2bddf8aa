//! Who a client says it is, with the token that proves it.

use std::fmt;

use crate::tube_name::is_name_byte;

/// How the line begins with which a client says who it is. Only the first line of a connection can.
pub const GREETING: &[u8] = b"auth ";

/// The answer to a token that is right.
pub const AUTHORIZED: &[u8] = b"AUTHORIZED\r\n";

/// The answer to one that is wrong. The connection ends.
pub const DENIED: &[u8] = b"DENIED\r\n";

/// The longest name, and the longest token, in bytes.
const LENGTH_MAX: usize = 100;

/// A name and its token, each 1 to 100 bytes of `A-Z a-z 0-9 - + / ; . $ _ ( )`. Never shown in full.
#[derive(Clone, PartialEq, Eq)]
pub struct Credentials {
    name: Box<str>,
    token: Box<str>,
}

/// These bytes are no name with a token.
#[derive(Debug, thiserror::Error, PartialEq, Eq)]
#[error("invalid credentials: expected `NAME TOKEN`, each 1 to 100 bytes of A-Za-z0-9-+/;.$_()")]
pub struct InvalidCredentials;

impl Credentials {
    /// Reads `NAME TOKEN`.
    ///
    /// # Errors
    ///
    /// [`InvalidCredentials`].
    pub fn new(bytes: &[u8]) -> Result<Self, InvalidCredentials> {
        let text = std::str::from_utf8(bytes).map_err(|_| InvalidCredentials)?;
        let (name, token) = text.split_once(' ').ok_or(InvalidCredentials)?;
        let is_good = |word: &str| {
            (1..=LENGTH_MAX).contains(&word.len()) && word.as_bytes().iter().all(is_name_byte)
        };
        if !is_good(name) || !is_good(token) {
            return Err(InvalidCredentials);
        }
        Ok(Self { name: name.into(), token: token.into() })
    }

    /// The line that a client sends.
    #[must_use]
    pub fn line(&self) -> Vec<u8> {
        let Self { name, token } = self;
        [GREETING, name.as_bytes(), b" ", token.as_bytes(), b"\r\n"].concat()
    }

    /// The name.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    /// The token.
    #[must_use]
    pub fn token(&self) -> &str {
        &self.token
    }
}

impl fmt::Debug for Credentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Credentials({})", self.name)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn credentials_are_two_words_and_show_no_token() {
        let read = Credentials::new(b"billing 3f9a").expect("two words");
        assert_eq!((read.name(), read.token()), ("billing", "3f9a"));
        assert_eq!(format!("{read:?}"), "Credentials(billing)");
        assert_eq!(read.line(), b"auth billing 3f9a\r\n");
        let long = [b"a ", &[b'x'; LENGTH_MAX + 1][..]].concat();
        for wrong in [&b""[..], b"a", b"a ", b" b", b"a b c", b"a  b", b"a b\r", b"a:b c", &long] {
            assert_eq!(Credentials::new(wrong), Err(InvalidCredentials));
        }
    }
}
