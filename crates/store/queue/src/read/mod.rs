//! Queries that do not change the state: statistics, listings, memory estimates and invariants.
//!
//! Queries do not go through the log. A caller that needs a linearizable result first waits until its
//! member has applied the read index.

pub(crate) mod commands;
pub(crate) mod failed;
mod hung;
mod invariants;
pub(crate) mod listing;
pub(crate) mod pools;
pub(crate) mod search;
pub(crate) mod tables;
mod transfers;
pub(crate) mod walk;
