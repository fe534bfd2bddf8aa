//! The benchmarks of beanpole. Each public module is one benchmark, and `main` has its entry point:
//!
//! ```text
//! cargo bench -p beanpole-benches --bench NAME -- --help
//! ```
//!
//! Servers run as processes, started by [`beanpole_testbed`]. No code of the server is linked, so
//! that a bug there cannot hide itself. The unit tests check that the benchmarks notice a faulty server.
//! They need no server.

pub mod agent;
pub mod backlog;
mod bulk;
mod common;
pub mod failover;
pub mod frameworks;
pub mod go_worker;
pub mod light_load;
pub mod round_trips;
pub mod side_by_side;
pub mod size;
pub mod slow_disk;
