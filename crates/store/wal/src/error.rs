//! Errors of a data directory.

use std::error::Error;
use std::fmt::{self, Display, Formatter};
use std::io;
use std::path::{Path, PathBuf};

use beanpole_system::disk::{is_full, is_shortage};

/// Linux's codes for a bad sector, a wrong checksum of the file system, and damaged metadata: EIO, EBADMSG and EUCLEAN.
const UNREADABLE: [i32; 3] = [5, 74, 117];

/// A file of a data directory is unusable, or a call of the system has failed.
#[derive(Debug)]
pub struct StorageError {
    /// The part of the directory.
    pub part: Part,
    /// The file, or the directory if the fault concerns all of it.
    pub path: PathBuf,
    /// What is wrong.
    pub fault: Fault,
}

/// The parts of a data directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Part {
    /// The lock and the identity.
    Directory,
    /// The log.
    Log,
    /// The checkpoints.
    Checkpoint,
    /// The run files, which hold cold jobs.
    Run,
}

/// What is wrong with a file or a directory.
#[derive(Debug)]
pub enum Fault {
    /// A call of the system has failed. After a write or a sync it is unknown what is on the disk.
    Io {
        /// The action, a verb.
        action: &'static str,
        /// The error of the system.
        source: io::Error,
    },
    /// The disk is too full for a change. Nothing was changed, and it can be tried again later.
    NoRoom {
        /// The action, a verb.
        action: &'static str,
    },
    /// The disk is too full to start.
    Full {
        /// The required space.
        needed_bytes: u64,
    },
    /// The file is damaged.
    Damaged {
        /// The position in the file, bytes.
        offset: u64,
        /// What is wrong there.
        why: String,
    },
    /// A file or directory that must exist is missing.
    Missing,
    /// The file was written by a newer version.
    UnknownVersion {
        /// The version in it.
        found: u32,
        /// The greatest version known here.
        known: u32,
    },
    /// The file belongs to another member or another cluster.
    Foreign {
        /// The member or cluster that opened it.
        expected: String,
        /// The member or cluster in the file.
        found: String,
    },
    /// Another process has locked the directory.
    Locked,
    /// The directory is empty or missing although `--must-exist` is set.
    Empty,
    /// The directory has a log of beanstalkd.
    OfBeanstalkd,
    /// The directory should be new, and has data.
    NotEmpty,
    /// The directory was being made from other data, and that was cut short.
    Unfinished,
    /// There is data, but no identity, so that its owner is unknown.
    NoIdentity {
        /// The data.
        part: PathBuf,
    },
    /// The requested entries were purged from the log.
    Purged {
        /// The first requested index.
        from: u64,
        /// The first index that is left.
        first: u64,
    },
    /// The thread that writes the file has ended, or its queue is full.
    NoWriter,
}

/// Adds the action and the file to an error of the system.
pub trait Context<T> {
    /// Wraps the error in a `Fault::Io`.
    ///
    /// # Errors
    /// The error, if there is one.
    fn context(self, part: Part, action: &'static str, path: &Path) -> Result<T, StorageError>;

    /// Like [`context`](Self::context), but a full disk becomes `Fault::NoRoom`: for changes that
    /// can be repeated. Never for a sync: after an error it is unknown what is on the disk.
    ///
    /// # Errors
    /// The error, if there is one.
    fn context_of_change(
        self,
        part: Part,
        action: &'static str,
        path: &Path,
    ) -> Result<T, StorageError>;
}

impl<T> Context<T> for io::Result<T> {
    fn context(self, part: Part, action: &'static str, path: &Path) -> Result<T, StorageError> {
        self.map_err(|source| part.fault(path, Fault::Io { action, source }))
    }

    fn context_of_change(
        self,
        part: Part,
        action: &'static str,
        path: &Path,
    ) -> Result<T, StorageError> {
        match self {
            Err(error) if is_full(&error) => Err(part.fault(path, Fault::NoRoom { action })),
            other => other.context(part, action, path),
        }
    }
}

impl Part {
    /// An error about a file of this part.
    pub fn fault(self, path: impl Into<PathBuf>, fault: Fault) -> StorageError {
        StorageError { part: self, path: path.into(), fault }
    }

