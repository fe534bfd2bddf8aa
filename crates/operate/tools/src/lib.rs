//! Backups, the terminal monitor and the load generator. The root crate parses their arguments.
//!
//! [`backup`] works on data directories. [`top`] and [`mod@bench`] use the client protocol, so they also work with beanstalkd.

pub mod backup;
pub mod bench;
pub mod top;
