//! The messages between the sender of a snapshot and the receiver: a byte for the version, then
//! postcard.

use bytes::Bytes;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::codec::{self, Vote};
use beanpole_wal::checkpoint::IncomingId;

/// The first byte of every message.
const VERSION: u8 = 1;

/// A message that cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum MessageError {
    /// The message has no bytes.
    #[error("empty message")]
    Empty,
    /// The other member uses another version of the messages.
    #[error("unsupported message version {found}: expected {VERSION}")]
    UnknownVersion {
        /// The version.
        found: u8,
    },
    /// The rest does not parse.
    #[error(transparent)]
    Malformed(#[from] codec::DecodeError),
}

/// From the sender.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Request {
    /// Begins a transfer.
    Offer(Offer),
    /// A part of the checkpoint.
    Chunk(Chunk),
    /// All files were sent: install the snapshot. Repeated while the receiver works on it.
    Finish {
        /// As in [`Answer::Have`].
        transfer: u64,
        /// The sender's vote.
        vote: Bytes,
    },
    /// The checkpoint, or the last run file, was sent: asks for the next run file that is wanted.
    Next {
        /// As in [`Answer::Have`].
        transfer: u64,
    },
    /// A part of the run file that was asked for.
    RunChunk {
        /// Its uid.
        run: u128,
        chunk: Chunk,
    },
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Offer {
    pub(super) cluster: u128,
    pub(super) index: u64,
    pub(super) file_bytes: u64,
    pub(super) file_crc: u32,
    /// The encoded [`SnapshotMeta`](crate::codec::SnapshotMeta).
    pub(super) meta: Bytes,
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Chunk {
    /// As in [`Answer::Have`].
    pub(super) transfer: u64,
    pub(super) offset: u64,
    pub(super) crc: u32,
    pub(super) bytes: Bytes,
}

/// From the receiver.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Answer {
    /// To an [`Offer`]: send the checkpoint.
    Have {
        /// The number of this transfer. A later offer ends it.
        transfer: u64,
        /// The length of the part that is here already.
        bytes: u64,
    },
    /// To a [`Chunk`]: it was written or buffered.
    Taken {
        /// The length of the file here now.
        bytes: u64,
    },
    /// To `Finish` or `Next`: ask again, the receiver is not done yet.
    Working {
        /// Only grows while the receiver makes progress.
        progress: u64,
    },
    /// To `Finish`: the snapshot is installed.
    Installed {
        /// The receiver's vote.
        answer: Bytes,
    },
    /// To any request.
    Refused { why: String },
    /// To `Next`: send this run file.
    Wanted {
        /// Its uid.
        run: u128,
        file_bytes: u64,
        /// The length of the part that is here already.
        bytes: u64,
    },
    /// To `Next`: all run files are here.
    Complete,
}

impl Chunk {
    pub(super) fn new(transfer: u64, offset: u64, bytes: Bytes) -> Self {
        Self { transfer, offset, crc: crc32fast::hash(&bytes), bytes }
    }
}

impl Offer {
    pub(super) fn id(&self) -> IncomingId {
        let Self { cluster, index, file_bytes, file_crc, .. } = *self;
        IncomingId { cluster, index, file_bytes, file_crc }
    }
}

/// The answer to the sender after openraft has installed the snapshot, with its `vote`.
pub fn installed(vote: &Vote) -> Vec<u8> {
    encode(&Answer::Installed { answer: codec::bytes(vote).into() })
}

/// The answer to the sender if a request is refused.
pub fn refused(why: &dyn std::fmt::Display) -> Vec<u8> {
    encode(&Answer::Refused { why: why.to_string() })
}

pub(super) fn encode<T: Serialize>(message: &T) -> Vec<u8> {
    let mut bytes = vec![VERSION];
    codec::append(message, &mut bytes);
    bytes
}

pub(super) fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, MessageError> {
    match bytes.split_first() {
        None => Err(MessageError::Empty),
        Some((&VERSION, rest)) => Ok(codec::decode("snapshot message", rest)?),
        Some((&found, _)) => Err(MessageError::UnknownVersion { found }),
    }
}

#[cfg(test)]
mod golden;
