//! After a crash, acknowledged jobs exist, and deleted ones do not.
//!
//! Each client uses all commands on its own jobs. The server crashes at a random moment, and is started again
//! with the same directory. Then each client reads the state of its jobs. At the end all jobs are taken out,
//! and the history is checked with the promises of `beanpole_chaos::invariants`.
//!
//! - `BEANPOLE_ROUNDS`: the number of crashes.
//! - `BEANPOLE_SEED`: the seed of the clients and of the moments of crashes. It does not repeat the schedule of threads.

mod crash_tests;
mod disk;
mod rounds;
