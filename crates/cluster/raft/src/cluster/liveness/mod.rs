//! Failure detection, elections, and the lease under which this member may serve clients.
//!
//! [`ticker`] drives the periodic work, [`standing`] judges the progress, [`giving_way`] acts on it, and [`campaign`] holds elections. Followers ping the leader in [`pinger`], and all members
//! probe each other in [`probes`], which also detects a rolled-back data directory. [`clones`]
//! rejects a second process with a member's identity. [`incarnations`] starts a new incarnation
//! when this member's sessions have been lost. [`space_reports`] keeps full disks from costing the quorum,
//! and [`timer_reports`] from exhausting the memory.

pub(super) mod campaign;
mod clones;
mod giving_way;
pub(super) mod incarnations;
pub(super) mod pinger;
pub(super) mod probes;
mod space_reports;
mod standing;
pub(super) mod ticker;
mod timer_reports;
