//! Why an import has failed.

use std::io;
use std::path::PathBuf;

use crate::binlog::LogError;
use crate::transfer::TransferError;
use beanpole_datadir::OpenError;
use beanpole_wal::error::StorageError;

/// Why an import has failed.
#[derive(Debug, thiserror::Error)]
pub enum ImportError {
    /// The log of beanstalkd cannot be read.
    #[error(transparent)]
    Log(#[from] LogError),
    /// Records are lost.
    #[error(
        "nothing was imported: the binlog is damaged in {0} places. Pass --skip-damaged to import the \
         rest and save the damaged bytes to a file"
    )]
    Damaged(usize),
    /// A body is longer than beanpole takes.
    #[error("job {id} has {bytes} bytes, but the maximum is {most}: delete it in beanstalkd first")]
    TooLarge {
        /// The job.
        id: u64,
        /// Its length.
        bytes: u64,
        /// The greatest length.
        most: u64,
    },
    /// The data directory cannot be made.
    #[error(transparent)]
    Store(#[from] OpenError),
    /// The damaged bytes cannot be kept.
    #[error("cannot save the damaged records to {}", path.display())]
    Keep {
        /// The file for them.
        path: PathBuf,
        /// The error.
        source: io::Error,
    },
    /// The binlog has changed since an earlier import.
    #[error(
        "nothing was imported: this binlog resembles one that was imported before, wholly or in part. If it is from \
         the same server, beanstalkd has changed its jobs since: repeat the import from an unchanged copy. If it is from \
         another server, or to import all of its jobs again, pass --allow-duplicates"
    )]
    Changed,
    /// An unfinished move has staged these jobs of the binlog.
    #[error(
        "nothing was imported: an interrupted move has staged jobs of this binlog, which would arrive twice. Their ids: {0}. \
         Start beanstalkd on the binlog again, without workers, and repeat that move instead. To import them all the same, \
         pass --allow-duplicates"
    )]
    StagedByMove(String),
    /// `move --resume` has published these jobs of the binlog.
    #[error(
        "nothing was imported: `move --resume` has already delivered jobs of this binlog. Their ids: {0}. Start \
         beanstalkd on the binlog, without workers, and delete them there. To import them again, pass --allow-duplicates"
    )]
    DeliveredByMove(String),
    /// The caller may not stage jobs.
    #[error(
        "nothing was imported: --to needs the permission admin. Run the command on a member, or as an administrator"
    )]
    NoAdministrator,
    /// The staged transfer has failed.
    #[error(transparent)]
    Transfer(#[from] TransferError),
    /// The output cannot be printed.
    #[error("cannot write the output")]
    Print(#[source] io::Error),
}

impl ImportError {
    /// True if the data directory is at fault.
    pub fn is_about_the_directory(&self) -> bool {
        matches!(self, Self::Store(error) if error.is_about_the_directory())
    }
}

impl From<StorageError> for ImportError {
    fn from(error: StorageError) -> Self {
        Self::Store(error.into())
    }
}
