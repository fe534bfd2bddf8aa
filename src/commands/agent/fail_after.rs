//! The value of `--fail-after`, which `--join` saves in the state directory.

use std::io::ErrorKind;
use std::path::Path;
use std::time::Duration;

use crate::commands::values::seconds_up_to;
use beanpole_setup::{SetupError, replace_private};
use beanpole_system::disk::read_small_file;

const FILE: &str = "fail-after";
const FILE_BYTES_MAX: u64 = 256;
const OFF: &str = "off";

/// After this long without a member, waiting connections are closed anyway.
const SECONDS_MAX: u32 = 45;

/// `None` if the agent waits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct FailAfter(pub(super) Option<Duration>);

impl Default for FailAfter {
    fn default() -> Self {
        Self(Some(Duration::from_secs(5)))
    }
}

impl FailAfter {
    pub(super) fn parse(text: &str) -> Result<Self, String> {
        if text == OFF {
            return Ok(Self(None));
        }
        let seconds = seconds_up_to::<SECONDS_MAX>(text);
        let seconds = seconds
            .map_err(|_| format!("expected a duration from 1s to {SECONDS_MAX}s, or {OFF}"))?;
        Ok(Self(Some(Duration::from_secs(seconds))))
    }

    pub(super) fn saved_in(dir: &Path) -> Result<Self, SetupError> {
        let path = dir.join(FILE);
        let saved = match read_small_file(&path, FILE_BYTES_MAX) {
            Ok(file) => Self::parse(String::from_utf8_lossy(&file.bytes).trim()),
            Err(error) if error.kind() == ErrorKind::NotFound || !path.exists() => {
                Ok(Self::default())
            }
            Err(error) => Err(error.to_string()),
        };
        saved.map_err(|why| SetupError::Invalid(format!("{}: {why}", path.display())))
    }

    /// A repetition writes nothing, because the directory may be read-only.
    pub(super) fn save_in(self, dir: &Path) -> Result<(), SetupError> {
        if Self::saved_in(dir).is_ok_and(|saved| saved == self) {
            return Ok(());
        }
        let text = self.0.map_or(OFF.to_owned(), |it| format!("{}s", it.as_secs()));
        replace_private(&dir.join(FILE), &format!("{text}\n"))
    }
}
