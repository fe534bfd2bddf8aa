//! Reads certificates and keys as people save them: PEM with anything around it.

use std::path::{Path, PathBuf};

use beanpole_system::disk::{SmallFile, read_small_file};
use beanpole_system::text::{NotText, decode};
use rustls::pki_types::pem::{self, PemObject};

/// The largest file that is read, bytes. A list of revoked certificates may be long.
const FILE_BYTES_MAX: u64 = 4 << 20;

/// What PEM calls the beginning of a section.
const BEGINS: &str = "-----BEGIN ";

/// What is wrong with a file.
#[derive(Debug, thiserror::Error)]
#[error("{}: {why}", path.display())]
pub struct FileError {
    /// The file.
    pub path: PathBuf,
    /// The cause.
    pub why: String,
}

impl FileError {
    pub(super) fn new(path: &Path, why: impl ToString) -> Self {
        Self { path: path.to_owned(), why: why.to_string() }
    }
}

/// A file that was read.
#[derive(Debug)]
pub(super) struct PemFile<'a> {
    pub(super) path: &'a Path,
    pub(super) text: String,
    /// Its permission bits.
    pub(super) mode: u32,
}

impl<'a> PemFile<'a> {
    pub(super) fn read(path: &'a Path) -> Result<Self, FileError> {
        let file = read_small_file(path, FILE_BYTES_MAX);
        let SmallFile { bytes, mode, .. } = file.map_err(|error| FileError::new(path, error))?;
        let text = match decode(&bytes) {
            // The notes around the sections may have any encoding.
            Ok(text) | Err(NotText::Utf8(text)) => text,
            Err(NotText::Utf16) => return Err(FileError::new(path, "invalid UTF-16")),
        };
        Ok(Self { path, text, mode })
    }

    /// Everything of one kind in the file. `wanted` names it in the error.
    pub(super) fn all<T: PemObject>(&self, wanted: &str) -> Result<Vec<T>, FileError> {
        let why = match T::pem_slice_iter(self.text.as_bytes()).collect::<Result<Vec<T>, _>>() {
            Ok(found) if !found.is_empty() => return Ok(found),
            _ if self.has_encrypted_key() => {
                "the file contains an encrypted private key, which is \
                not supported: remove the passphrase with `openssl pkey -in FILE -out NEW`"
                    .to_owned()
            }
            Ok(_) if self.text.trim().is_empty() => {
                format!("the file is empty: expected a {wanted}")
            }
            Ok(_) if !self.text.contains(BEGINS) => format!(
                "invalid {wanted}: expected PEM, but there is no BEGIN line; openssl converts a DER file with -inform DER"
            ),
            Ok(_) => format!("expected a {wanted}, found {}", self.labels().join(", ")),
            Err(pem::Error::MissingSectionEnd { .. }) => {
                "invalid PEM: an END line is missing; the file may be truncated".to_owned()
            }
            Err(pem::Error::IllegalSectionStart { .. }) => {
                "invalid PEM: expected a line break after the BEGIN marker".to_owned()
            }
            Err(error) => format!("invalid PEM: {error}"),
        };
        Err(self.error(why))
    }

    /// The error for contents that cannot be parsed as `wanted`.
    pub(super) fn invalid(&self, wanted: &str) -> FileError {
        self.error(format!("invalid {wanted}: the file is corrupt"))
    }

    pub(super) fn error(&self, why: impl ToString) -> FileError {
        FileError::new(self.path, why)
    }

    /// Recognizes PKCS #8, and OpenSSL's traditional format.
    fn has_encrypted_key(&self) -> bool {
        self.text.contains("BEGIN ENCRYPTED PRIVATE KEY")
            || self.text.contains("Proc-Type: 4,ENCRYPTED")
    }

    /// What the sections of the file are called.
    fn labels(&self) -> Vec<String> {
        let label = |line: &str| {
            Some(line.split_once(BEGINS)?.1.trim_end().trim_end_matches('-').to_owned())
        };
        self.text.lines().filter_map(label).collect()
    }
}
