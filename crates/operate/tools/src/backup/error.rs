//! The errors of a backup.

use std::io;
use std::path::{Path, PathBuf};

use beanpole_admin::AskError;
use beanpole_datadir::OpenError;

/// The name of the file that says what a backup has.
pub(super) const NOTE: &str = "backup.json";

/// Why there is no backup, or it cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum BackupError {
    /// No data directory is given.
    #[error("no server specified: pass --config FILE or --data-dir DIR, or set BEANPOLE_DATA_DIR")]
    NoDirectory,
    /// The member does not answer.
    #[error(transparent)]
    Ask(#[from] AskError),
    /// A server can start in the directory.
    #[error("nothing is damaged in {}: start a server there. If it cannot apply a log entry, pass --until INDEX", .0.display())]
    NotDamaged(PathBuf),
    /// The new directory would be in the old one, in which nothing may change.
    #[error("{} is inside the source directory: choose another destination", .0.display())]
    Inside(PathBuf),
    /// The operator has not confirmed that jobs may be missing.
    #[error(
        "this member has all writes acknowledged before {at} UTC. Later jobs may be missing, and \
         jobs that were deleted later may return. If the other members are permanently lost, \
         repeat the command with --confirm {word}"
    )]
    NotConfirmed {
        /// Up to when the member is complete.
        at: String,
        /// The word that confirms it.
        word: String,
    },
    /// The member refuses.
    #[error("the member refuses the backup: {0}")]
    Refused(beanpole_admin::Refused),
    /// A file of the member or of the backup cannot be used.
    #[error(transparent)]
    Open(#[from] OpenError),
    /// The directory for the backup has files.
    #[error("{} is not empty: choose a new directory. To keep several backups in one, pass --keep N to `backup`", .0.display())]
    NotEmpty(PathBuf),
    /// The backup cannot be written.
    #[error("cannot {action} {}: {source}", path.display())]
    Io {
        /// What was tried.
        action: &'static str,
        /// With what.
        path: PathBuf,
        /// What the system said.
        source: io::Error,
    },
    /// There is no note in the directory.
    #[error("{} is not a complete backup: cannot read {} in it: {source}", dir.display(), NOTE)]
    NoNote {
        /// The directory.
        dir: PathBuf,
        /// What the system said.
        source: io::Error,
    },
    /// The note cannot be read.
    #[error("{} is damaged: {source}", path.display())]
    BadNote {
        /// The note.
        path: PathBuf,
        /// What is wrong with it.
        source: serde_json::Error,
    },
    /// A newer beanpole made the backup.
    #[error("{} has version {found}, which is unsupported: use a newer beanpole", path.display())]
    Newer {
        /// The note.
        path: PathBuf,
        /// Its version.
        found: u32,
    },
    /// The id of the cluster cannot be read.
    #[error("invalid cluster id {0:?}")]
    Cluster(String),
}

/// The error for an `action` on `path` that has failed.
pub(super) fn failed(action: &'static str, path: &Path) -> impl FnOnce(io::Error) -> BackupError {
    let path = path.to_owned();
    move |source| BackupError::Io { action, path, source }
}
