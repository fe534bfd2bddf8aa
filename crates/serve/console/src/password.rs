//! The password of the console.

use std::fmt;
use std::path::{Path, PathBuf};

use sha2::{Digest, Sha256};
use subtle::ConstantTimeEq;

use beanpole_system::disk::read_small_file;
use beanpole_system::text::decode;

/// The largest file, bytes.
const FILE_BYTES_MAX: u64 = 64 << 10;

/// The file cannot be used.
#[derive(Debug, thiserror::Error)]
#[error("console_password: {}: {why}", path.display())]
pub struct PasswordError {
    path: PathBuf,
    why: String,
}

/// The hash of the password, so that a comparison takes the same time for each guess.
#[derive(Clone)]
pub struct Password([u8; 32]);

impl Password {
    /// Reads the first line of a file. White space around it does not count.
    ///
    /// # Errors
    ///
    /// [`PasswordError`], also if the line is empty.
    pub fn read(path: &Path) -> Result<Self, PasswordError> {
        let failed = |why| PasswordError { path: path.to_owned(), why };
        let file =
            read_small_file(path, FILE_BYTES_MAX).map_err(|error| failed(error.to_string()))?;
        let text = decode(&file.bytes)
            .map_err(|_| failed("invalid encoding: expected UTF-8".to_owned()))?;
        match text.lines().next().map(str::trim) {
            None | Some("") => {
                Err(failed("the first line is empty: expected the password".to_owned()))
            }
            Some(password) => Ok(Self::of(password)),
        }
    }

    fn of(text: &str) -> Self {
        Self(Sha256::digest(text).into())
    }

    /// Whether this is the password.
    pub(super) fn is(&self, typed: &str) -> bool {
        Self::of(typed.trim()).0.ct_eq(&self.0).into()
    }
}

impl fmt::Debug for Password {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Password")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(contents: &[u8]) -> Result<Password, String> {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let path = dir.path().join("password");
        std::fs::write(&path, contents).expect("it can be written");
        Password::read(&path).map_err(|error| error.to_string())
    }

    #[test]
    fn the_first_line_is_the_password_without_white_space_around_it() {
        for contents in ["s3 cret\n", "\u{feff} s3 cret\t\r\nold\n", "s3 cret"] {
            let password = read(contents.as_bytes()).expect("a good file");
            assert!(password.is("s3 cret") && password.is(" s3 cret "), "{contents:?}");
            assert!(!password.is("s3  cret") && !password.is("") && !password.is("old"));
        }
    }

    #[test]
    fn a_file_without_a_password_is_refused_by_name() {
        for contents in [&b""[..], b"\nsecret", b"  \n", b"\xff\xfe\x00"] {
            let error = read(contents).expect_err("no password");
            assert!(error.starts_with("console_password: /"), "{error}");
        }
        let error = Password::read(Path::new("/nowhere/password")).expect_err("no file");
        assert!(error.to_string().contains("/nowhere/password"), "{error}");
    }
}
