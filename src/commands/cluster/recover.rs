//! `beanpole cluster recover`.

use std::path::PathBuf;

use clap::Args;

use crate::commands::connection::{ConnectionArguments, LocalArguments, block_on};
use crate::commands::exit::{Step, backup_failed, keep_files_private, say, setup_failed, usage};
use crate::commands::new_cluster::{NewCluster, copy};
use beanpole_config::{data_dir_of_server, path_parser};
use beanpole_planted::Bug;
use beanpole_setup::{HostLock, Layout, Service};
use beanpole_tools::backup::{self, BackupError};

/// Create a new cluster from a surviving member after permanent loss of quorum
///
/// Stop that member first. It becomes the only member of a new cluster, which agents and operators
/// follow, and the command prints how to join the others. The previous data is kept in a subdirectory.
#[derive(Debug, Args)]
pub(super) struct Arguments {
    /// Write a new data directory instead, and start nothing
    #[arg(long, value_name = "DIR", value_parser = path_parser())]
    to: Option<PathBuf>,

    /// The confirmation code that a run without this flag prints
    #[arg(long, value_name = "WORD")]
    confirm: Option<String>,

    /// Go on even if the cluster is running with a quorum. Its agents then leave it, and its newer jobs, behind
    #[arg(long)]
    force: bool,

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
        let write = || backup::recover_member(&layout.data_dir, to, self.confirm.as_deref(), &say);
        copy((&layout, to), write, self.force, connection.json)
    }

    fn in_place(&self, layout: Layout) -> Step<NewCluster> {
        let dir = &layout.data_dir;
        if !dir.exists() {
            let sudo = if Service::MEMBER.needs_root() {
                "repeat this command with sudo, or "
            } else {
                ""
            };
            return Err(usage(format!(
                "there is no member in {}: {sudo}pass --config FILE or --data-dir DIR",
                dir.display()
            )));
        }
        let host = HostLock::take(&layout).map_err(setup_failed)?;
        let is_confirmed = |cluster| self.confirm == Some(backup::confirmation(cluster));
        let plan = block_on(host.plan_recovery(is_confirmed, self.force, backup::members_of))
            .map_err(setup_failed)?;
        if !plan.needs_queue() {
            let text =
                "This member has already left that cluster, and keeps the data that it has now.";
            return Ok(NewCluster::unchanged(host, text));
        }
        let draft = host.new_draft().map_err(setup_failed)?;
        let made = backup::recover_in_place(dir, &draft, self.confirm.as_deref(), &say);
        let outcome = made.map_err(backup_failed)?;
        let previous = host.carry_out(&plan, 0).map_err(setup_failed)?.previous;
        Ok(NewCluster { host, outcome, previous })
    }
}
