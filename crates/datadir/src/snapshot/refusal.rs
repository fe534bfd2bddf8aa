//! Why a receiver refuses a request.

use super::messages::MessageError;
use crate::codec::DecodeError;
use crate::error::OpenError;
use beanpole_storage::error::StorageError;
use beanpole_storage::wal::EntryId;

/// The space on the disk that a transfer leaves free, bytes.
pub(super) const ROOM_LEFT_BYTES: u64 = 16 << 20;

#[derive(Debug, thiserror::Error)]
pub(super) enum Refusal {
    #[error(transparent)]
    Message(#[from] MessageError),
    #[error("the snapshot is of cluster {offered:032x}, this member is of {ours:032x}")]
    ForeignCluster { offered: u128, ours: u128 },
    #[error("no snapshot has {file_bytes} bytes and {meta_bytes} of description")]
    Size { file_bytes: u64, meta_bytes: usize },
    #[error("the snapshot's description is not valid")]
    Meta(#[source] DecodeError),
    #[error("the snapshot named {named} is of entry {described}")]
    Misnamed { named: u64, described: u64 },
    #[error("the snapshot ({offered:?}) contradicts what has been applied here ({applied:?})")]
    Contradiction { offered: EntryId, applied: EntryId },
    #[error("another snapshot is being loaded")]
    Busy,
    #[error(
        "not enough free space: {free} bytes are free, the snapshot needs {needed} more and a \
         reserve of {ROOM_LEFT_BYTES}"
    )]
    NoRoom { needed: u64, free: u64 },
    #[error("this transfer was ended by another one")]
    Superseded,
    #[error("a chunk of {length} bytes at {offset}, when {expected} bytes are there")]
    Misplaced { offset: u64, length: usize, expected: u64 },
    #[error("the chunk at {offset} was corrupted in transit")]
    ChunkDamaged { offset: u64 },
    #[error("only {taken} of {file_bytes} bytes are there")]
    Incomplete { taken: u64, file_bytes: u64 },
    #[error("the vote is not valid")]
    Vote(#[source] DecodeError),
    #[error("the snapshot is newer than the vote of its sender, or that leads nobody")]
    VoteTooOld,
    #[error("the file is not the one that was offered")]
    NotAsOffered,
    #[error(transparent)]
    Storage(#[from] StorageError),
    #[error("a chunk of a file that was not asked for")]
    NotWanted,
    #[error("the snapshot cannot be loaded")]
    Load(#[from] OpenError),
    #[error("loading has ended without a result")]
    Task(#[from] tokio::task::JoinError),
}
