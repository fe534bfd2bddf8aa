//! `beanpole backup`.

use std::io::{IsTerminal, StdoutLock, stdout};
use std::num::NonZeroUsize;
use std::path::PathBuf;

use clap::{Args, Subcommand};
use rustix::fs::{FileType, Mode, fchmod, fstat};

use super::connection::{HEADING, LocalArguments, Purpose, RemoteArguments};
use super::exit::{Step, failed, keep_files_private, report, say, usage};
use beanpole_config::path_parser;
use beanpole_tools::backup;

/// Extensions that promise a compressed file. Such a name would become a directory, which a later upload would miss.
const COMPRESSED: [&str; 6] = ["gz", "tgz", "bz2", "xz", "zst", "zip"];

/// Back up a running server or member
#[derive(Debug, Args)]
#[command(
    disable_help_subcommand = true,
    subcommand_negates_reqs = true,
    args_conflicts_with_subcommands = true,
    after_help = "The backup contains every write acknowledged before the command started. \
                  Restore it with `beanpole restore`.\nExit status: 0 done; 1 refused or failed; \
                  5 bad usage; 69 no member answers."
)]
pub(super) struct Arguments {
    /// A new directory or .tar file for the backup, or - for a tar archive on standard output
    #[arg(long, value_name = "DIR", required = true, value_parser = path_parser())]
    to: Option<PathBuf>,

    // Not `LocalArguments`, whose options `check` would inherit.
    /// The member's configuration file
    #[arg(long, value_name = "FILE", conflicts_with = "data_dir", value_parser = path_parser(), help_heading = HEADING)]
    config: Option<PathBuf>,

    /// The member's data directory (default: BEANPOLE_DATA_DIR)
    #[arg(long, short = 'b', value_name = "DIR", value_parser = path_parser(), help_heading = HEADING)]
    data_dir: Option<PathBuf>,

    /// If there is no quorum, back up this member's local state
    #[arg(long)]
    stale: bool,

    /// Put the backup into DIR, named by the time, and keep the newest N of that series. If DIR neither exists nor
    /// ends in a slash, it names the backup, and the series has the names that differ from it only in digits
    #[arg(long, value_name = "N")]
    keep: Option<NonZeroUsize>,

    #[command(subcommand)]
    command: Option<Command>,

    /// Print the result as one line of JSON
    #[arg(long, global = true)]
    json: bool,

    #[command(flatten)]
    remote: RemoteArguments,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Verify the checksums of a backup, and that its queue can be loaded
    Check {
        /// The backup: a directory, a tar file, or - for standard input. An archive is unpacked in TMPDIR
        #[arg(value_name = "DIR", value_parser = path_parser())]
        dir: PathBuf,
    },
}

impl Arguments {
    pub(super) fn run(self) -> Step {
        keep_files_private();
        if let Some(Command::Check { dir }) = &self.command {
            return report(backup::verify(dir), self.json);
        }
        let mut out = stdout().lock();
        let to = self.to.expect("clap requires it without a command");
        let is_archive = to.as_os_str() == backup::STANDARD_STREAM;
        if is_archive && self.json {
            return Err(usage(
                "--json cannot be combined with --to -, because both write to standard output",
            ));
        }
        if is_archive && self.keep.is_some() {
            return Err(usage("--keep cannot be combined with --to -: name a directory"));
        }
        if is_archive && out.is_terminal() {
            let error = "cannot write an archive to a terminal, which would corrupt it: redirect standard \
                     output, and run docker, kubectl or ssh without -t";
            return Err(failed(error));
        }
        let is_series = |name: &[u8]| name.iter().any(u8::is_ascii_digit);
        let is_directory = to.exists() || to.as_os_str().as_encoded_bytes().ends_with(b"/");
        let is_compressed =
            to.extension().is_some_and(|end| COMPRESSED.iter().any(|it| end == *it));
        if is_compressed && !is_directory {
            return Err(usage(
                "backup does not compress: end the name with .tar, or pipe the output of --to - into a compressor",
            ));
        }
        if self.keep.is_some()
            && !is_directory
            && !is_series(to.file_name().unwrap_or_default().as_encoded_bytes())
        {
            say(&format!(
                "warning: {} becomes one backup, so --keep has no effect. For a directory of backups, end the name with a slash",
                to.display()
            ));
        }
        let local = LocalArguments { config: self.config, data_dir: self.data_dir };
        let target = self.remote.target(&local, Purpose::Vouch)?;
        if is_archive {
            make_private(&out);
        }
        let member = target.member();
        report(backup::back_up(&member, &to, self.keep, self.stale, &mut out), self.json)
    }
}

/// The shell has created the file of `> FILE` with its own umask. A device, such as `/dev/null`, keeps its mode.
fn make_private(out: &StdoutLock<'_>) {
    if fstat(out).is_ok_and(|it| FileType::from_raw_mode(it.st_mode).is_file()) {
        // Some file systems have no modes, and the file may belong to another user.
        _ = fchmod(out, Mode::RUSR | Mode::WUSR);
    }
}
