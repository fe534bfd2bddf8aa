//! Operators' requests about the cluster, and the leader's scheduled runs.
//!
//! The server calls in through [`handle`]. [`administration`] dispatches each request, and forwards
//! changes to the leader. [`report`], [`findings`] and [`link_check`] describe the cluster's state,
//! [`limits`] changes its limits, and [`backup`] prepares a checkpoint. [`schedules`] proposes the
//! runs of tube schedules.

mod administration;
mod backup;
pub(super) mod findings;
pub(super) mod handle;
mod limits;
mod link_check;
pub(super) mod report;
pub(super) mod schedules;
