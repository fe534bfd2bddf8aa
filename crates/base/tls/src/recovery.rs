//! The files that make a host a member of its cluster, and the recovery key that encrypts them for a backup.
//!
//! The key is derived from those files. It therefore needs no storage, is the same on all members, and changes
//! exactly when the CA key or the cluster secret does.

use std::collections::BTreeMap;
use std::fmt;
use std::io::ErrorKind;
use std::path::Path;

use beanpole_system::disk::read_small_file;
use beanpole_system::text::{hex, unhex};
use sha2::{Digest, Sha256};

use super::lineage;
use super::pem::FileError;
use super::sealing::SealingKey;

const CA: &str = "ca.pem";
const CA_KEY: &str = "ca.key";
const SECRET: &str = "secret";
const TOKENS: &str = "tokens";

/// The files in a member's credentials directory that a backup contains, if they exist. No other is restored.
const SEALED: &[&str] = &[CA, CA_KEY, SECRET, KeyFiles::GENERATION, TOKENS];

/// The most bytes of all files together, so that they fit into an admin message in hexadecimal.
const BYTES_MAX: usize = 56 << 10;

const PREFIX: &str = "beanpole-recovery-";
const ID_BYTES: usize = 4;

/// The shared files of a member's credentials directory.
#[derive(Clone, PartialEq, Eq)]
pub struct KeyFiles(BTreeMap<&'static str, String>);

/// Decrypts the [`KeyFiles`] in a backup.
#[derive(Clone)]
pub struct RecoveryKey(SealingKey);

impl KeyFiles {
    /// The directory of these files, in a data directory.
    pub const DIRECTORY: &str = "credentials";
    /// The file with the cluster's generation in decimal. The first generation, 0, needs none.
    pub const GENERATION: &str = "generation";

    /// Reads those of the member with this data directory; `None` if it has no CA key and secret there. A
    /// tokens file that is unreadable or does not fit is left out, because the keys matter more.
    ///
    /// # Errors
    ///
    /// A file cannot be read, or is too large.
    pub fn read(data_dir: &Path) -> Result<Option<Self>, FileError> {
        Self::read_with_tokens(data_dir, None)
    }

    /// Like [`Self::read`], for a member whose tokens file may be elsewhere.
    ///
    /// # Errors
    ///
    /// As [`Self::read`].
    pub fn read_with_tokens(
        data_dir: &Path,
        tokens: Option<&Path>,
    ) -> Result<Option<Self>, FileError> {
        let (dir, mut files) = (data_dir.join(Self::DIRECTORY), BTreeMap::new());
        let mut room = BYTES_MAX;
        for name in SEALED {
            match find(tokens.filter(|_| *name == TOKENS).unwrap_or(&dir.join(name)), room) {
                Ok(None) => {}
                Ok(Some(text)) => {
                    room -= text.len();
                    files.insert(*name, text);
                }
                Err(error) if *name == TOKENS => {
                    tracing::warn!(target: "beanpole", "backups lack the tokens file: {error}");
                }
                Err(error) => return Err(error),
            }
        }
        Ok(Self::complete(files))
    }

    /// The generation that is stored in the directory `dir`, of a member's credentials or of a profile.
    ///
    /// # Errors
    ///
    /// The file cannot be read, or is not a number.
    pub fn generation_in(dir: &Path) -> Result<u64, FileError> {
        let path = dir.join(Self::GENERATION);
        let parsed = find(&path, BYTES_MAX)?.map_or(Ok(0), |text| text.trim().parse());
        parsed.map_err(|_| FileError::new(&path, "invalid generation: expected a number"))
    }

    /// The names and contents.
    pub fn files(&self) -> impl Iterator<Item = (&str, &str)> {
        self.0.iter().map(|(name, text)| (*name, text.as_str()))
    }

    /// Whether the tokens file is among them.
    pub fn has_tokens(&self) -> bool {
        self.0.contains_key(TOKENS)
    }

    /// Replaces the cluster secret.
    #[must_use]
    pub fn with_secret(mut self, secret: &str) -> Self {
        self.0.insert(SECRET, secret.to_owned());
        self
    }

    /// The certificate of the CA.
    pub fn ca(&self) -> &str {
        self.0.get(CA).map_or("", String::as_str)
    }

    /// Those of the CAs that rotations have replaced with it.
    pub fn former_cas(&self) -> impl Iterator<Item = &str> {
        lineage::predecessors(&self.0[CA_KEY])
    }

    /// The key that [`Self::seal`] uses.
    pub fn recovery_key(&self) -> RecoveryKey {
        RecoveryKey::derive(&self.0[CA_KEY], &self.0[SECRET])
    }

    /// Encrypts the files for a backup of `cluster`, in hexadecimal.
    pub fn seal(&self, cluster: &str) -> String {
        let file = |(name, text): (&str, &str)| format!("{name} {}\n{text}", text.len());
        self.recovery_key().0.seal(self.files().map(file).collect(), cluster)
    }

    /// Decrypts what [`Self::seal`] has returned; `None` if the key is wrong or anything was changed.
    pub fn unseal(sealed: &str, cluster: &str, key: &RecoveryKey) -> Option<Self> {
        let opened = key.0.open(sealed, cluster)?;
        let (mut rest, mut files) = (opened.as_str(), BTreeMap::new());
        while let Some((head, tail)) = rest.split_once('\n') {
            let (name, length) = head.split_once(' ')?;
            let (text, tail) = tail.split_at_checked(length.parse().ok()?)?;
            files.extend(SEALED.iter().find(|it| **it == name).map(|it| (*it, text.to_owned())));
            rest = tail;
        }
        Self::complete(files)
    }

    fn complete(files: BTreeMap<&'static str, String>) -> Option<Self> {
        (files.contains_key(CA_KEY) && files.contains_key(SECRET)).then_some(Self(files))
    }
}

impl RecoveryKey {
    /// The key of the cluster with this CA key and secret, as they are in their files.
    pub fn derive(ca_key: &str, secret: &str) -> Self {
        let input = format!("{}\n{}", ca_key.trim(), secret.trim());
        Self(SealingKey::derive(PREFIX, &input, "backup"))
    }

    /// Reads what [`Self::reveal`] has returned; `None` if it is something else, or mistyped.
    pub fn parse(text: &str) -> Option<Self> {
        let (id, digits) = text.strip_prefix(PREFIX)?.split_once('-')?;
        let key = Self(SealingKey(unhex(digits)?.try_into().ok()?));
        key.id().eq_ignore_ascii_case(id).then_some(key)
    }

    /// Whether a word is meant as a key, rather than as the name of a file.
    pub fn is_meant_by(word: &str) -> bool {
        word.starts_with(PREFIX)
    }

    /// Names the key without revealing it, and is its checksum.
    pub fn id(&self) -> String {
        hex(&Sha256::digest(self.0.0)[..ID_BYTES])
    }

    /// The key as text, for its owner.
    pub fn reveal(&self) -> String {
        format!("{PREFIX}{}-{}", self.id(), hex(&self.0.0))
    }
}

impl fmt::Debug for KeyFiles {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.0.keys()).finish()
    }
}

