//! The commands that read or write a whole queue, and the terminal monitor. The root crate parses their arguments.
//!
//! [`backup`] and [`import`] work on data directories. [`mover`] and [`top`] use the client protocol (`plain`), so
//! they also work with beanstalkd. [`transfer`] brings jobs into a running cluster exactly once, and [`progress`]
//! reports how far a long command is.

pub mod backup;
pub mod import;
pub mod mover;
mod plain;
pub mod progress;
pub mod top;
pub mod transfer;

pub use plain::ClientPorts;
