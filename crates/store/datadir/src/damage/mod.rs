//! What a member knows about damage to its checkpoints, run files and log.
//!
//! `files` names and verifies those files, `suspects` has the ones to verify at once, and `ledger` remembers what was
//! found. `unreadable` remembers the jobs without a body. `remedy` decides what helps. The modules `scrub` and `repair` do the work. `outdated` asks for a repair
//! of files that are intact, but in the way of a snapshot.

mod files;
mod ledger;
mod outdated;
mod remedy;
mod small_file;
mod suspects;
mod unreadable;

pub use files::DataFile;
pub(crate) use files::{DataFiles, STEP_BYTES};
pub use ledger::{Damage, DirectoryFault, REPAIRS_MAX, Restart};
pub use remedy::Remedy;
pub(crate) use remedy::Use;
pub(crate) use unreadable::JOBS_MAX;
pub use unreadable::{Standing, UnreadableJobs};
