//! `beanpole token new`: makes a token, and the line of the server's file for it.

use std::io::{self, Write};
use std::path::{Path, PathBuf};

use clap::{Arg, Args, Parser, Subcommand};

use super::token_file;
use beanpole_protocol::Credentials;
use beanpole_server::access::{Rights, RightsError};
use beanpole_setup::Secret;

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

/// Creates a token, writes it to `output`, and adds it to `file` if there is one. Returns the text for stderr.
///
/// # Errors
///
/// The file is invalid, has this name already or cannot be replaced, or `output` fails.
pub(crate) fn create(
    token: &NewToken,
    file: Option<&Path>,
    is_json: bool,
    output: &mut dyn Write,
) -> io::Result<String> {
    let (credentials, line) = make(token);
    let secret = credentials.rsplit(' ').next();
    let json = serde_json::json!({"name": token.name, "token": secret, "line": line});
    let text = if is_json { json.to_string() } else { credentials };
    let mut print = || {
        let printed = writeln!(output, "{text}").and_then(|()| output.flush());
        printed.map_err(|error| io::Error::other(format!("cannot print the token: {error}")))
    };
    let Some(file) = file else { return print().map(|()| line) };
    let shown = file.display();
    token_file::append(file, &line, print)
        .map_err(|error| io::Error::other(format!("cannot add the token to {shown}: {error}")))?;
    Ok(format!("Added the token to {shown}: copy this file to every member"))
}

pub(crate) fn read_name(text: &str) -> Result<String, &'static str> {
    if text == "anonymous" {
        return Err("this name is reserved for clients without a token");
    }
    let is_good = Credentials::new(format!("{text} x").as_bytes()).is_ok();
    is_good.then(|| text.to_owned()).ok_or("invalid name: expected letters, digits and -+/;.$_()")
}

pub(crate) fn read_right(text: &str) -> Result<String, RightsError> {
    Rights::read([text]).map(|_| text.to_owned())
}

/// Makes a token. Returns what the client needs, and the line for the server.
pub fn run(arguments: &TokenArguments) -> (String, String) {
    let TokenCommand::New(token) = &arguments.command;
    make(token)
}

fn make(NewToken { name, allow }: &NewToken) -> (String, String) {
    let secret = Secret::random(32);
    let rights = Rights::read(allow.iter().map(String::as_str)).expect("each was checked");
    (format!("{name} {}", secret.text()), format!("{name}: {}{rights}", secret.hash()))
}
