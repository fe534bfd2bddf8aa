//! The data directory of a member, as one handle: [`Store`].
//!
//! `open` opens it, `restore` builds the state from a checkpoint, and `founding` makes a directory with
//! jobs from elsewhere. While the member runs,
//! `upkeep` makes checkpoints and cuts the log (`checkpointing`) within the free space on the disk
//! (`space`). `cold` moves jobs from memory to run files, and `compaction` has these compacted.
//! `snapshot` sends a checkpoint to another member and receives one. `backup` copies one, and `successor` makes a
//! new queue from it. `salvage` makes one from a damaged directory. `history` records starts and
//! checkpoints for operators. `scrub` looks for `damage`, and `repair` replaces damaged files with another member's.
//!
//! This crate knows neither openraft nor links. The traits [`Host`] and [`Call`](snapshot::Call)
//! are what it needs of them.

mod applying;
mod backup;
mod checkpoint_due;
mod checkpointing;
pub mod codec;
mod cold;
mod compaction;
mod damage;
mod downgrade_window;
mod error;
mod founding;
mod history;
mod host;
mod listed;
mod loaded_snapshot;
mod log_format;
mod open;
mod options;
mod quorum_allowance;
mod read_budget;
pub mod repair;
mod restore;
mod salvage;
mod scrub;
pub mod snapshot;
mod snapshot_source;
mod space;
mod state;
mod successor;
#[cfg(test)]
mod tests;
mod upkeep;
mod wait_budget;

pub use backup::{BackupReader, CheckpointFiles, OpenFile};
pub use checkpoint_due::CheckpointLimits;
pub use damage::{Damage, DataFile, REPAIRS_MAX, Remedy, Restart};
pub use error::OpenError;
pub use founding::{first_member, found};
pub use history::{CheckpointMade, HISTORY_MAX, History, Start};
pub use host::Host;
pub use open::{FIRST_MEMBER, LogFound, Store};
pub use options::{Durability, OpenOptions};
pub use quorum_allowance::QuorumAllowance;
pub use salvage::{Decode, Salvage, Salvaged};
pub use space::{LogFigures, StorageGauges};
pub use state::{SharedState, State};
pub use upkeep::Upkeep;
pub use wait_budget::WaitBudget;
