//! beanpole: a durable work queue that beanstalkd clients use unchanged.
//!
//! This crate is the program. `server` serves the clients of a member, and `agent` those on a client machine.
//! `admin` sends an operator's requests to members, `backup` copies the jobs of one, `import` brings those of a
//! beanstalkd, and `mover` those of a server that runs. `demo` runs three members, and `top` shows one. `cli` and
//! `config` read the command line and the settings.
//!
//! The lower layers are crates: `beanpole-raft` (the replicated log) uses `beanpole-queue` (the pure state
//! machine), `beanpole-storage` and `beanpole-runs` (files) and `beanpole-link` (connections between members).
//! See `docs/ARCHITECTURE.md`.

pub mod access;
pub mod admin;
pub mod agent;
pub mod backup;
mod causes;
pub mod cli;
pub mod config;
pub mod console;
pub mod demo;
pub mod import;
pub mod logging;
pub mod metrics;
pub mod mover;
mod plain;
mod progress;
mod reload;
pub mod server;
mod signals;
pub mod top;

#[doc(inline)]
pub use beanpole_client as client;
