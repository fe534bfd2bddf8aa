//! One member, or a single server, as a library. It knows neither flags, signals nor HTTP. Begin with [`Server`].

pub mod access;
#[doc(hidden)]
pub mod address;
mod connection;
mod context;
mod error;
mod lifecycle;
#[doc(hidden)]
pub mod limits;
mod listener;
mod metrics;
mod operator;
mod options;
mod server;
#[cfg(test)]
mod tests;

pub use error::ServerError;
pub use listener::{BindError, Ports};
pub use options::{Address, ClusterConfig, Enrolment, Machine, Options, TlsConfig};
pub use server::Server;
