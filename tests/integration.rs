//! The integration tests run beanpole as its users do: with sockets, signals and a real disk. Many also run
//! with Debian's beanstalkd, to check the test itself. If this machine lacks something, its tests are skipped
//! with a line on stderr; with `BEANPOLE_CI=1` they fail.
//!
//! The quick tier, `cargo test`, builds only the suites that need no feature. `cargo test --workspace` enables `all-tests`.

#![cfg_attr(
    not(feature = "all-tests"),
    expect(dead_code, unused_imports, reason = "the other suites use the rest of the helpers")
)]

mod agents;
mod clients;
mod clusters;
mod security;
mod storage;
mod support;

#[cfg(feature = "all-tests")]
mod chaos_faults;
#[cfg(feature = "all-tests")]
mod commands;
#[cfg(feature = "all-tests")]
mod compatibility;
#[cfg(feature = "all-tests")]
mod fence;
#[cfg(feature = "all-tests")]
mod jobs;
#[cfg(feature = "all-tests")]
mod migration;
#[cfg(feature = "all-tests")]
mod monitoring;
#[cfg(feature = "all-tests")]
mod resources;
