//! The indexes over jobs, and the movement of jobs between memory and the cold store.
//!
//! A job is *hot* if it is in memory, and *cold* if it has been evicted. Each member evicts
//! independently, so no outcome or digest may depend on which jobs are hot.

pub(crate) mod bytes;
pub(crate) mod cold;
pub(crate) mod jobs;
mod recall;
