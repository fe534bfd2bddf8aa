//! The entries of a set: runs with untaken records, files that are needed, and records in them.

use std::sync::Arc;

use bytes::Bytes;

use super::record::{BodyPointer, Group, Place};
use super::run::Run;
use super::state::Live;
use super::tombstones::Tombstones;

/// An untaken record. It stays valid for `RunSet::take` if a compaction moves the record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Found {
    /// The sort key.
    pub place: Place,
    /// The caller's metadata.
    pub facts: Bytes,
    /// The location of the body.
    pub body: BodyPointer,
    pub(super) handle: Handle,
}

/// Identifies a record by the serial of its run and its ordinal there.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Handle {
    pub(super) serial: u64,
    pub(super) ordinal: u32,
}

/// A run with untaken records.
pub(super) struct ActiveRun {
    pub(super) run: Arc<Run>,
    pub(super) tombstones: Tombstones,
}

/// A file with untaken records or bodies that are needed.
pub(super) struct NeededFile {
    pub(super) run: Arc<Run>,
    pub(super) live: Live,
    /// The serial of its run, if it has untaken records.
    pub(super) serial: Option<u64>,
}

impl ActiveRun {
    /// Whether the run may have records of a group.
    pub(super) fn may_have(&self, group: Group) -> bool {
        self.run.first.group <= group && group <= self.run.last.group
    }
}
