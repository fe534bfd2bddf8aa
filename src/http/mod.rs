//! The HTTP port: metrics for Prometheus, health checks and the console.
//!
//! It has a thread of its own and never waits for the rest of the process, so that it answers while the disk
//! hangs or the server is busy. `port` answers requests, and `connections` bounds them.
//!
//! `loopback` is the port of two commands on other hosts: `beanpole console` serves the console there, and
//! `beanpole monitor` serves `scrapes`. `users` tells a console without a password who is at the other end.

mod connections;
mod loopback;
mod port;
mod scrapes;
#[cfg(test)]
mod tests;
mod users;

pub(crate) use connections::CONNECTIONS_MAX;
pub(crate) use loopback::LoopbackPort;
pub use port::MetricsPort;
pub(crate) use port::include_file_metrics;
pub(crate) use scrapes::Scrapes;
pub(crate) use users::{link_users, owner};
