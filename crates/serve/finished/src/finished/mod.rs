//! The records of deleted jobs.
//!
//! `block` encodes records, and `ring` keeps the newest blocks and knows which periods it lacks. `search` scans them,
//! and merges the results of several members.

mod block;
mod ring;
mod search;
#[cfg(test)]
mod tests;

pub(crate) use block::Block;
pub use block::{Ending, Record};
pub(crate) use ring::Coverage;
pub use ring::{Position, Ring, Snapshot};
pub use search::Search;
