//! The commands that read or write a whole queue, the terminal monitor and the load generator. The root crate parses their arguments.
//!
//! [`backup`] and [`import`] work on data directories. [`mover`], [`top`] and [`mod@bench`] use the client protocol (`plain`), so
//! they also work with beanstalkd. [`transfer`] brings jobs into a running cluster exactly once, and [`progress`]
//! reports how far a long command is.

pub mod backup;
pub mod bench;
pub mod import;
pub mod mover;
mod plain;
pub mod progress;
pub mod top;
pub mod transfer;

pub use plain::ClientPorts;
