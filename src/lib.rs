//! beanpole: a durable work queue that beanstalkd clients use unchanged.
//!
//! This crate is the program: the command line with a file for each command (`commands`), and the process of a server
//! (`server`) with its HTTP port (`http`). The server itself is `beanpole-server`. See `docs/internals/ARCHITECTURE.md`.
//!
//! Applications need only [`client`], which is also the much smaller crate `beanpole-client`.

mod activation;
mod commands;
mod http;
mod logging;
mod reload;
mod server;
mod signals;

#[doc(inline)]
pub use beanpole_client as client;
#[doc(hidden)]
pub use commands::main;
// The integration tests serve the state of a mock member with it.
#[doc(hidden)]
pub use http::MetricsPort;
