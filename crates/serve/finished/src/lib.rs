//! What a member remembers for operators: the jobs that were deleted, and the series of the console's graphs.
//!
//! None of this is replicated state, and no job depends on it. `finished` keeps and searches the records of jobs,
//! `series` keeps the graphs, and `file` saves both at a clean shutdown.

pub mod file;
mod finished;
mod series;

pub use finished::{Ending, Position, Record, Ring, Search, Snapshot};
pub use series::History;
