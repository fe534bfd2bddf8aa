//! The command line, and the commands that its messages print.

pub(crate) mod bench;
pub(crate) mod command_line;
pub(crate) mod demo;
pub(crate) mod printed;
