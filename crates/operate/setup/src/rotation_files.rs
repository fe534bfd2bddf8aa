//! The files that a key rotation changes in a member's credentials directory.
//!
//! [`ROTATION`] has the new keys and the step. It is written first, and the other files follow from it, so an
//! interrupted step is simply repeated. The files that the settings name keep the old keys until the last step.

use std::path::{Path, PathBuf};

use super::configuration::{CA, CA_KEY, KEY, SECRET};
use super::error::SetupError;
use super::files::Directory;
use beanpole_protocol::admin::NewKeys;
use beanpole_tls::{FileError, KeyFiles, new_key};

pub(crate) const ROTATION: &str = "rotation";

/// The member's own next key. A copy of its disk must not be able to use its next certificate.
const NEXT_KEY: &str = "rotation.key";

/// The key files of a member that `create` or `join` has set up.
#[derive(Debug)]
pub struct RotationFiles(Directory);

impl RotationFiles {
    /// `None` unless the paths of the CA, its key, the member's key and the secret are those that the set-up writes.
    pub fn at(paths: [&Path; 4]) -> Option<Self> {
        let dir = paths[0].parent().filter(|dir| dir.ends_with(KeyFiles::DIRECTORY))?;
        let expected: [PathBuf; 4] = [CA, CA_KEY, KEY, SECRET].map(|name| dir.join(name));
        (expected == paths).then(|| Self(Directory(dir.to_owned())))
    }

    /// The keys of an unfinished rotation.
    ///
    /// # Errors
    ///
    /// Their file cannot be read.
    pub fn pending(&self) -> Result<Option<NewKeys>, FileError> {
        let invalid = |why: String| FileError { path: self.0.path(ROTATION), why };
        let text = self.0.find(ROTATION).map_err(|error| invalid(error.to_string()))?;
        // The parser's message would quote the keys.
        text.map(|text| {
            toml::from_str(&text).map_err(|_| invalid("the file is corrupt".to_owned()))
        })
        .transpose()
    }

    /// Records a step before it is taken. `are_new` says that these keys have not been saved before.
    ///
    /// # Errors
    ///
    /// A file cannot be written, and the step is not recorded.
    pub fn save(&self, keys: &NewKeys, are_new: bool) -> Result<(), SetupError> {
        let text = toml::to_string(keys).map_err(|error| SetupError::Invalid(error.to_string()))?;
        if are_new {
            self.0.write(NEXT_KEY, &new_key())?;
        }
        self.0.write(ROTATION, &text)
    }

    /// Puts the member's next key before its present one. Either certificate can then be loaded, because two files
    /// cannot be replaced at once.
    ///
    /// # Errors
    ///
    /// A file cannot be read or written.
    pub fn prefer_next_key(&self) -> Result<(), SetupError> {
        let (next, present) = (self.0.keep(NEXT_KEY, || Ok(new_key()))?, self.0.read(KEY)?);
        if present.starts_with(&next) { Ok(()) } else { self.0.write(KEY, &(next + &present)) }
    }

    /// Overwrites the old keys. The member's certificate must be for its next key.
    ///
    /// # Errors
    ///
    /// A file cannot be read or written.
    pub fn install(&self, keys: &NewKeys) -> Result<(), SetupError> {
        let own = self.0.read(NEXT_KEY)?;
        let files =
            [(KEY, &own), (CA, &keys.ca), (CA_KEY, &keys.ca_key.0), (SECRET, &keys.secret.0)];
        files.into_iter().try_for_each(|(name, text)| self.0.write(name, text))
    }

    /// Ends the rotation.
    ///
    /// # Errors
    ///
    /// A file cannot be removed.
    pub fn finish(&self) -> Result<(), SetupError> {
        self.0.remove(ROTATION)?;
        self.0.remove(NEXT_KEY)
    }
}
