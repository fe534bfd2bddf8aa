//! The arguments of `beanpole import`.

use std::path::PathBuf;

use clap::Parser;

use beanpole_config::{path_parser, read_dialled};

/// `beanpole import ..`
#[derive(Debug, Parser)]
#[command(
    name = "beanpole import",
    bin_name = "beanpole import",
    about = "Import the jobs of a stopped beanstalkd",
    long_about = None,
    after_help = "Jobs get the state that they would have after a restart of beanstalkd. Its directory is \
         not modified."
)]
pub struct ImportArguments {
    /// beanstalkd's binlog directory (its flag -b)
    #[arg(long, value_name = "DIR", value_parser = path_parser())]
    pub from: PathBuf,

    /// Create this data directory for a new server
    #[arg(long, short = 'b', value_name = "DIR", value_parser = path_parser(),
          required_unless_present_any = ["to", "dry_run"])]
    pub data_dir: Option<PathBuf>,

    /// Put the jobs into the queue of a running beanpole, with new ids: at this client address, or without
    /// one, in the cluster of the connection options. To resume, repeat it in the same working directory,
    /// where the file `beanpole-import` records the progress
    #[arg(long, value_name = "HOST:PORT", conflicts_with = "data_dir", value_parser = read_dialled)]
    pub to: Option<String>,

    /// Only report tubes, jobs and damaged records
    #[arg(long)]
    pub dry_run: bool,

    /// Import the rest if records are damaged, and keep the damaged bytes in the file `skipped` of the new
    /// directory, or of the working directory
    #[arg(long)]
    pub skip_damaged: bool,
}
