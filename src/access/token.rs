//! `beanpole token new`: makes a token, and the line of the server's file for it.

use std::ffi::OsString;
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use clap::{Arg, Args, CommandFactory, Parser, Subcommand};

use super::token_file;
use beanpole_protocol::Credentials;
use beanpole_server::access::{Rights, RightsError, hex, shown_hash};
use beanpole_system::random;

/// `beanpole token ..`
#[derive(Debug, Parser)]
#[command(
    name = "beanpole token",
    bin_name = "beanpole token",
    about = "Create tokens for clients",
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
    #[arg(value_name = "NAME", value_parser = name)]
    pub name: String,

    /// A permission (put, work, look or manage) and its tube patterns, in which `*` is a wildcard
    #[arg(long, value_name = "PERMISSION=TUBE,..", required = true, value_parser = right)]
    pub allow: Vec<String>,
}

/// `--tokens` is not a field, because programs that construct a [`NewToken`] must keep compiling.
fn file_argument() -> Arg {
    Arg::new("tokens")
        .long("tokens")
        .value_name("FILE")
        .value_parser(clap::value_parser!(PathBuf))
        .help(
            "Add the token's hash to the server's tokens FILE (default: print that line to stderr)",
        )
}

/// The value of `--tokens` in a command line that begins with `token`.
pub(crate) fn tokens_file(words: impl Iterator<Item = OsString>) -> Option<PathBuf> {
    let (_, mut matches) =
        TokenArguments::command().try_get_matches_from(words).ok()?.remove_subcommand()?;
    matches.remove_one("tokens")
}

/// Creates a token, writes it to `output`, and adds it to `file` if there is one. Returns the text for stderr.
///
/// # Errors
///
/// The file is invalid, has this name already or cannot be replaced, or `output` fails.
pub(crate) fn create(
    arguments: &TokenArguments,
    file: Option<&Path>,
    output: &mut dyn Write,
) -> io::Result<String> {
    let (credentials, line) = run(arguments);
    let mut print = || {
        let printed = writeln!(output, "{credentials}").and_then(|()| output.flush());
        printed.map_err(|error| io::Error::other(format!("cannot print the token: {error}")))
    };
    let Some(file) = file else { return print().map(|()| line) };
    let shown = file.display();
    token_file::append(file, &line, print)
        .map_err(|error| io::Error::other(format!("cannot add the token to {shown}: {error}")))?;
    Ok(format!("Added the token to {shown}: copy this file to every member"))
}

fn name(text: &str) -> Result<String, &'static str> {
    if text == "anonymous" {
        return Err("this name is reserved for clients without a token");
    }
    let is_good = Credentials::new(format!("{text} x").as_bytes()).is_ok();
    is_good.then(|| text.to_owned()).ok_or("invalid name: expected letters, digits and -+/;.$_()")
}

fn right(text: &str) -> Result<String, RightsError> {
    Rights::read([text]).map(|_| text.to_owned())
}

/// Makes a token. Returns what the client needs, and the line for the server.
pub fn run(arguments: &TokenArguments) -> (String, String) {
    let TokenCommand::New(NewToken { name, allow }) = &arguments.command;
    let mut bytes = [0; 32];
    random::fill(&mut bytes);
    let token = hex(&bytes);
    let rights = Rights::read(allow.iter().map(String::as_str)).expect("each was checked");
    (format!("{name} {token}"), format!("{name}: {}{rights}", shown_hash(&token)))
}
