//! The file that says what a backup has.

use std::io;
use std::path::Path;

use serde::{Deserialize, Serialize};

use super::error::{BackupError, NOTE, failed};
use beanpole_protocol::admin::SealedKeys;
use beanpole_system::disk::{Disk, RealDisk, read_small_file};

/// The version of the format. A newer one is refused.
pub(super) const VERSION: u32 = 1;

/// The longest note that is read, bytes.
pub(super) const BYTES_MAX: u64 = 256 << 10;

/// What a backup has.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct BackupNote {
    /// The version of the format.
    pub(super) version: u32,
    /// The cluster it was made of, 32 hexadecimal digits.
    pub(super) cluster: String,
    /// The last entry in it.
    pub(super) entry: u64,
    /// Everything that clients were told before this moment is in it, milliseconds since 1970.
    pub(super) complete_to_ms: u64,
    /// Whether a majority has confirmed that. If not, later changes may be missing.
    pub(super) is_confirmed: bool,
    /// The cluster's own time, by which delays run, nanoseconds.
    pub(super) now_nanos: u64,
    /// When it was that time by the wall clock, milliseconds since 1970.
    pub(super) now_at_ms: u64,
    /// The cluster's keys, if `cluster create` has made it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) keys: Option<SealedKeys>,
    /// See [`Identity::has_old_rules`](beanpole_wal::identity::Identity::has_old_rules).
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) has_old_rules: bool,
}

impl BackupNote {
    pub(super) fn bytes(&self) -> Vec<u8> {
        let mut bytes = serde_json::to_vec_pretty(self).expect("it has only numbers and text");
        bytes.push(b'\n');
        bytes
    }

    pub(super) fn read(dir: &Path) -> Result<Self, BackupError> {
        let path = dir.join(NOTE);
        let read = read_small_file(&path, BYTES_MAX);
        let file = read.map_err(|source| missing(dir, source))?;
        let note: Self = serde_json::from_slice(&file.bytes)
            .map_err(|source| BackupError::BadNote { path: path.clone(), source })?;
        match note.version {
            VERSION => Ok(note),
            found => Err(BackupError::Newer { path, found }),
        }
    }
}

/// A directory of backups must not be reported as an incomplete one, which an operator would delete.
fn missing(dir: &Path, source: io::Error) -> BackupError {
    let inner = RealDisk.list(dir).unwrap_or_default().into_iter().map(|name| dir.join(name));
    let backups = inner.filter(|it| it.join(NOTE).exists());
    match backups.max_by_key(|it| BackupNote::read(it).map(|note| note.complete_to_ms).ok()) {
        None => BackupError::NoNote { dir: dir.to_owned(), source },
        Some(newest) => failed("use", dir)(io::Error::other(format!(
            "it contains backups. Name one of them, such as {}, or restore with --newest",
            newest.display()
        ))),
    }
}

/// Reads the id of a cluster.
pub(super) fn cluster(digits: &str) -> Result<u128, BackupError> {
    u128::from_str_radix(digits, 16).map_err(|_| BackupError::Cluster(digits.to_owned()))
}
