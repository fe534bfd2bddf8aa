//! Checkpoints: immutable files with checksums, each named by the last applied index.
//!
//! The caller pushes records and never waits: when the background writer falls behind, records are
//! refused until it calls [`OnRoom`]. It writes a draft, syncs it, renames it, and reads the whole
//! file again before it reports the checkpoint. The newest two are kept. On a full disk, it overwrites one of the `spares`.
//! `incoming` receives
//! checkpoints from other members, and `remains` reads what is left of a damaged one.
//!
//! This module never decides which checkpoint to start from, because only the caller knows what the
//! log covers, and never removes a checkpoint because it is damaged.

mod content;
mod directory;
mod format;
mod incoming;
mod reader;
mod remains;
mod spares;
mod writer;

#[cfg(test)]
mod tests;

pub use self::directory::{Checkpoints, Choice, KEPT_MAX};
pub use self::format::{CheckpointHead, CheckpointInfo, IncomingId, META_BYTES_MAX, name};
pub use self::incoming::{FILE_BYTES_MIN, Incoming, IncomingTarget};
pub use self::reader::{CheckpointReader, any_cluster};
pub use self::remains::CheckpointRemains;
pub use self::spares::OwnedFiles;
pub use self::writer::{
    CheckpointWriter, NoRoom, OnFinished, OnRoom, PENDING_BYTES_MAX, RECORD_BYTES_MAX,
};
