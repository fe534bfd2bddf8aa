//! `beanpole cluster recover`.

use std::path::PathBuf;

use clap::Args;

use crate::commands::connection::{ConnectionArguments, LocalArguments};
use crate::commands::exit::{Step, backup_failed, keep_files_private, say, setup_failed, usage};
use crate::commands::successor::{Successor, report_copy};
use beanpole_config::{data_dir_of_server, path_parser};
use beanpole_planted::Bug;
use beanpole_setup::{DeclaredMember, Layout, Replacement, inherit_credentials};
use beanpole_tools::backup::{self, BackupError};

/// Create a new cluster from a surviving member after permanent loss of quorum
///
/// Stop that member first. It becomes the only member of a new cluster, which agents and operators
/// follow, and the command prints how to join the others. The previous data is kept in a subdirectory.
#[derive(Debug, Args)]
pub(crate) struct Arguments {
    /// Write a new data directory instead, and start nothing
    #[arg(long, value_name = "DIR", value_parser = path_parser())]
    to: Option<PathBuf>,

    /// The confirmation code that a run without this flag prints
    #[arg(long, value_name = "WORD")]
    confirm: Option<String>,

    /// Run the server in this process, even if the systemd unit is installed
    #[arg(long, conflicts_with = "to")]
    foreground: bool,
}

impl Arguments {
    pub(super) fn run(self, connection: ConnectionArguments, bug: Option<Bug>) -> Step {
        keep_files_private();
        if self.to.is_none() && connection.remote.names_remote() {
            return Err(usage(
                "run this command on the surviving member, without --server or --profile",
            ));
        }
        let LocalArguments { config, data_dir } = connection.local;
        let variable = std::env::var_os("BEANPOLE_DATA_DIR");
        let named = data_dir_of_server(data_dir, variable, config.clone()).map_err(usage)?;
        if self.to.is_some() && named.is_none() {
            return Err(usage(BackupError::NoDirectory));
        }
        let layout = Layout::of_member(config, named, self.foreground).map_err(setup_failed)?;
        let Some(to) = &self.to else {
            return self.in_place(layout)?.start(self.foreground, connection.json, bug);
        };
        let made = backup::recover_member(&layout.data_dir, to, self.confirm.as_deref(), &say);
        report_copy(made, &layout, to, connection.json)
    }

    fn in_place(&self, layout: Layout) -> Step<Successor> {
        let dir = &layout.data_dir;
        if !dir.exists() {
            return Err(usage(format!(
                "there is no member in {}: pass --config FILE or --data-dir DIR",
                dir.display()
            )));
        }
        if DeclaredMember::has_run_in(dir) {
            return Err(usage(
                "this is a declared member: start it, and start the lost peers empty or remove them from its peer list. \
                 It then logs the word for `recover` in its declaration. If it is too damaged to start, use --to DIR. \
                 If it no longer is one, delete declared.toml \
                 in its data directory",
            ));
        }
        if Layout::has_credentials(dir) && !layout.config.exists() {
            return Err(usage(format!(
                "{} does not exist: pass the member's --config FILE",
                layout.config.display()
            )));
        }
        if layout.is_created() && layout.is_moved() {
            return Err(usage(format!(
                "{} names another data directory than {}: move the directory back, or pass --to DIR",
                layout.config.display(),
                dir.display()
            )));
        }
        let replacement = Replacement::begin(&layout).map_err(setup_failed)?;
        let mut words = replacement.former_clusters().into_iter().map(backup::confirmation);
        if words.any(|word| self.confirm == Some(word)) {
            let text =
                "This member has already left that cluster, and keeps the data that it has now.";
            return Ok(Successor::unchanged(layout, text));
        }
        let draft = replacement.draft();
        let made = backup::recover_in_place(dir, &draft, self.confirm.as_deref(), &say);
        let outcome = made.map_err(backup_failed)?;
        inherit_credentials(dir, &draft).map_err(setup_failed)?;
        Ok(Successor { outcome, previous: replacement.commit().map_err(setup_failed)?, layout })
    }
}
