//! `beanpole login`.

use std::path::{Path, PathBuf};

use clap::Args;
use serde_json::json;

use super::connection::{DEFAULT_PROFILE, block_on, profile_dir, read_server};
use super::declared::DeclaredArguments;
use super::exit::{Step, print, setup_failed, usage};
use super::replaced_profile::warn_if_replaced;
use super::values::TOKEN_HELP;
use beanpole_setup::{JoinToken, Profile, Role, SetupError};

/// Save an operator's credentials, so that commands work from this host
#[derive(Debug, Args)]
pub(super) struct Arguments {
    #[arg(value_name = "TOKEN", help = TOKEN_HELP, required_unless_present = "peers", conflicts_with = "peers")]
    token: Option<String>,

    #[command(flatten)]
    declared: DeclaredArguments,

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
        let before = Profile::open(dir.clone()).ok();
        let mut profile = block_on(self.join(&dir)).map_err(setup_failed)?;
        profile.keep_addresses(&self.server).map_err(setup_failed)?;
        warn_if_replaced(
            before,
            &profile,
            "your login",
            "revoke its token, invite it again, and log in with the new token. To keep both logins, pass --profile NAME to the \
             one that no script uses",
        );
        let (name, dir) = (profile.credentials.name(), dir.display().to_string());
        print(&match self.json {
            true => format!("{}\n", json!({"name": name, "profile": dir})),
            false => format!("Logged in as {name}. The profile is in {dir}.\n"),
        });
        Ok(())
    }

    async fn join(&self, dir: &Path) -> Result<Profile, SetupError> {
        if let Some(access) = self.declared.access()? {
            return Profile::declare(dir, &access, false, false).await;
        }
        let token = self.token.as_deref().expect("clap requires it without --peers");
        Profile::join(
            dir.to_owned(),
            &JoinToken::read(token, Role::Admin)?.through(&self.server),
            false,
        )
        .await
    }
}
