//! `beanpole tube`: looks at tubes and jobs, changes them, and sets rules, through the socket in a member's data
//! directory.
//!
//! `arguments` and `line` have the command line, and `command` carries it out. `member` asks page by page, `change` step by step,
//! `rules` and `failed` have the commands for rules and failed jobs, `table` and `body` show the answers.

mod arguments;
mod body;
mod change;
mod command;
mod failed;
mod line;
mod member;
mod rules;
mod table;
#[cfg(test)]
mod tests;

pub use arguments::{TubeArguments, TubeCommand};
pub use command::run;
pub(crate) use command::run_line;
pub(crate) use line::CommandLine;
