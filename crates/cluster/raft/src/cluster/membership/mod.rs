//! Changes of the Raft configuration, and of the level that the members have in common.
//!
//! A new node waits in [`join`] until the leader adds it as a learner in [`add_member`]. Once
//! [`catch_up`] finds its lag small enough, [`reconfiguration`] promotes it. That module also
//! removes members and transfers leadership. [`force_single`] recovers from the loss of one of two
//! voters, and [`level`] enables new features after a rolling upgrade.

mod add_member;
mod catch_up;
mod floor;
mod force_single;
pub(super) mod join;
pub(super) mod level;
pub(super) mod reconfiguration;
