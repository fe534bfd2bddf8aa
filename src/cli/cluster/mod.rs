//! `beanpole cluster`: sends commands to a running member through the socket in its data directory.
//!
//! `arguments` has the command line, `command` asks the member, `table` shows the answers.

mod arguments;
pub mod certificates;
mod command;
mod table;
#[cfg(test)]
mod tests;

pub use arguments::{ClusterArguments, ClusterCommand, RecoverArguments};
pub use command::{CommandError, run};
pub(crate) use command::{local_member, print, run_at, show};
pub(crate) use table::{aligned, span, text as shown, utc, word};
