//! The arguments of `beanpole demo`.

use std::path::PathBuf;

use clap::Parser;

use beanpole_config::path_parser;

/// `beanpole demo ..`
#[derive(Debug, Parser)]
#[command(
    name = "beanpole demo",
    bin_name = "beanpole demo",
    about = "Run a local three-member cluster with an agent and the console, and show its state; Ctrl-C stops it"
)]
pub struct DemoArguments {
    /// The directory for the members' data; existing jobs are kept
    #[arg(long, value_name = "DIR", default_value = "beanpole-demo", value_parser = path_parser())]
    pub dir: PathBuf,

    /// The client port of the first member; the others use the next two, the agent PORT+3, and the console
    /// PORT+80. 0 chooses free ports (default: those in DIR, else 11300)
    #[arg(long, value_name = "PORT")]
    pub port: Option<u16>,
}
