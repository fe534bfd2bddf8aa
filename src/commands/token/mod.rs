//! `beanpole token`: the tokens of clients, in the cluster or in a tokens file.

mod file;
mod list;
mod new;
mod revoke;
mod set;

use std::io::stdout;

use clap::{Args, Subcommand};

use super::answer::{Exchange, answered};
use super::connection::{ConnectionArguments, Purpose, block_on};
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
    /// List the tokens and invitations that the cluster stores
    List,
    Set(set::Arguments),
    Revoke(revoke::Arguments),
}

impl Arguments {
    pub(super) fn run(self) -> Step {
        let Self { command, connection } = self;
        let purpose = match command {
            Command::New(it) => return it.run(&connection),
            Command::List => Purpose::Look,
            Command::Set(_) | Command::Revoke(_) => Purpose::Change,
        };
        let member = &connection.target_for(purpose)?.member();
        let exchange = &mut Exchange { member, is_json: connection.json, out: &mut stdout() };
        answered(match command {
            Command::New(_) => unreachable!("it has found its own target"),
            Command::List => block_on(list::run(exchange)),
            Command::Set(it) => block_on(it.run(exchange)),
            Command::Revoke(it) => block_on(it.run(exchange)),
        })
    }
}
