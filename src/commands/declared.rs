//! The options with which an agent or an operator joins a declared cluster.

use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::Args;

use super::connection::read_server;
use super::exit::say_now;
use beanpole_config::path_parser;
use beanpole_setup::{DeclaredAccess, Profile, SetupError};

const PAUSE: Duration = Duration::from_secs(1);

/// How often an operator's login is tried. An agent waits for as long as its cluster takes to form.
const LOGIN_ATTEMPTS_MAX: u32 = 10;

#[derive(Debug, Default, Args)]
pub(crate) struct DeclaredArguments {
    /// Instead of a join token: the addresses of some members of a declared cluster; the default port is 11390
    #[arg(long, value_name = "HOST[:PORT],..", value_delimiter = ',', value_parser = read_server, requires = "secret_file")]
    pub(super) peers: Vec<String>,

    /// The secret that the cluster's declaration has for this agent or operator
    #[arg(long, value_name = "FILE", value_parser = path_parser(), requires = "peers")]
    secret_file: Option<PathBuf>,
}

impl DeclaredArguments {
    /// `None` without these options.
    pub(super) fn access(&self) -> Result<Option<DeclaredAccess>, SetupError> {
        let access = |file: &PathBuf| DeclaredAccess::new(self.peers.clone(), file.clone());
        self.secret_file.as_ref().map(access).transpose()
    }
}

/// Creates or updates the profile in `dir`, with retries.
pub(super) async fn join(
    dir: &Path,
    access: &DeclaredAccess,
    is_agent: bool,
) -> Result<Profile, SetupError> {
    let (mut said, mut attempts) = (String::new(), 1);
    loop {
        match Profile::declare(dir.to_owned(), access, is_agent).await {
            Err(error @ (SetupError::Refused(_) | SetupError::Unanswered(_)))
                if is_agent || attempts < LOGIN_ATTEMPTS_MAX =>
            {
                if said != error.to_string() {
                    said = error.to_string();
                    say_now(&format!("Cannot join yet, retrying: {said}"));
                }
            }
            joined => return joined,
        }
        attempts = attempts.saturating_add(1);
        tokio::time::sleep(PAUSE).await;
    }
}
