//! The replicated log. Only this crate names openraft.
//!
//! The path of an op: the [`Outbox`] numbers it, `proposer` packs it into an entry, `log_store` stores
//! the entry, and `state_machine` applies it to the `replica`, which tells the [`SessionHost`]. A
//! read goes through `reads`, which asks the leader whether the queue is up to date.
//!
//! `node` starts and stops everything over a [`Store`](beanpole_datadir::Store), and `cluster` has what
//! involves other members. The rules behind it, without
//! openraft, are in [`beanpole_coordination`].
//!
//! `types` and `runtime` configure openraft, and `roles` watches it. `encoding` has the bytes of entries, which do
//! not depend on it. `offload` keeps large ones off the main thread.

mod cluster;
mod encoding;
mod entry_sizes;
mod failures;
mod log_store;
mod logged_credentials;
mod missed_runs;
mod node;
mod observer;
mod offload;
mod operated;
mod placeholders;
mod planted;
mod proposer;
mod reads;
mod replica;
mod replicated_log;
mod roles;
mod runtime;
mod state_machine;
#[cfg(test)]
mod tests;
mod tube_times;
mod types;
mod wall_times;

pub use beanpole_coordination::crowding::Crowding;
pub use beanpole_coordination::early::Scope;
use beanpole_coordination::session_host;
pub use beanpole_coordination::{Lease, LeaseState, Outbox, OwnIncarnation, Signature, Timing};
pub use beanpole_datadir::{
    CheckpointLimits, Durability, FIRST_MEMBER, LogFigures, OpenError, OpenOptions, StorageGauges,
    first_member,
};
pub use beanpole_wal::wal::SyncPolicy;
pub use cluster::{
    Administration, Delegate, MemberFigures, MemberHealth, REPAIR_WAIT_MAX, Refusal, invited, until,
};
pub use encoding::{DecodeError, batch, member_addresses, recode_entry};
pub use failures::FailureFigures;
pub use node::{ClusterOptions, Ended, Node, Opened, StartError};
pub use proposer::Stopped;
pub use reads::ReadRequests;
pub use session_host::{ReadId, SessionHost};
pub use tube_times::TubeTimes;
