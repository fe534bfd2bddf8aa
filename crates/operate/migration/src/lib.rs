//! Brings the jobs of another queue into beanpole, or out of it. The root crate parses the arguments of the commands.
//!
//! [`import`] reads the `binlog` of a stopped beanstalkd. [`mover`] takes the jobs of a running server through the client
//! protocol. Both use [`transfer`] to bring jobs into a running cluster exactly once.

mod binlog;
pub mod import;
pub mod mover;
pub mod transfer;
