//! `beanpole token`: the tokens of clients, in the cluster or in a tokens file.

mod file;
mod list;
mod new;
mod revoke;
mod set;

use clap::{Args, Subcommand};

use super::connection::ConnectionArguments;
use super::exit::Step;

/// Create, list, change and revoke the tokens of clients
#[derive(Debug, Args)]
#[command(disable_help_subcommand = true)]
pub(super) struct Arguments {
    #[command(subcommand)]
    command: Command,

    #[command(flatten, next_display_order = 1)]
    connection: ConnectionArguments,
}

#[derive(Debug, Subcommand)]
enum Command {
    New(new::Arguments),
    List(list::Arguments),
    Set(set::Arguments),
    Revoke(revoke::Arguments),
}

impl Arguments {
    pub(super) fn run(self) -> Step {
        match self.command {
            Command::New(it) => it.run(&self.connection),
            Command::List(it) => it.run(&self.connection),
            Command::Set(it) => it.run(&self.connection),
            Command::Revoke(it) => it.run(&self.connection),
        }
    }
}
