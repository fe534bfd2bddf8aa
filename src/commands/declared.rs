//! The options with which an agent or an operator joins a declared cluster.

use std::path::PathBuf;

use clap::Args;

use super::connection::read_server;
use beanpole_config::path_parser;
use beanpole_setup::{DeclaredAccess, SetupError};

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
