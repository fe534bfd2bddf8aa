//! The rules by which one member lives among others. Nothing here knows openraft, and nothing does I/O.
//!
//! - Ops: `outbox` numbers those of this member's clients, `inbox` orders them at the leader, `incarnation`
//!   says under which number of starts, and `ends` which of them nobody waits for. `deferred_sync`
//!   says which a single server may acknowledge before fsync, and `absence` which may come too late.
//! - Time: `clock` is the logical time of the cluster, `timing` how long members wait for each other, and
//!   `schedule` when tubes get jobs by the wall clock.
//! - This member: `lease` says whether it may answer clients, `progress` whether it and its leader get their work done,
//!   `disk_health` how its disk is doing, `intake` which entries it can store, and `crowding` how fast it admits clients.
//! - The others: `failure_detector`, `reachability`, `leadership` and `elections` say who is alive and leads, `complaints` who is neglected,
//!   `applied_indexes` who has caught up, `awaited_commits` where somebody waits for a commit, `versions` who knows which level, and `roster` which step a change of
//!   members takes next. `quorum_space` says whether enough of them have disk space for puts.
//! - Copies: `rollbacks` detects members that have lost acknowledged entries.

mod absence;
pub mod applied_indexes;
pub mod awaited_commits;
pub mod clock;
pub mod complaints;
pub mod crowding;
pub mod deferred_sync;
pub mod disk_health;
pub mod early;
pub mod elections;
pub mod ends;
pub mod failure_detector;
mod idle_reserves;
pub mod inbox;
pub mod incarnation;
pub mod intake;
pub mod leadership;
pub mod lease;
pub mod next_entry;
pub mod outbox;
pub mod progress;
pub mod quorum_space;
pub mod reachability;
pub mod rollbacks;
pub mod roster;
pub mod schedule;
pub mod session_host;
pub mod timer_room;
pub mod timing;
pub mod versions;
mod wait;
mod zones;

pub use incarnation::{OwnIncarnation, Signature};
pub use lease::{Lease, LeaseState};
pub use outbox::Outbox;
pub use timing::{Pace, Timing};
