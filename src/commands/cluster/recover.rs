//! `beanpole cluster recover`.

use std::path::PathBuf;

use clap::Args;

use crate::commands::connection::{ConnectionArguments, LocalArguments};
use crate::commands::exit::{Step, keep_files_private, report, say, usage};
use beanpole_config::{data_dir_of_server, path_parser};
use beanpole_tools::backup::{self, BackupError};

/// Create a new cluster from a surviving member after permanent loss of quorum
///
/// Stop that member, and pass its data directory with --data-dir or --config. The directory is
/// modified no more than by a normal start. The new cluster has one member: start it with the new
/// directory, and add the others with empty ones.
#[derive(Debug, Args)]
pub(crate) struct Arguments {
    /// The new data directory
    #[arg(long, value_name = "DIR", value_parser = path_parser())]
    to: PathBuf,

    /// The confirmation code that a run without this flag prints
    #[arg(long, value_name = "WORD")]
    confirm: Option<String>,
}

impl Arguments {
    pub(super) fn run(self, connection: ConnectionArguments) -> Step {
        keep_files_private();
        let LocalArguments { config, data_dir } = connection.local;
        let from = data_dir_of_server(data_dir, std::env::var_os("BEANPOLE_DATA_DIR"), config);
        let from = from
            .map_err(BackupError::from)
            .map_err(usage)?
            .ok_or_else(|| usage(BackupError::NoDirectory))?;
        report(
            backup::recover_member(&from, &self.to, self.confirm.as_deref(), &say),
            connection.json,
        )
    }
}
