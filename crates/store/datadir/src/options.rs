//! The options with which a store is opened.

use std::path::PathBuf;
use std::sync::Arc;

use beanpole_system::clock::Clock;
use beanpole_system::disk::Disk;
use beanpole_system::memory::Memory;
use beanpole_wal::Owner;
use beanpole_wal::wal::SyncPolicy;

use crate::space::due::CheckpointLimits;

/// Where jobs are stored.
#[derive(Clone)]
pub enum Durability {
    /// In memory: they are lost when the process ends.
    Memory,
    /// In a data directory.
    Disk {
        /// The file system.
        disk: Arc<dyn Disk>,
        /// The data directory.
        dir: PathBuf,
        /// Refuse an empty directory.
        must_exist: bool,
        /// When the log is synced.
        sync: SyncPolicy,
        /// The largest file of the log, bytes.
        segment_size_max: u64,
        /// The space that puts leave free, bytes.
        free_min: u64,
    },
}

/// How to open a store.
#[derive(Clone)]
pub struct OpenOptions {
    /// Where jobs are stored.
    pub durability: Durability,
    /// The machine's clocks.
    pub clock: Arc<dyn Clock>,
    /// The owner of an empty directory: the first member of a new cluster, or the member as which
    /// this process joins one.
    pub newcomer: Owner,
    /// When a checkpoint is due.
    pub checkpoints: CheckpointLimits,
    /// The memory for hot jobs, bytes; others go to run files. `None` for no limit.
    pub hot_bytes_max: Option<u64>,
    /// The memory budget of the process.
    pub memory: Arc<Memory>,
}