impl fmt::Debug for RecoveryKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("RecoveryKey").field(&self.id()).finish()
    }
}

fn find(path: &Path, bytes_max: usize) -> Result<Option<String>, FileError> {
    match read_small_file(path, bytes_max as u64) {
        Ok(file) => String::from_utf8(file.bytes).map(Some).map_err(|it| FileError::new(path, it)),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        Err(error) => Err(FileError::new(path, error)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn files(secret: &str) -> KeyFiles {
        let files = [(CA_KEY, "line 1\nline 2\n"), (SECRET, secret), ("tokens", "")];
        KeyFiles(files.map(|(name, text)| (name, text.to_owned())).into())
    }

    #[test]
    fn sealed_files_open_only_unchanged_with_their_key_and_cluster() {
        let (own, other) = (files("one"), files("two"));
        let (sealed, key) = (own.seal("c1"), own.recovery_key());
        assert_eq!(KeyFiles::unseal(&sealed, "c1", &key), Some(own.clone()));
        assert_ne!(own.seal("c1"), sealed, "each has its own nonce");
        assert_eq!(KeyFiles::unseal(&sealed, "c2", &key), None);
        assert_eq!(KeyFiles::unseal(&sealed, "c1", &other.recovery_key()), None);
        for at in 0..sealed.len() {
            let mut changed = sealed.clone();
            changed.replace_range(at..=at, if &sealed[at..=at] == "0" { "1" } else { "0" });
            assert_eq!(KeyFiles::unseal(&changed, "c1", &key), None);
            assert_eq!(KeyFiles::unseal(&sealed[..at], "c1", &key), None);
        }
    }

    #[test]
    fn the_derivation_never_changes_and_a_typing_error_is_noticed() {
        let text = files("one").recovery_key().reveal();
        // Computed with Python's hmac and hashlib.
        assert_eq!(
            text,
            "beanpole-recovery-4d867b76-f56983c4431cbd464e223d9f1a50a71bb0a434a4b876ec38226819e7eee8073e"
        );
        assert_eq!(RecoveryKey::parse(&text).map(|it| it.reveal()), Some(text.clone()));
        for at in 0..text.len() {
            let mut changed = text.clone();
            changed.replace_range(at..=at, if &text[at..=at] == "0" { "1" } else { "0" });
            assert!(RecoveryKey::parse(&changed).is_none(), "{changed}");
        }
    }
}
