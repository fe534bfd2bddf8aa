//! Tests real members under faults, and checks that nothing was lost.
//!
//! `beanpole_testbed` starts members, with networks, disks and memory limits of their own. `faults` break them.
//! `workload` has clients that only speak the protocol, and `history` records what they sent and received.
//! `operations` adds an operator, and a client with narrow permissions.
//! `invariants` check the history against the promises Q1 to Q21, and `report` shows the result, or
//! `summary` for a test or a benchmark. `runs`
//! combine all that, in `namespaces` that the kernel removes with the run. `lifecycle` is a run of another kind,
//! with real applications and only the commands of the manual. Nothing here uses code of the
//! server, so that a mistake there cannot hide itself.

pub mod check;
pub mod command_line;
pub mod faults;
pub mod history;
pub mod invariants;
mod lifecycle;
pub mod namespaces;
mod operations;
pub mod program;
pub mod progress;
pub mod report;
pub mod runs;
pub mod summary;
pub mod workload;
