//! `beanpole join`.

use std::path::PathBuf;

use clap::Args;
use serde_json::json;

use super::cluster::members::keys_warning;
use super::connection::block_on;
use super::exit::{Step, print, say_now, setup_failed};
use super::new_member::{MemberArguments, Prepared, conclude, configure, share, start};
use super::values::{TOKEN_HELP, read_member};
use beanpole_config::path_parser;
use beanpole_planted::Bug;
use beanpole_setup::{Applied, Choices, JoinToken, Role, SetupError};

/// Make this host a member of a cluster, and start its server
#[derive(Debug, Args)]
pub(super) struct Arguments {
    #[arg(value_name = "TOKEN", help = TOKEN_HELP)]
    token: String,

    #[command(flatten)]
    member: MemberArguments,

    /// Take the place of this member, which is removed
    #[arg(long, value_name = "ID", value_parser = read_member)]
    replace: Option<u64>,

    /// Set aside any data that this host had before it got the token, even that of another cluster
    #[arg(long)]
    fresh: bool,

    /// With --replace: replace a running member even while another one is down
    #[arg(long, requires = "replace")]
    force: bool,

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
        let (host, address) =
            self.member.place(self.config, self.data_dir, self.replace.is_some())?;
        let layout = host.layout();
        let choices = Choices {
            replaced: self.replace,
            is_fresh: self.fresh,
            is_forced: self.force,
            ..Choices::default()
        };
        // It is only a warning, because the address may belong to a NAT gateway.
        if !layout.has_data() && !address.is_local() {
            say_now(&format!(
                "warning: {} is not an address of this host. --address takes the name of the host that joins, and not \
                 that of another member. If the command fails, repeat it with this host's name",
                address.member()
            ));
        }
        let Applied { must_start, has_left, previous, settings } =
            block_on(host.join((&address, &token), &choices, self.member.check(layout)?))?;
        configure(&host, &self.member.flags.agreeing_with(&settings, &layout.config), must_start)?;
        if has_left {
            let text = "This member was restored or recovered after it used that token, and stays in its new cluster.";
            conclude(
                text,
                self.json.then(|| json!({"config": layout.config.display().to_string()})),
            );
            return start(host, must_start, move |_, layout| {
                share(self.member.shared_agent, layout, &address)
            });
        }
        if let Some(previous) = previous {
            say_now(&format!("The previous data of this host is in {}.", previous.display()));
        }
        start(host, must_start, move |host, layout| {
            drop(host);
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
            share(self.member.shared_agent, layout, &address)
        })
    }
}
