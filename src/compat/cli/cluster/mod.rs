//! The arguments of `beanpole cluster`.

pub mod certificates;

use std::ffi::OsString;
use std::io::Write;
use std::path::PathBuf;

use clap::{Args, Parser, Subcommand};

use self::certificates::CertificatesArguments;
pub use crate::commands::answer::CommandError;
use crate::commands::cluster::limits::{self, limit};
use crate::commands::cluster::members::{Add, Remove, Replace, Transfer};
use crate::commands::cluster::{Command, init};
use beanpole_admin::{AtMember, Route};
use beanpole_config::{data_dir_of_server, path_parser, read_dialled};

/// `beanpole cluster ..`
#[derive(Debug, Parser)]
#[command(
    name = "beanpole cluster",
    bin_name = "beanpole cluster",
    about = "Create, inspect and change a cluster",
    long_about = None,
    disable_help_subcommand = true,
    after_help = "Exit status: 0 done; 1 refused, or `check` says that the member is needed; \
                  5 bad usage; 69 no member answers."
)]
pub struct ClusterArguments {
    /// The member's configuration file
    #[arg(long, value_name = "FILE", global = true, conflicts_with = "data_dir",
          value_parser = path_parser())]
    pub config: Option<PathBuf>,

    /// The member's data directory (default: BEANPOLE_DATA_DIR)
    #[arg(long, short = 'b', value_name = "DIR", global = true, value_parser = path_parser())]
    pub data_dir: Option<PathBuf>,

    /// Print the result as one line of JSON
    #[arg(long, global = true)]
    pub json: bool,

    /// The command.
    #[command(subcommand)]
    pub command: ClusterCommand,
}

/// A command for a member.
#[derive(Clone, Debug, PartialEq, Eq, Subcommand)]
pub enum ClusterCommand {
    /// Create a cluster on this node, and add the nodes at the given addresses
    Init {
        /// Member addresses (HOST:PORT) of the other new nodes
        #[arg(value_name = "ADDRESS", value_parser = read_dialled)]
        addresses: Vec<String>,
    },
    /// Show the members, the leader, replication progress, and problems with their fixes
    Status,
    /// Add a new node to the cluster
    Add {
        /// Its member address, HOST:PORT
        #[arg(value_name = "ADDRESS", value_parser = read_dialled)]
        address: String,
    },
    /// Remove a member permanently
    Remove {
        /// Its id
        #[arg(value_name = "ID")]
        member: u64,
    },
    /// Replace a member with a new node
    Replace {
        /// The member to replace
        #[arg(value_name = "ID")]
        member: u64,
        /// The member address of the new node, HOST:PORT
        #[arg(value_name = "ADDRESS", value_parser = read_dialled)]
        address: String,
    },
    /// Create a new cluster from a surviving member after permanent loss of quorum
    ///
    /// Stop that member, and pass its data directory with --data-dir or --config. The directory is
    /// modified no more than by a normal start. The new cluster has one member: start it with the new
    /// directory, and add the others with empty ones.
    Recover(RecoverArguments),
    /// Create a private CA, and issue or revoke TLS certificates
    ///
    /// Works offline. Run it on a machine outside the cluster, and copy the files.
    Certificates(CertificatesArguments),
    /// Transfer leadership to another member
    Transfer {
        /// Its id (default: the most up-to-date member)
        #[arg(value_name = "ID")]
        to: Option<u64>,
    },
    /// Exit with 0 if this member can be stopped without losing quorum, otherwise with 1
    Check,
    /// Show the memory budget of this member, and how much of each share is used
    Memory,
    /// Show this member's starts, exits and checkpoints
    History,
    /// Show or set the limits on tubes, watches, reserved jobs and sessions
    Limits {
        /// Tubes, without `default`
        #[arg(long, value_name = "N", value_parser = limit())]
        tubes: Option<u64>,
        /// Watched tubes, summed over all connections, without `default`
        #[arg(long, value_name = "N", value_parser = limit())]
        watches: Option<u64>,
        /// Reserved jobs
        #[arg(long, value_name = "N", value_parser = limit())]
        held: Option<u64>,
        /// Sessions: connections that have sent a write command
        #[arg(long, value_name = "N", value_parser = limit())]
        sessions: Option<u64>,
    },
}

/// `beanpole cluster recover ..`
#[derive(Clone, Debug, PartialEq, Eq, Args)]
pub struct RecoverArguments {
    /// The new data directory
    #[arg(long, value_name = "DIR", value_parser = path_parser())]
    pub to: PathBuf,

    /// The confirmation code that a run without this flag prints
    #[arg(long, value_name = "WORD")]
    pub confirm: Option<String>,
}

/// Runs a command, and writes the answers to `out`. `data_dir` is the value of `BEANPOLE_DATA_DIR`. Returns
/// whether the command was carried out; for `check`, whether the member can be stopped.
///
/// # Errors
///
/// [`CommandError`]. The command may have been carried out in part.
///
/// # Panics
///
/// For `recover` and `certificates`, which ask no member.
pub fn run(
    arguments: &ClusterArguments,
    data_dir: Option<OsString>,
    out: &mut dyn Write,
) -> Result<bool, CommandError> {
    let member = local_member(arguments.data_dir.clone(), data_dir, arguments.config.clone())?;
    converted(arguments.command.clone()).send(&member, arguments.json, out)
}

/// The member with the data directory from the flag, the variable or the configuration file.
pub(super) fn local_member(
    flag: Option<PathBuf>,
    variable: Option<OsString>,
    config: Option<PathBuf>,
) -> Result<AtMember, CommandError> {
    let dir = data_dir_of_server(flag, variable, config)?.ok_or(CommandError::NoDirectory)?;
    Ok(AtMember { route: Route::Socket(dir), limit: None })
}

fn converted(command: ClusterCommand) -> Command {
    match command {
        ClusterCommand::Init { addresses } => {
            Command::Init(init::Arguments { addresses, ..Default::default() })
        }
        ClusterCommand::Status => Command::Status(Default::default()),
        ClusterCommand::Add { address } => Command::Add(Add { address, ..Default::default() }),
        ClusterCommand::Remove { member } => {
            Command::Remove(Remove { member, ..Default::default() })
        }
        ClusterCommand::Replace { member, address } => {
            Command::Replace(Replace { member, address, ..Default::default() })
        }
        ClusterCommand::Transfer { to } => Command::Transfer(Transfer { to, ..Default::default() }),
        ClusterCommand::Check => Command::Check(Default::default()),
        ClusterCommand::Memory => Command::Memory,
        ClusterCommand::History => Command::History,
        ClusterCommand::Limits { tubes, watches, held, sessions } => {
            Command::Limits(limits::Arguments {
                tubes,
                watches,
                held,
                sessions,
                ..Default::default()
            })
        }
        ClusterCommand::Recover(_) | ClusterCommand::Certificates(_) => {
            unreachable!("it asks no member")
        }
    }
}
