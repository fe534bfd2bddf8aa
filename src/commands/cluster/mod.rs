//! `beanpole cluster`: sends commands to a running member through the socket in its data directory.
//!
//! `arguments` has the command line, and `command` asks the member.

mod arguments;
pub mod certificates;
mod command;
#[cfg(test)]
mod tests;

pub use arguments::{ClusterArguments, ClusterCommand, RecoverArguments};
pub use command::{CommandError, run};
pub(crate) use command::{local_member, print, run_at, show};
