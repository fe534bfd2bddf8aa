//! Why a data directory cannot be used.

use std::io::ErrorKind;
use std::path::PathBuf;

use beanpole_queue::RestoreError;
use beanpole_system::disk::may_pass;
use beanpole_wal::error::{Fault, Part, StorageError};

use crate::codec::DecodeError;

/// The data directory cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    /// One of its files cannot be used, or it belongs to another member.
    #[error(transparent)]
    Storage(#[from] StorageError),
    /// The records of an undamaged checkpoint contradict each other.
    #[error("checkpoint {index} cannot be restored: {source}")]
    Restore {
        /// Its last entry.
        index: u64,
        /// The contradiction.
        source: RestoreError,
    },
    /// Applying an entry has panicked.
    #[error(
        "cannot apply log entry {index} because of a bug in beanpole. If this happens at every start, \
         salvage the jobs with `beanpole recover --from DIR --to NEW --until {index}`"
    )]
    Apply {
        /// The entry.
        index: u64,
    },
    /// A recovery cannot stop before this entry.
    #[error(
        "cannot recover until log entry {index}: it is not in the log, or no usable checkpoint precedes \
         it. Check the index, or restore a backup"
    )]
    Until {
        /// The entry.
        index: u64,
    },
    /// A record cannot be decoded.
    #[error(transparent)]
    Decode(#[from] DecodeError),
    /// Entries are missing that no checkpoint covers.
    #[error(
        "the log begins after entry {purged}, but the newest usable checkpoint ends at {checkpoint}"
    )]
    Gap {
        /// The last entry that was purged.
        purged: u64,
        /// The last entry of the newest usable checkpoint, or 0.
        checkpoint: u64,
    },
    /// The list of run files in a checkpoint is not valid.
    #[error("a checkpoint has an invalid list of run files")]
    RunState,
    /// A part of the directory is missing.
    #[error("{} is missing from the data directory: put it back, or restore a backup", .0.display())]
    Missing(PathBuf),
    /// A thread could not be started.
    #[error("cannot start a thread: {0}")]
    Thread(std::io::Error),
}

impl OpenError {
    /// True if a file does not exist.
    pub fn is_missing(&self) -> bool {
        let Self::Storage(StorageError { fault, .. }) = self else { return false };
        match fault {
            Fault::Missing => true,
            Fault::Io { source, .. } => source.kind() == ErrorKind::NotFound,
            _ => false,
        }
    }

    /// True if a checkpoint or a run file is at fault, so that another member's would help.
    pub fn is_repairable(&self) -> bool {
        match self {
            Self::Storage(error) => {
                matches!(error.part, Part::Checkpoint | Part::Run) && error.is_loss()
            }
            Self::Restore { .. } | Self::Gap { .. } | Self::RunState | Self::Missing(_) => true,
            Self::Apply { .. } | Self::Until { .. } | Self::Decode(_) | Self::Thread(_) => false,
        }
    }

    /// True if a part of the log or the vote is lost, so that the member must never vote under its id again.
    pub fn is_damaged_log(&self) -> bool {
        matches!(self, Self::Storage(error) if error.part == Part::Log && error.is_loss())
    }

    /// True if any file is damaged or lost.
    pub fn is_damage(&self) -> bool {
        let is_any_file = matches!(self, Self::Storage(error) if error.is_damage() || matches!(error.fault, Fault::NoIdentity { .. }));
        is_any_file || self.is_repairable() || self.is_damaged_log()
    }

    /// True if a file is damaged or missing, or its records make no sense. An error of the disk does not count.
    pub(crate) fn is_invalid_data(&self) -> bool {
        match self {
            Self::Storage(error) => error.is_damage(),
            error => matches!(error, Self::Decode(_) | Self::RunState | Self::Restore { .. }),
        }
    }

    /// True if the directory is at fault, so that another start would fail in the same way.
    pub fn is_about_the_directory(&self) -> bool {
        match self {
            Self::Thread(_) | Self::Storage(StorageError { fault: Fault::NoWriter, .. }) => false,
            Self::Storage(error @ StorageError { part, fault: Fault::Io { source, .. }, .. }) => {
                // The lock and the identity come first, so the disk works if only a later file cannot be read.
                !may_pass(source) || (*part != Part::Directory && error.is_loss())
            }
            _ => !self.is_for_room(),
        }
    }

    /// True if the disk is full: the directory is fine, and a later start may succeed.
    pub fn is_for_room(&self) -> bool {
        let Self::Storage(error) = self else { return false };
        error.is_full() || matches!(error.fault, Fault::Full { .. } | Fault::NoRoom { .. })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_start_gives_up_only_for_an_error_that_cannot_pass() {
        let cases = [
            ("EROFS", 30, Part::Directory, "open", false),
            ("EROFS", 30, Part::Log, "open", false),
            ("ESTALE", 116, Part::Run, "read", false),
            ("ENOTCONN", 107, Part::Directory, "list", false),
            ("EUCLEAN", 117, Part::Directory, "open", false),
            ("ENOSPC", 28, Part::Log, "write", false),
            ("EMFILE", 24, Part::Checkpoint, "open", false),
            ("EIO", 5, Part::Directory, "read", false),
            ("EIO", 5, Part::Log, "sync", false),
            ("EIO", 5, Part::Log, "read", true),
            ("EACCES", 13, Part::Directory, "open", true),
            ("ENOTDIR", 20, Part::Directory, "create", true),
        ];
        for (name, code, part, action, is_final) in cases {
            let source = std::io::Error::from_raw_os_error(code);
            let error = OpenError::from(part.fault("/data", Fault::Io { action, source }));
            assert_eq!(error.is_about_the_directory(), is_final, "{name} at {action} of {part:?}");
        }
    }
}
