//! Why a receiver refuses a request.

use super::messages::MessageError;
use crate::codec::DecodeError;
use crate::error::OpenError;
use beanpole_wal::checkpoint::Checkpoints;
use beanpole_wal::error::StorageError;
use beanpole_wal::wal::EntryId;

/// The space on the disk that a transfer leaves free, bytes.
pub(super) const ROOM_LEFT_BYTES: u64 = 16 << 20;

/// Makes room for `needed` more bytes of a snapshot, or refuses it. A snapshot is this member's next checkpoint, so it may
/// use the space of the spares. Blocks.
pub(super) fn make_room(checkpoints: &Checkpoints, needed: u64) -> Result<(), Refusal> {
    let bytes = needed.saturating_add(ROOM_LEFT_BYTES);
    let free = checkpoints.make_room(bytes);
    if free >= bytes { Ok(()) } else { Err(Refusal::NoRoom { needed, free }) }
}

#[derive(Debug, thiserror::Error)]
pub(super) enum Refusal {
    #[error(transparent)]
    Message(#[from] MessageError),
    #[error("the snapshot belongs to cluster {offered:032x}, this member to {ours:032x}")]
    ForeignCluster { offered: u128, ours: u128 },
    #[error("invalid snapshot size: {file_bytes} bytes of data and {meta_bytes} of metadata")]
    Size { file_bytes: u64, meta_bytes: usize },
    #[error("invalid snapshot metadata")]
    Meta(#[source] DecodeError),
    #[error("the snapshot is named {named}, but its metadata says log entry {described}")]
    Misnamed { named: u64, described: u64 },
    #[error(
        "the snapshot (entry {}, term {}) contradicts the applied state (entry {}, term {})",
        .offered.index,
        .offered.term,
        .applied.index,
        .applied.term
    )]
    Contradiction { offered: EntryId, applied: EntryId },
    #[error("another snapshot is being loaded")]
    Busy,
    #[error(
        "not enough free space: {free} bytes are free, the snapshot needs {needed} more and a \
         reserve of {ROOM_LEFT_BYTES}. Enlarge the volume, or delete any previous-N in the data directory"
    )]
    NoRoom { needed: u64, free: u64 },
    #[error("this transfer was superseded by another one")]
    Superseded,
    #[error("unexpected chunk of {length} bytes at offset {offset}: expected offset {expected}")]
    Misplaced { offset: u64, length: usize, expected: u64 },
    #[error("the chunk at {offset} was corrupted in transit")]
    ChunkDamaged { offset: u64 },
    #[error("incomplete snapshot: received {taken} of {file_bytes} bytes")]
    Incomplete { taken: u64, file_bytes: u64 },
    #[error("invalid Raft vote")]
    Vote(#[source] DecodeError),
    #[error("the sender is not a leader, or its term is older than the snapshot")]
    VoteTooOld,
    #[error("the received file does not match the announced snapshot")]
    NotAsOffered,
    #[error(transparent)]
    Storage(#[from] StorageError),
    #[error("received a chunk of a file that was not requested")]
    NotWanted,
    #[error("the snapshot cannot be loaded")]
    Load(#[from] OpenError),
    #[error("loading the snapshot was interrupted")]
    Task(#[from] tokio::task::JoinError),
}