    /// An error about a file that belongs to the cluster `found`.
    pub fn foreign(self, path: impl Into<PathBuf>, expected: u128, found: u128) -> StorageError {
        let name = |cluster| format!("cluster {cluster:032x}");
        self.fault(path, Fault::Foreign { expected: name(expected), found: name(found) })
    }

    /// An error about a file that is damaged at `offset`, in bytes.
    pub fn damaged(
        self,
        path: impl Into<PathBuf>,
        offset: u64,
        why: impl Into<String>,
    ) -> StorageError {
        self.fault(path, Fault::Damaged { offset, why: why.into() })
    }
}

impl StorageError {
    /// True if the disk was full. The call may succeed later.
    pub fn is_full(&self) -> bool {
        matches!(&self.fault, Fault::Io { source, .. } if is_full(source))
    }

    /// True if the process lacked descriptors or memory, which says nothing about the file.
    pub fn is_shortage(&self) -> bool {
        matches!(&self.fault, Fault::Io { source, .. } if is_shortage(source))
    }

    /// True if the file is damaged or missing.
    pub fn is_damage(&self) -> bool {
        matches!(self.fault, Fault::Damaged { .. } | Fault::Missing)
    }

    /// Like [`Self::is_damage`], and also true if the system cannot find the file or read its blocks.
    pub fn is_loss(&self) -> bool {
        let Fault::Io { action: "open" | "read", source } = &self.fault else {
            return self.is_damage();
        };
        matches!(source.kind(), io::ErrorKind::NotFound | io::ErrorKind::UnexpectedEof)
            || source.raw_os_error().is_some_and(|code| UNREADABLE.contains(&code))
    }
}

impl Display for StorageError {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let path = self.path.display();
        let kind = match self.part {
            Part::Directory | Part::Log => "",
            Part::Checkpoint => "checkpoint ",
            Part::Run => "run ",
        };
        match &self.fault {
            Fault::Io { action, .. } => write!(f, "cannot {action} {path}"),
            Fault::NoRoom { action } => write!(f, "not enough free space to {action} {path}"),
            Fault::Full { needed_bytes } => {
                write!(f, "not enough free space for {needed_bytes} bytes in {path}")
            }
            Fault::Damaged { offset, why } => {
                write!(f, "{kind}{path} is damaged at byte {offset}: {why}")
            }
            Fault::Missing if self.part == Part::Log => write!(
                f,
                "the write-ahead log is missing in {path}: put it back, or restore a backup"
            ),
            Fault::Missing => write!(f, "{kind}{path} is missing"),
            Fault::UnknownVersion { found, known } => write!(
                f,
                "{path} has format version {found}, but this beanpole supports at most {known}: \
                 start the newer release that wrote it; nothing was changed"
            ),
            Fault::Foreign { expected, found } => {
                write!(f, "{path} belongs to {found}, not to {expected}")
            }
            Fault::Locked => write!(f, "{path} is in use by another server"),
            Fault::Empty => write!(
                f,
                "{path} holds no data, and --must-exist is set: is the disk mounted? Start once without \
                 --must-exist to begin a new queue there"
            ),
            Fault::OfBeanstalkd => write!(
                f,
                "{path} contains a beanstalkd binlog: import its jobs into a new directory with \
                 `beanpole import --from {} --data-dir DIR`, and start there",
                beanpole_system::shell::word(&path)
            ),
            Fault::NotEmpty => {
                write!(f, "{path} already contains server data: choose another directory")
            }
            Fault::Unfinished => write!(
                f,
                "{path} is incomplete, because the command that created it was interrupted: \
                 repeat that command"
            ),
            Fault::NoIdentity { part } => write!(
                f,
                "{} exists, but {path} is missing: cannot tell which server the data belongs to",
                part.display()
            ),
            Fault::Purged { from, first } => {
                write!(f, "log entry {from} was purged: the oldest one is {first}")
            }
            Fault::NoWriter => write!(f, "the writer thread of {path} has stopped"),
        }
    }
}

impl Error for StorageError {
    fn source(&self) -> Option<&(dyn Error + 'static)> {
        match &self.fault {
            Fault::Io { source, .. } => Some(source),
            _ => None,
        }
    }
}
