//! Why a log cannot be read.

use std::io;
use std::path::{Path, PathBuf};

/// The log cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum LogError {
    /// There are no files of beanstalkd.
    #[error("{} contains no beanstalkd binlog (binlog.1, ..): pass the directory that beanstalkd uses with -b", .0.display())]
    NoLog(PathBuf),
    /// beanstalkd runs there.
    #[error("{} is in use by beanstalkd: stop it first", .0.display())]
    InUse(PathBuf),
    /// This is hardly a log.
    #[error("the binlog up to {} is damaged in more than {most} places: check the disk, and that this \
         is a beanstalkd binlog", path.display())]
    TooDamaged {
        /// The file that is read.
        path: PathBuf,
        /// So many are listed.
        most: usize,
    },
    /// The log has changed since it was surveyed.
    #[error("{}: the record at byte {offset} changed during the import: stop the process that writes \
         to it, or import a copy", path.display())]
    Changed {
        /// The file.
        path: PathBuf,
        /// The offset in it, bytes.
        offset: u64,
    },
    /// An error of the system.
    #[error("cannot {action} {}: {source}", path.display())]
    Io {
        /// What was tried.
        action: &'static str,
        /// With what.
        path: PathBuf,
        /// The error.
        source: io::Error,
    },
}

impl LogError {
    pub(super) fn io(action: &'static str, path: &Path) -> impl FnOnce(io::Error) -> Self {
        move |source| Self::Io { action, path: path.to_owned(), source }
    }
}
