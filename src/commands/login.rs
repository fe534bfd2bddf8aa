//! `beanpole login`.

use std::path::{Path, PathBuf};

use clap::Args;
use serde_json::json;

use super::connection::{DEFAULT_PROFILE, block_on, profile_dir, read_server};
use super::declared::DeclaredArguments;
use super::exit::{Step, print, say_now, setup_failed, usage};
use super::question::confirm_at_terminal;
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
        let mut profile = block_on(self.join(&dir, before.as_ref())).map_err(setup_failed)?;
        profile.keep_addresses(&self.server).map_err(setup_failed)?;
        if let Some(before) = before.filter(|it| !is_same_login(it, &profile)) {
            say_now(&format!(
                "warning: this has replaced {}. If you still need that, log in again with --profile and a new name",
                described(&before)
            ));
        }
        let (name, dir) = (profile.credentials.name(), dir.display().to_string());
        print(&match self.json {
            true => format!("{}\n", json!({"name": name, "profile": dir})),
            false => format!("Logged in as {name}. The profile is in {dir}.\n"),
        });
        Ok(())
    }

    async fn join(&self, dir: &Path, before: Option<&Profile>) -> Result<Profile, SetupError> {
        if let Some(access) = self.declared.access()? {
            return Profile::declare_patiently(dir, &access, false, false).await;
        }
        let token = self.token.as_deref().expect("clap requires it without --peers");
        let token = JoinToken::read(token, Role::Admin)?.through(&self.server);
        // Getting the old login back would take another administrator.
        if let Some(before) = before.filter(|_| !Profile::has_used(dir, &token)) {
            let question = format!("This replaces {}. Continue?", described(before));
            confirm_at_terminal(&question, "to keep both logins, add --profile and a new name")?;
        }
        Profile::join(dir.to_owned(), &token).await
    }
}

fn is_same_login(old: &Profile, new: &Profile) -> bool {
    let shares_a_member =
        new.listed_addresses().iter().any(|it| old.listed_addresses().contains(it));
    shares_a_member && old.credentials.name() == new.credentials.name()
}

fn described(profile: &Profile) -> String {
    let members = profile.listed_addresses().join(", ");
    format!("your login as {} to the cluster at {members}", profile.credentials.name())
}
