//! `beanpole token revoke`.

use std::io::stdout;

use clap::Args;

use crate::commands::answer::{CommandError, answered, show};
use crate::commands::connection::{ConnectionArguments, block_on};
use crate::commands::exit::Step;
use beanpole_admin::table::shown;
use beanpole_protocol::admin::{AccessRequest, Request};

/// Revoke a token or an invitation on all members, and close its connections
#[derive(Debug, Args)]
pub(super) struct Arguments {
    /// Its name in `token list`
    #[arg(value_name = "NAME")]
    name: String,
}

impl Arguments {
    pub(super) fn run(self, connection: &ConnectionArguments) -> Step {
        let member = connection.target()?.member();
        let request = Request::Access(AccessRequest::Revoke { name: self.name });
        let reply = block_on(member.ask(&request)).map_err(CommandError::from);
        answered(reply.and_then(|reply| show(&reply, connection.json, shown, &mut stdout())))
    }
}
