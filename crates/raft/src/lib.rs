//! The replicated log. Only this crate and [`beanpole_entries`] name openraft.
//!
//! The path of an op: the [`Outbox`] numbers it, `proposer` packs it into an entry, `log_store` stores
//! the entry, and `state_machine` applies it to the `replica`, which tells the [`SessionHost`]. A
//! read goes through `reads`, which asks the leader whether the queue is up to date.
//!
//! `node` starts and stops everything over a [`Store`](beanpole_store::Store), and `cluster` has what
//! involves other members. The rules behind it, without
//! openraft, are in [`beanpole_member`].

mod cluster;
mod log_store;
mod node;
mod operated;
mod proposer;
mod reads;
mod replica;
mod state_machine;
#[cfg(test)]
mod tests;

pub use beanpole_entries::encoding::{DecodeError, batch, recode_entry};
use beanpole_entries::{encoding, types};
pub use beanpole_member::early::Scope;
use beanpole_member::session_host;
pub use beanpole_member::{Lease, LeaseState, Outbox, OwnIncarnation, Signature, Timing};
pub use beanpole_storage::wal::SyncPolicy;
pub use beanpole_store::{
    CheckpointLimits, Durability, FIRST_MEMBER, LogFigures, OpenError, OpenOptions, StorageGauges,
    first_member,
};
pub use cluster::join::invited;
pub use cluster::{Administration, MemberFigures};
pub use node::{ClusterOptions, Ended, Node, Opened, StartError};
pub use proposer::Stopped;
pub use reads::ReadRequests;
pub use session_host::{Ask, SessionHost};
