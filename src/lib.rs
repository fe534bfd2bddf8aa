//! beanpole: a durable work queue that beanstalkd clients use unchanged.
//!
//! This crate is the program: the command line with a file for each command (`commands`), and the process of a server
//! (`server`) with its HTTP port (`http`). The server itself is `beanpole-server`. See `docs/internals/ARCHITECTURE.md`.
//!
//! Applications need only [`client`], which is also the much smaller crate `beanpole-client`. The hidden modules keep
//! the paths that 0.2.0 exports, and get no new items: see `compat`.

mod activation;
mod commands;
#[doc(hidden)]
pub mod config;
mod http;
#[doc(hidden)]
pub mod logging;
mod reload;
#[doc(hidden)]
pub mod server;
mod signals;

#[doc(inline)]
pub use beanpole_client as client;
#[doc(hidden)]
pub use commands::main;
