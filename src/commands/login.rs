//! `beanpole login`.

use std::path::PathBuf;

use clap::Args;
use serde_json::json;

use super::connection::{DEFAULT_PROFILE, block_on, profile_dir, read_server};
use super::exit::{Step, print, setup_failed, usage};
use super::values::TOKEN_HELP;
use beanpole_setup::{JoinToken, Profile, Role};

/// Save an operator's credentials, so that commands work from this host
#[derive(Debug, Args)]
pub(super) struct Arguments {
    #[arg(value_name = "TOKEN", help = TOKEN_HELP)]
    token: String,

    /// The name of the profile, or a directory
    #[arg(long, value_name = "NAME", default_value = DEFAULT_PROFILE)]
    profile: PathBuf,

    /// Reach the members at these addresses, now and later, if those in the token are private
    #[arg(long, value_name = "HOST[:PORT],..", value_delimiter = ',', value_parser = read_server)]
    server: Vec<String>,

    /// Print the result as one line of JSON
    #[arg(long)]
    json: bool,
}

impl Arguments {
    pub(super) fn run(self) -> Step {
        let dir = profile_dir(&self.profile).map_err(usage)?;
        let token = JoinToken::read(&self.token, Role::Admin).map_err(setup_failed)?;
        let token = token.through(&self.server);
        let mut profile = block_on(Profile::join(dir.clone(), &token)).map_err(setup_failed)?;
        profile.keep_addresses(&self.server).map_err(setup_failed)?;
        let (name, dir) = (profile.credentials.name(), dir.display().to_string());
        print(&match self.json {
            true => format!("{}\n", json!({"name": name, "profile": dir})),
            false => format!("Logged in as {name}. The profile is in {dir}.\n"),
        });
        Ok(())
    }
}
