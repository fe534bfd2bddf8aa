//! Why an import has failed.

use std::io;
use std::path::PathBuf;

use crate::binlog::LogError;
use crate::transfer::TransferError;
use crate::transfer::unconfirmed::{INTERRUPTED_MOVE, INTERRUPTED_MOVE_ADVICE};
use beanpole_client::{ClientError, OptionsError};
use beanpole_datadir::OpenError;
use beanpole_wal::error::StorageError;

/// The name of the journal. It is in the working directory, because that of beanstalkd is only read.
pub(super) const JOURNAL: &str = "beanpole-import";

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
    /// The running server cannot be used.
    #[error(transparent)]
    Client(#[from] ClientError),
    /// The running server refused a command: its reply, which may be followed by the tube.
    #[error("the server answered {0}. {advice}, then repeat the command within ten minutes, in this directory", advice = advice(.0))]
    Refused(String),
    /// The running server has the staged jobs of an interrupted move, which puts could bring again.
    #[error(
        "the server answered {INTERRUPTED_MOVE}. {INTERRUPTED_MOVE_ADVICE}, then repeat the command within ten minutes, in \
         this directory"
    )]
    InterruptedMove,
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
    /// The working directory has the progress of an import of this binlog through that client address.
    #[error(
        "nothing was imported: the file beanpole-import records an earlier import of this binlog to {0}, whose jobs would \
         arrive twice. Continue it with --to {0}. If that was another queue, or no job has arrived, remove the file"
    )]
    BegunAtAddress(String),
    /// The server at this address cannot be the target of an import.
    #[error(
        "nothing was imported: {0} is an agent or a beanstalkd, or it requires a token. Run the command on a member or an \
         administrator's host, with --to but no address, or give it the client address of a beanpole server"
    )]
    NoImportTarget(String),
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
        Some("UNKNOWN_COMMAND" | "NOT_FOUND") => {
            "Grant the permission `put` and, for buried jobs, `work`"
        }
        Some("OUT_OF_MEMORY") => {
            "Raise the tube's max_jobs or max_reserved, or free memory or disk space"
        }
        _ => "Check its log",
    }
}
