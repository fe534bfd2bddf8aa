//! The arguments of `beanpole health`.

use std::ffi::OsString;
use std::path::PathBuf;

use clap::Parser;

pub use crate::commands::health::HealthError;
use crate::commands::health::Probe;
use beanpole_config::path_parser;

/// `beanpole health ..`
#[derive(Debug, Parser)]
#[command(
    name = "beanpole health",
    bin_name = "beanpole health",
    about = "Check the health of a server, and print its phase",
    long_about = None,
    after_help = "Queries the server's `metrics` port if one is given, or else asks for its status.\n\
                  Exit status: 0 healthy; 1 not ready; 5 bad usage; 69 unreachable."
)]
pub struct HealthArguments {
    /// Exit with 1 unless the server is ready for clients
    #[arg(long)]
    pub ready: bool,

    /// The server's metrics address (default: BEANPOLE_METRICS)
    #[arg(long, value_name = "ADDR")]
    pub metrics: Option<String>,

    /// Read the address from this configuration file of the server
    #[arg(long, value_name = "FILE", value_parser = path_parser())]
    pub config: Option<PathBuf>,
}

/// Asks the server. Returns whether it is well, and its phase.
///
/// # Errors
///
/// [`HealthError`].
pub fn ask(
    arguments: &HealthArguments,
    variables: impl Iterator<Item = (OsString, OsString)>,
) -> Result<(bool, String), HealthError> {
    let (metrics, config) = (arguments.metrics.clone(), arguments.config.clone());
    Probe { ready: arguments.ready, metrics, config, ..Default::default() }.ask(variables)
}
