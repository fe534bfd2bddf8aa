//! Reads certificates and keys as people save them: PEM with anything around it, or DER.

use std::path::{Path, PathBuf};

use beanpole_system::disk::{SmallFile, read_small_file};
use beanpole_system::text::decode;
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
    pub(super) bytes: Vec<u8>,
    /// Its permission bits.
    pub(super) mode: u32,
}

impl<'a> PemFile<'a> {
    pub(super) fn read(path: &'a Path) -> Result<Self, FileError> {
        let file = read_small_file(path, FILE_BYTES_MAX);
        let SmallFile { bytes, mode, .. } = file.map_err(|error| FileError::new(path, error))?;
        // What is not text may be DER.
        let bytes = decode(&bytes).map_or(bytes, String::into_bytes);
        Ok(Self { path, bytes, mode })
    }

    /// Everything of one kind in the file. `wanted` names it in the error.
    pub(super) fn all<T>(&self, wanted: &str) -> Result<Vec<T>, FileError>
    where
        T: PemObject + TryFrom<Vec<u8>>,
    {
        if self.bytes.trim_ascii().is_empty() {
            return Err(self.error(format!("the file is empty: expected a {wanted}")));
        }
        let labels = self.labels();
        if labels.is_empty() {
            let whole = T::try_from(self.bytes.clone());
            return whole.map(|it| vec![it]).map_err(|_| self.invalid(wanted));
        }
        let why = match T::pem_slice_iter(&self.bytes).collect::<Result<Vec<T>, _>>() {
            Ok(found) if !found.is_empty() => return Ok(found),
            _ if self.has_encrypted_key() => {
                "the file contains an encrypted private key, which is \
                not supported: remove the passphrase with `openssl pkey -in FILE -out NEW`"
                    .to_owned()
            }
            Ok(_) => format!("expected a {wanted}, found {}", labels.join(", ")),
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
        self.error(format!("invalid {wanted}: the file is corrupt, or not in PEM or DER format"))
    }

    pub(super) fn error(&self, why: impl ToString) -> FileError {
        FileError::new(self.path, why)
    }

    /// Recognizes PKCS #8, and OpenSSL's traditional format.
    fn has_encrypted_key(&self) -> bool {
        let text = String::from_utf8_lossy(&self.bytes);
        text.contains("BEGIN ENCRYPTED PRIVATE KEY") || text.contains("Proc-Type: 4,ENCRYPTED")
    }

    /// What the sections of the file are called.
    fn labels(&self) -> Vec<String> {
        let text = String::from_utf8_lossy(&self.bytes);
        let label =
            |line: &str| Some(line.trim().strip_prefix(BEGINS)?.trim_end_matches('-').to_owned());
        text.lines().filter_map(label).collect()
    }
}
