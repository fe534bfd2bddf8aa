//! The integration tests run beanpole as its users do: with sockets, signals and a real disk. Many also run
//! with Debian's beanstalkd, to check the test itself. If this machine lacks something, its tests are skipped
//! with a line on stderr; with `BEANPOLE_CI=1` they fail.
//!
//! `cargo test` builds only the first group of suites. `cargo test --workspace` enables the feature `all-tests`.

#![cfg_attr(
    not(feature = "all-tests"),
    expect(dead_code, unused_imports, reason = "the other suites use the rest of the helpers")
)]

mod access;
#[cfg(feature = "all-tests")]
mod actions;
#[cfg(feature = "all-tests")]
mod addresses;
mod agent;
mod cluster;
mod conformance;
mod durability;
mod support;

#[cfg(feature = "all-tests")]
mod attention;
#[cfg(feature = "all-tests")]
mod backup;
#[cfg(feature = "all-tests")]
mod bench;
#[cfg(feature = "all-tests")]
mod chaos;
#[cfg(feature = "all-tests")]
mod cli;
#[cfg(feature = "all-tests")]
mod clients;
#[cfg(feature = "all-tests")]
mod console;
#[cfg(feature = "all-tests")]
mod damage;
#[cfg(feature = "all-tests")]
mod declared;
#[cfg(feature = "all-tests")]
mod demo;
#[cfg(feature = "all-tests")]
mod disaster;
#[cfg(feature = "all-tests")]
mod draining;
#[cfg(feature = "all-tests")]
mod early;
#[cfg(feature = "all-tests")]
mod fence;
#[cfg(feature = "all-tests")]
mod frameworks;
#[cfg(feature = "all-tests")]
mod holding;
#[cfg(feature = "all-tests")]
mod import;
#[cfg(feature = "all-tests")]
mod interfaces;
#[cfg(feature = "all-tests")]
mod memory;
#[cfg(feature = "all-tests")]
mod metrics;
#[cfg(feature = "all-tests")]
mod printed;
#[cfg(feature = "all-tests")]
mod released;
#[cfg(feature = "all-tests")]
mod remote;
#[cfg(feature = "all-tests")]
mod restart;
#[cfg(feature = "all-tests")]
mod rules;
#[cfg(feature = "all-tests")]
mod scale;
#[cfg(feature = "all-tests")]
mod scarcity;
#[cfg(feature = "all-tests")]
mod setup;
#[cfg(feature = "all-tests")]
mod stalls;
#[cfg(feature = "all-tests")]
mod tls;
#[cfg(feature = "all-tests")]
mod transfer;
#[cfg(feature = "all-tests")]
mod trunk;
#[cfg(feature = "all-tests")]
mod tubes;
#[cfg(feature = "all-tests")]
mod watching;
