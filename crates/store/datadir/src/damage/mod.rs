//! What a member knows about damage to its checkpoints, run files and log.
//!
//! `files` names and verifies those files, `suspects` has the ones to verify at once, and `ledger` remembers what was
//! found. `remedy` decides what helps. The modules `scrub` and `repair` do the work.

mod files;
mod ledger;
mod remedy;
mod small_file;
mod suspects;

pub use files::DataFile;
pub(crate) use files::{DataFiles, STEP_BYTES};
pub use ledger::{Damage, DirectoryFault, REPAIRS_MAX, Restart};
pub use remedy::Remedy;
pub(crate) use remedy::Use;
