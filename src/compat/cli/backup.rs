//! The arguments of `beanpole backup`, `beanpole restore` and `beanpole recover`.

use std::path::PathBuf;

use clap::{Parser, Subcommand};

use beanpole_config::path_parser;

/// `beanpole backup ..`
#[derive(Debug, Parser)]
#[command(
    name = "beanpole backup",
    bin_name = "beanpole backup",
    about = "Back up a running server or member",
    long_about = None,
    disable_help_subcommand = true,
    subcommand_negates_reqs = true,
    args_conflicts_with_subcommands = true,
    after_help = "The backup contains every write acknowledged before the command started. \
                  Restore it with `beanpole restore`.\nExit status: 0 done; 1 refused or failed; \
                  5 bad usage; 69 no member answers."
)]
pub struct BackupArguments {
    /// A new directory for the backup, or - for a tar archive on standard output
    #[arg(long, value_name = "DIR", required = true, value_parser = path_parser())]
    pub to: Option<PathBuf>,

    /// The member's configuration file
    #[arg(long, value_name = "FILE", conflicts_with = "data_dir", value_parser = path_parser())]
    pub config: Option<PathBuf>,

    /// The member's data directory (default: BEANPOLE_DATA_DIR)
    #[arg(long, short = 'b', value_name = "DIR", value_parser = path_parser())]
    pub data_dir: Option<PathBuf>,

    /// If there is no quorum, back up this member's local state
    #[arg(long)]
    pub stale: bool,

    /// The command.
    #[command(subcommand)]
    pub command: Option<BackupCommand>,
}

/// A command for a backup.
#[derive(Clone, Debug, PartialEq, Eq, Subcommand)]
pub enum BackupCommand {
    /// Verify the checksums of a backup, and that its queue can be loaded
    Check {
        /// The backup: a directory, a tar file, or - for standard input. An archive is unpacked in TMPDIR
        #[arg(value_name = "DIR", value_parser = path_parser())]
        dir: PathBuf,
    },
}

/// `beanpole restore ..`
#[derive(Debug, Parser)]
#[command(
    name = "beanpole restore",
    bin_name = "beanpole restore",
    about = "Restore a backup into a new data directory",
    long_about = None,
    after_help = "Use the directory for a new server, or for the first member of a new cluster. \
                  Jobs deleted since the backup reappear."
)]
pub struct RestoreArguments {
    /// The backup: a directory, a tar file, or - for standard input
    #[arg(long, value_name = "DIR", value_parser = path_parser())]
    pub from: PathBuf,

    /// The new data directory
    #[arg(long, short = 'b', value_name = "DIR", value_parser = path_parser())]
    pub data_dir: PathBuf,
}

/// `beanpole recover ..`
#[derive(Debug, Parser)]
#[command(
    name = "beanpole recover",
    bin_name = "beanpole recover",
    about = "Salvage jobs from a corrupt data directory",
    long_about = None,
    after_help = "Copies all readable jobs to a new directory, after reporting what is damaged, \
                  what is missing, and which deleted jobs may reappear. The damaged directory is \
                  not modified.\nExit status: 0 done; 1 refused, failed, or nothing is damaged; 5 \
                  bad usage."
)]
pub struct SalvageArguments {
    /// The damaged data directory
    #[arg(long, value_name = "DIR", value_parser = path_parser())]
    pub from: PathBuf,

    /// The new data directory
    #[arg(long, value_name = "DIR", value_parser = path_parser())]
    pub to: PathBuf,
}
