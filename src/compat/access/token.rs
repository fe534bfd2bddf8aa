//! The arguments of `beanpole token`.

use std::path::PathBuf;

use clap::{Arg, Args, Parser, Subcommand};

use crate::commands::token::new;
use crate::commands::values::{read_name, read_right};

/// `beanpole token ..`
#[derive(Debug, Parser)]
#[command(
    name = "beanpole token",
    bin_name = "beanpole token",
    about = "Create, list and revoke the tokens of clients",
    disable_help_subcommand = true
)]
pub struct TokenArguments {
    /// The command.
    #[command(subcommand)]
    pub command: TokenCommand,
}

/// What to do with tokens.
#[derive(Debug, Subcommand)]
pub enum TokenCommand {
    /// Create a token and print `NAME TOKEN`, the contents of an agent's --token-file
    New(NewToken),
}

/// `beanpole token new ..`
#[derive(Debug, Args)]
#[command(arg = file_argument())]
pub struct NewToken {
    /// The name of the client
    #[arg(value_name = "NAME", value_parser = read_name)]
    pub name: String,

    /// A permission (put, work, look or manage) and its tube patterns, in which `*` is a wildcard; or admin
    #[arg(long, value_name = "PERMISSION=TUBE,..", required = true, value_parser = read_right)]
    pub allow: Vec<String>,
}

/// `--tokens` is not a field, because programs that construct a [`NewToken`] must keep compiling.
fn file_argument() -> Arg {
    Arg::new("tokens")
        .long("tokens")
        .value_name("FILE")
        .value_parser(clap::value_parser!(PathBuf))
        .help("Add the token's hash to this tokens FILE, instead of storing it in the cluster")
}

/// Makes a token. Returns what the client needs, and the line for the server.
pub fn run(arguments: &TokenArguments) -> (String, String) {
    let TokenCommand::New(NewToken { name, allow }) = &arguments.command;
    new::Arguments { name: name.clone(), allow: allow.clone(), ..Default::default() }.make()
}
