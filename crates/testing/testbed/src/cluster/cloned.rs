//! The process of a cloned member.

use std::fs;

use tempfile::TempDir;

use crate::Process;

/// A second process with the identity of a member. Killed when dropped.
#[derive(Debug)]
pub struct ClonedMember {
    pub(super) process: Process,
    pub(super) snapshot: TempDir,
}

impl ClonedMember {
    /// Whether its process has exited.
    pub fn has_exited(&mut self) -> bool {
        self.process.ended().is_some()
    }

    /// Its output.
    pub fn log(&self) -> String {
        fs::read_to_string(self.snapshot.path().join("log")).unwrap_or_default()
    }
}
