//! `beanpole import`.
//!
//! Its `--data-dir` is the directory to create, and the connection options belong to `--to`. So it declares them
//! itself, with these constraints.

use std::ffi::OsString;
use std::io::stdout;
use std::path::PathBuf;
use std::process::ExitCode;

use clap::Args;

use super::connection::{ClientCertificate, HEADING, LocalArguments, RemoteArguments, read_server};
use super::exit::{EXIT_DATA_DIR, Step, data_dir_status, end, failed, keep_files_private};
use super::values::NEEDLESS_YES_HELP;
use beanpole_config::{JOB_SIZE_MAX_LIMIT, path_parser};
use beanpole_migration::import::{ImportError, Order};
use beanpole_setup::HostLock;
use beanpole_system::chain::Chain;

/// Import the jobs of a stopped beanstalkd
#[derive(Debug, Args)]
#[command(
    after_help = "Jobs get the state that they would have after a restart of beanstalkd. Its directory is \
         not modified."
)]
pub(super) struct Arguments {
    /// beanstalkd's binlog directory (its flag -b)
    #[arg(long, value_name = "DIR", value_parser = path_parser())]
    from: PathBuf,

    /// Create this data directory for a new server
    #[arg(long, short = 'b', value_name = "DIR", value_parser = path_parser(),
          required_unless_present_any = ["to", "dry_run"])]
    data_dir: Option<PathBuf>,

    /// Only report tubes, jobs and damaged records
    #[arg(long, display_order = 3)]
    dry_run: bool,

    /// Import the rest if records are damaged, and keep the damaged bytes in the file `skipped` of the new
    /// directory, or of the working directory
    #[arg(long, display_order = 4)]
    skip_damaged: bool,

    /// Import the jobs even if an earlier import or move may have brought some of them into this cluster
    #[arg(long, requires = "to", conflicts_with = "data_dir", display_order = 4)]
    allow_duplicates: bool,

    /// Print the result as one line of JSON
    #[arg(long, display_order = 6)]
    json: bool,

    #[command(flatten, next_display_order = 11)]
    certificate: ClientCertificate,

    /// Put the jobs into the running cluster of the connection options, exactly once and with new ids
    #[arg(long, conflicts_with = "data_dir", display_order = 2)]
    to: bool,

    #[arg(long, short, help = NEEDLESS_YES_HELP)]
    yes: bool,

    // The released completions for zsh name the conflict twice.
    /// The member's configuration file
    #[arg(long, value_name = "FILE", value_parser = path_parser(), requires = "to",
          conflicts_with_all = ["data_dir", "data_dir"], help_heading = HEADING, display_order = 5)]
    config: Option<PathBuf>,

    /// Connect to these member addresses with TLS; the default port is 11390 (default: BEANPOLE_SERVER)
    #[arg(long, value_name = "HOST[:PORT],..", value_delimiter = ',', value_parser = read_server, requires = "to",
          conflicts_with = "data_dir", help_heading = HEADING, display_order = 7)]
    server: Vec<String>,

    /// Use the credentials that `beanpole login` has saved, by name or directory (default: BEANPOLE_PROFILE)
    #[arg(long, value_name = "NAME", requires = "to", conflicts_with = "data_dir", help_heading = HEADING,
          display_order = 8)]
    profile: Option<OsString>,

    /// Authenticate with the token in FILE (default: BEANPOLE_TOKEN_FILE)
    #[arg(long, value_name = "FILE", value_parser = path_parser(), requires = "to", conflicts_with = "data_dir",
          help_heading = HEADING, display_order = 9)]
    token_file: Option<PathBuf>,

    /// Verify the server with the CA certificates in FILE (default: BEANPOLE_TLS_CA)
    #[arg(long, value_name = "FILE", value_parser = path_parser(), requires = "to", conflicts_with = "data_dir",
          help_heading = HEADING, display_order = 10)]
    tls_ca: Option<PathBuf>,
}

impl Arguments {
    pub(super) fn run(self) -> Step {
        keep_files_private();
        let Self { config, server, profile, token_file, tls_ca, certificate, .. } = self;
        let local = LocalArguments { config, data_dir: None };
        let remote = RemoteArguments { server, profile, token_file, tls_ca, certificate };
        let to = (self.to && !self.dry_run).then(|| remote.cluster_ports(&local)).transpose()?;
        let dir = self.data_dir.as_deref().filter(|_| !self.dry_run);
        let host = dir
            .map(HostLock::of_new_directory)
            .transpose()
            .map_err(|it| end(data_dir_status(&it), it))?;
        let order = Order {
            from: &self.from,
            data_dir: self.data_dir.as_deref(),
            to,
            is_dry_run: self.dry_run,
            skips_damaged: self.skip_damaged,
            is_json: self.json,
            allows_duplicates: self.allow_duplicates,
            job_size_max: JOB_SIZE_MAX_LIMIT,
        };
        order.run(&mut stdout().lock()).map_err(|error| import_failed(&error))?;
        host.iter().try_for_each(HostLock::give_queue_to_owner).map_err(failed)
    }
}

/// Prints why an import has failed, and returns the status.
pub(super) fn import_failed(error: &ImportError) -> ExitCode {
    match error.is_about_the_directory() {
        true => end(EXIT_DATA_DIR, Chain(error)),
        false => failed(Chain(error)),
    }
}
