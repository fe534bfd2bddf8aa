//! Why an import has failed.

use std::io;
use std::path::PathBuf;

use crate::binlog::LogError;
use crate::transfer::Failure;
use crate::transfer::unconfirmed::{INTERRUPTED_MOVE, INTERRUPTED_MOVE_ADVICE};
use beanpole_client::{ClientError, OptionsError};
use beanpole_datadir::OpenError;
use beanpole_wal::error::StorageError;

/// The name of the journal. It is in the working directory, because that of beanstalkd is only read.
pub(super) const JOURNAL: &str = "beanpole-import";

/// Nothing was imported.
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
    /// The running server cannot be used.
    #[error(transparent)]
    Client(#[from] ClientError),
    /// The running server refused a command: its reply, which may be followed by the tube.
    #[error("the server answered {0}. {advice}, then repeat the command within ten minutes, in this directory", advice = advice(.0))]
    Refused(String),
    /// A job is longer than the running server accepts.
    #[error(
        "a job exceeds the server's size limit: restart it with a larger -z, and repeat the command in this directory"
    )]
    TooBig,
    /// The runtime cannot be started.
    #[error("cannot start the runtime")]
    Runtime(#[source] io::Error),
    /// The journal cannot be read or written.
    #[error("cannot read or write the progress file {JOURNAL} in the working directory")]
    Journal(#[source] io::Error),
    /// The journal is that of another import.
    #[error(
        "the file {JOURNAL} in the working directory belongs to an import with another server or binlog: \
         remove it, or use another directory. The import then starts from the first job, so a target that was recovered \
         or restored gets the jobs that it has kept a second time"
    )]
    OtherJournal,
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

impl From<ImportError> for Failure<ImportError> {
    fn from(error: ImportError) -> Self {
        Self::Command(error)
    }
}

impl From<OptionsError> for ImportError {
    fn from(error: OptionsError) -> Self {
        Self::Client(error.into())
    }
}

impl From<StorageError> for ImportError {
    fn from(error: StorageError) -> Self {
        Self::Store(error.into())
    }
}

/// What the operator can do about a refusal.
fn advice(reply: &str) -> &'static str {
    match reply.split(' ').next() {
        _ if reply == INTERRUPTED_MOVE => INTERRUPTED_MOVE_ADVICE,
        Some("UNKNOWN_COMMAND" | "NOT_FOUND") => {
            "Grant the permission `put` and, for buried jobs, `work`"
        }
        Some("OUT_OF_MEMORY") => {
            "Raise the tube's max_jobs or max_reserved, or free memory or disk space"
        }
        _ => "Check its log",
    }
}
