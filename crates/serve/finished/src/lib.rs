//! What a member remembers for operators: the jobs that were deleted, and the series of the console's graphs.
//!
//! None of this is replicated state, and no job depends on it. `finished` keeps and searches the records of jobs,
//! `series` keeps the graphs, and `file` saves both at a clean shutdown.
//!
//! - **Each deletion is recorded once, or lies in a known gap.** The ring remembers its position in the log, and
//!   ignores what a replay repeats. A checkpoint or snapshot beyond that position opens a gap. A member asks the others
//!   for its gaps when it answers, and copies no records.
//! - **A search never runs on the main thread.** Records are in immutable blocks of 32 KiB, which the blocking pool
//!   scans. A block also has the offset of the wall clock, because logical time stops without a leader
//!   (`crates/cluster/raft/src/wall_times.rs`). The log does not store that offset, so a replay that spans several
//!   outages can misdate records by their length.
//! - **The graphs use the replicated counters,** so a member that was away fills its series with the points of the
//!   others.
//! - **The file is optional.** It has the newest blocks first, so any beginning of it is usable. A shutdown writes for
//!   at most 3 s, and takes at most a quarter of the disk space that is free for jobs.

pub mod file;
mod finished;
mod series;

pub use finished::{Ending, Position, Record, Ring, Search, Snapshot};
pub use series::History;
