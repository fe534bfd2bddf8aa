//! Makes a new data directory with jobs from elsewhere (`founding`). `backup` copies a checkpoint, and `successor` makes a
//! new queue from it. `salvage` makes one from a damaged directory.

pub(crate) mod backup;
pub(crate) mod founding;
pub(crate) mod salvage;
pub(crate) mod successor;
