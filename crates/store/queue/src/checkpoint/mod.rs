//! Converts the state to [`Record`](crate::Record)s and back. A checkpoint is also the Raft snapshot.
//!
//! `export` produces the records while entries are being applied. `restore` validates them and
//! derives the indexes, within the memory limit that `loading` enforces. `verification` runs the same
//! checks without keeping the state.

mod export;
pub(crate) mod loading;
mod restore;
mod shaping;
mod verification;
