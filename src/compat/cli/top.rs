//! The arguments of `beanpole top`.

use std::path::PathBuf;

use clap::Parser;

use crate::commands::values::seconds_up_to;
use beanpole_config::path_parser;

/// `beanpole top ..`
#[derive(Debug, Parser)]
#[command(
    name = "beanpole top",
    bin_name = "beanpole top",
    about = "Monitor a server: problems, rates and tubes",
    long_about = None,
    after_help = "Uses `stats`, so it also works with beanstalkd. Without an address, it shows the cluster of the \
         connection options, or else 127.0.0.1:11300."
)]
pub struct TopArguments {
    /// The server's client address: HOST:PORT, tls:HOST:PORT or unix:PATH
    #[arg(value_name = "HOST:PORT", default_value = "127.0.0.1:11300", hide_default_value = true)]
    pub address: String,

    /// The member's configuration file
    #[arg(long, value_name = "FILE", conflicts_with = "data_dir", value_parser = path_parser())]
    pub config: Option<PathBuf>,

    /// The member's data directory (default: BEANPOLE_DATA_DIR)
    #[arg(long, short = 'b', value_name = "DIR", value_parser = path_parser())]
    pub data_dir: Option<PathBuf>,

    /// Refresh interval, from 1s to 1h
    #[arg(long, value_name = "SECONDS", default_value = "2", value_parser = seconds_up_to::<3600>)]
    pub every: u64,

    /// Print one snapshot and exit
    #[arg(long)]
    pub once: bool,
}
