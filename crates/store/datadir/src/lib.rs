//! The data directory of a member, as one handle: [`Store`].
//!
//! `open` opens it. While the member runs, `upkeep` makes a `checkpoint` and cuts the log within the `space`
//! that it owns. `cold` moves jobs from memory to run files, and `compaction` has these compacted. `scrub` looks for
//! `damage`, and `repair` replaces damaged files with another member's. `rebuild` makes a new directory from a backup,
//! an import or a damaged one. `history` records starts and checkpoints for operators.
//!
//! This crate knows neither openraft nor links. The traits [`Host`] and [`Call`](checkpoint::snapshot::Call)
//! are what it needs of them.

mod applying;
mod byte_count;
mod checkpoint;
pub mod codec;
mod cold;
mod compaction;
mod damage;
mod downgrade_window;
mod error;
mod history;
mod host;
mod log_format;
mod open;
mod options;
mod read_budget;
mod rebuild;
pub mod repair;
mod scrub;
mod snapshot_source;
mod space;
mod state;
#[cfg(test)]
mod tests;
mod upkeep;
mod wait_budget;

pub use checkpoint::snapshot;
pub use damage::{Damage, DataFile, DirectoryFault, REPAIRS_MAX, Remedy, Restart};
pub use error::OpenError;
pub use history::{CheckpointMade, HISTORY_MAX, History, Start};
pub use host::Host;
pub use open::{FIRST_MEMBER, LogFound, Store};
pub use options::{Durability, OpenOptions};
pub use rebuild::backup::{BackupReader, CheckpointFiles, OpenFile};
pub use rebuild::founding::{first_member, found};
pub use rebuild::salvage::{Decode, Salvage, Salvaged};
pub use space::due::CheckpointLimits;
pub use space::gauges::{LogFigures, Room, StorageGauges};
pub use space::quorum_allowance::QuorumAllowance;
pub use state::{LeanRequest, SharedState, State};
pub use upkeep::Upkeep;
pub use wait_budget::WaitBudget;
