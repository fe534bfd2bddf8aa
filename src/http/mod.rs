//! The HTTP port: metrics for Prometheus, health checks and the console.
//!
//! It has a thread of its own and never waits for the rest of the process, so that it answers while the disk
//! hangs or the server is busy. `port` answers requests, and `connections` bounds them.

mod connections;
mod port;
#[cfg(test)]
mod tests;

pub(crate) use connections::CONNECTIONS_MAX;
pub use connections::REQUESTS_MAX;
pub use port::MetricsPort;
