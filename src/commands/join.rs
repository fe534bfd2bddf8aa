//! `beanpole join`.

use std::path::PathBuf;

use clap::Args;
use serde_json::json;

use super::cluster::members::keys_warning;
use super::connection::block_on;
use super::exit::{Step, print, say_now, setup_failed};
use super::new_member::{MemberArguments, Prepared, conclude, configure, must_start, start};
use super::values::TOKEN_HELP;
use beanpole_config::path_parser;
use beanpole_planted::Bug;
use beanpole_setup::{DirectoryLock, JoinToken, Role, SetupError, has_left, retire_obsolete};

/// Make this host a member of a cluster, and start its server
#[derive(Debug, Args)]
pub(super) struct Arguments {
    #[arg(value_name = "TOKEN", help = TOKEN_HELP)]
    token: String,

    #[command(flatten)]
    member: MemberArguments,

    /// Take the place of this member, which is removed
    #[arg(long, value_name = "ID")]
    replace: Option<u64>,

    /// Set aside any data that this host had before it got the token, even that of another cluster
    #[arg(long)]
    fresh: bool,

    /// The configuration file to write (default: that of the package, or config.toml in the data directory)
    #[arg(long, value_name = "FILE", value_parser = path_parser(), conflicts_with = "data_dir")]
    config: Option<PathBuf>,

    /// The data directory (default: that of the package, or ~/.local/state/beanpole/member)
    #[arg(long, short = 'b', value_name = "DIR", value_parser = path_parser())]
    data_dir: Option<PathBuf>,

    /// Print the result as one line of JSON
    #[arg(long)]
    json: bool,
}

impl Arguments {
    pub(super) fn run(self, bug: Option<Bug>) -> Step {
        self.prepare().map_err(setup_failed)?.run(bug)
    }

    fn prepare(self) -> Result<Prepared, SetupError> {
        let token = JoinToken::read(&self.token, Role::Member)?;
        let (layout, address) = self.member.place(self.config, self.data_dir)?;
        if has_left(&layout, &token) {
            let must_start = must_start(&layout)?;
            configure(&layout, &self.member.flags, must_start)?;
            let text = "This member was restored or recovered after it used that token, and stays in its new cluster.";
            conclude(
                text,
                self.json.then(|| json!({"config": layout.config.display().to_string()})),
            );
            return start(layout, must_start, |_| Ok(()));
        }
        if let Some(previous) =
            block_on(retire_obsolete(&layout, &token, self.replace, self.fresh))?
        {
            say_now(&format!("The previous data of this host is in {}.", previous.display()));
        }
        let must_start = must_start(&layout)?;
        let alone = DirectoryLock::take(&layout.data_dir)?;
        block_on(beanpole_setup::prepare_joining(&layout, &address, &token))?;
        let settings = block_on(beanpole_setup::settings_to_take(&layout, &token))?;
        configure(
            &layout,
            &self.member.flags.agreeing_with(&settings, &layout.config),
            must_start,
        )?;
        drop(alone);
        start(layout, must_start, move |layout| {
            let id =
                block_on(beanpole_setup::join(layout, (&address, &token), self.replace, say_now))?;
            if let Some(removed) = self.replace {
                say_now(&keys_warning(removed, true));
            }
            let config = layout.config.display().to_string();
            print(&match self.json {
                true => format!("{}\n", json!({"config": config, "member": id})),
                false => format!("This host is member {id}, with the configuration {config}.\n"),
            });
            Ok(())
        })
    }
}
