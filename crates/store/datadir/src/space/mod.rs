//! The space on the disk. A server accepts a job only if it already owns the space to finish all its jobs, and it gives
//! back only space that it no longer needs.
//!
//! `lengths` decides how long the files for checkpoints are, and the `keeper` makes them so, along with those of the log.
//! `due` decides when a checkpoint or a purge has to free the log. The `gauges` admit puts, also by the `quorum_allowance`.

pub(crate) mod due;
pub(crate) mod gauges;
pub(crate) mod keeper;
mod lengths;
pub(crate) mod own_blocks;
pub(crate) mod quorum_allowance;
pub(crate) mod recent;
