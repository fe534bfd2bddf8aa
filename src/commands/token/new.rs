//! `beanpole token new`: makes a token, and stores its hash in the cluster or in a tokens file.

use std::io::{self, Write, stdout};
use std::path::PathBuf;

use clap::Args;
use serde_json::json;

use super::file;
use crate::commands::answer::{answered, print};
use crate::commands::connection::{ConnectionArguments, Purpose, Target, block_on};
use crate::commands::exit::{Step, failed, say, usage};
use crate::commands::values::{read_name, read_right};
use beanpole_protocol::admin::{AccessRequest, Reply, Request};
use beanpole_server::access::Rights;
use beanpole_setup::{Layout, Secret};

/// Create a token and print `NAME TOKEN`, the contents of an agent's --token-file
#[derive(Debug, Args)]
pub(super) struct Arguments {
    /// The name of the client
    #[arg(value_name = "NAME", value_parser = read_name)]
    name: String,

    /// A permission (put, work, look or manage) and its tube patterns, in which `*` is a wildcard; or admin or inspect
    #[arg(long, value_name = "PERMISSION=TUBE,..", required = true, value_parser = read_right)]
    allow: Vec<String>,

    /// Add the token's hash to this tokens FILE, instead of storing it in the cluster
    #[arg(long, value_name = "FILE")]
    tokens: Option<PathBuf>,

    /// Do not store it in the cluster, but print its line for a tokens file to stderr
    #[arg(long, conflicts_with = "tokens")]
    offline: bool,
}

impl Arguments {
    pub(super) fn run(self, connection: &ConnectionArguments) -> Step {
        let (is_json, out) = (connection.json, &mut stdout());
        let Some(target) = self.target(connection)? else {
            return self.create_for_file(is_json, out).map(|text| say(&text)).map_err(failed);
        };
        let Self { name, allow, .. } = self;
        let secret = Secret::random(32);
        let request = AccessRequest::NewToken { name: name.clone(), hash: secret.hash(), allow };
        let line = |_: &_| format!("{name} {}", secret.text());
        let json = json!({"name": name, "token": secret.text()});
        answered(match block_on(target.member().ask(&Request::Access(request))) {
            // A refusal must not go to standard output, which is usually a token file.
            Ok(Reply::Refused { reason, .. }) => return Err(failed(reason)),
            Ok(_) => print(&json, is_json, line, out).map(|()| true),
            Err(error) => Err(error.into()),
        })
    }

    /// The cluster that stores the token. `None` if a tokens file does: a flag asks for that, or no option names a
    /// cluster and the one that is found without options has a manual set-up.
    fn target(&self, connection: &ConnectionArguments) -> Step<Option<Target>> {
        if self.tokens.is_some() || self.offline {
            connection.remote.warn_if_given("with --tokens or --offline, no cluster is asked");
            return Ok(None);
        }
        let ConnectionArguments { local, remote, .. } = connection;
        let has_tokens = match remote.find_target(local).map_err(usage)? {
            Some(Target::Local { data_dir }) => {
                local.names_member() || Layout::has_credentials(&data_dir)
            }
            remote => remote.is_some(),
        };
        match has_tokens {
            true => connection.target().map(Some),
            false => remote.check_guess(local, Purpose::Change).map(|()| None),
        }
    }

    /// Creates a token, writes it to `output`, and adds it to the file of `--tokens`. Returns the text for stderr.
    ///
    /// # Errors
    ///
    /// The file is invalid, has this name already or cannot be replaced, or `output` fails.
    fn create_for_file(&self, is_json: bool, output: &mut dyn Write) -> io::Result<String> {
        let (name, secret) = (&self.name, Secret::random(32));
        let rights = Rights::read(self.allow.iter().map(String::as_str)).expect("each was checked");
        let (token, line) = (secret.text(), format!("{name}: {}{rights}", secret.hash()));
        let json = json!({"name": name, "token": token, "line": line});
        let text = if is_json { json.to_string() } else { format!("{name} {token}") };
        let mut print = || {
            let printed = writeln!(output, "{text}").and_then(|()| output.flush());
            printed.map_err(|error| io::Error::other(format!("cannot print the token: {error}")))
        };
        let Some(path) = &self.tokens else { return print().map(|()| line) };
        let shown = path.display();
        file::append(path, &line, print).map_err(|error| {
            io::Error::other(format!("cannot add the token to {shown}: {error}"))
        })?;
        Ok(format!("Added the token to {shown}: copy this file to every member"))
    }
}
