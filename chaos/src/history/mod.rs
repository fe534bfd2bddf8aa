//! What happened in a run: commands and replies, faults, and the state of members.
//!
//! `record` and `operations` define the lines of a history, and `file` writes and reads them.

mod file;
mod operations;
mod record;

pub use file::{FORMAT, HistoryError, write};
pub use operations::{Audit, Backup, Failover, Topic};
pub use record::{
    Body, Command, Fault, FaultState, Head, History, Line, Outcome, Phase, PhaseName, Record, Reply,
};
