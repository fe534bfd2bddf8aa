//! Makes a new queue of a data directory that a start refuses, and changes nothing there.
//!
//! `inspection` finds what is damaged, and from where to begin. If there is a checkpoint whose records can all be read,
//! `replay` applies the log to it as a start does, up to the first entry that is missing. If there is none, `records`
//! takes each job that can be read. From entries whose outcomes are uncertain it takes the puts.

mod inspection;
mod records;
mod replay;

pub use inspection::{Decode, Salvage};
pub use records::Salvaged;
