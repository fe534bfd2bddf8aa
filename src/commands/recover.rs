//! `beanpole recover`.

use std::path::PathBuf;

use clap::Args;

use super::exit::{Step, keep_files_private, say, setup_failed};
use super::new_cluster::copy;
use beanpole_config::path_parser;
use beanpole_setup::Layout;
use beanpole_tools::backup;

/// Salvage jobs from a corrupt data directory
#[derive(Debug, Args)]
#[command(
    after_help = "Copies all readable jobs to a new directory, after reporting what is damaged, \
                  what is missing, and which deleted jobs may reappear. The damaged directory is \
                  not modified.\nExit status: 0 done; 1 refused, failed, or nothing is damaged; 5 \
                  bad usage."
)]
pub(super) struct Arguments {
    /// The damaged data directory
    #[arg(long, value_name = "DIR", value_parser = path_parser())]
    from: PathBuf,

    /// The new data directory
    #[arg(long, value_name = "DIR", value_parser = path_parser())]
    to: PathBuf,

    /// Stop the replay before this log entry. From there on, keep only puts and pauses
    #[arg(long, value_name = "INDEX")]
    until: Option<u64>,

    /// Go on even if the cluster is running with a quorum. Its agents then leave it, and its newer jobs, behind
    #[arg(long)]
    force: bool,

    /// Print the result as one line of JSON
    #[arg(long)]
    json: bool,
}

impl Arguments {
    pub(super) fn run(self) -> Step {
        keep_files_private();
        let old = Layout::of_member(None, Some(self.from.clone()), true).map_err(setup_failed)?;
        let write = || backup::recover_damaged(&self.from, &self.to, self.until, &say);
        copy((&old, &self.to), write, self.force, self.json)
    }
}
