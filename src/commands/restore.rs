//! `beanpole restore`.

use std::path::PathBuf;

use clap::Args;

use super::exit::{Step, keep_files_private, report};
use beanpole_config::path_parser;
use beanpole_tools::backup;

/// Restore a backup into a new data directory
#[derive(Debug, Args)]
#[command(
    after_help = "Use the directory for a new server, or for the first member of a new cluster. \
                  Jobs deleted since the backup reappear."
)]
pub(super) struct Arguments {
    /// The backup: a directory, a tar file, or - for standard input
    #[arg(long, value_name = "DIR", value_parser = path_parser())]
    from: PathBuf,

    /// The new data directory
    #[arg(long, short = 'b', value_name = "DIR", value_parser = path_parser())]
    data_dir: PathBuf,

    /// Print the result as one line of JSON
    #[arg(long)]
    json: bool,
}

impl Arguments {
    pub(super) fn run(self) -> Step {
        keep_files_private();
        report(backup::restore(&self.from, &self.data_dir), self.json)
    }
}
