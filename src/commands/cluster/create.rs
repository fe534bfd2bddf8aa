//! `beanpole cluster create`.

use clap::Args;
use serde_json::json;

use crate::commands::connection::{ConnectionArguments, block_on};
use crate::commands::exit::{Step, setup_failed};
use crate::commands::new_member::{
    MemberArguments, Prepared, configure, invite_members, share, start, warn_of_foreign,
};
use beanpole_config::certificate_seconds;
use beanpole_planted::Bug;
use beanpole_setup::{Layout, SetupError};

/// Create a cluster with TLS and tokens, start its first member, and print the next command
#[derive(Debug, Args)]
pub(super) struct Arguments {
    #[command(flatten)]
    member: MemberArguments,

    /// The lifetime of certificates, which renew themselves after half of it (default 90d)
    #[arg(long, alias = "tls-certificate-life", value_name = "TIME", value_parser = certificate_seconds)]
    certificate_life: Option<u32>,
}

impl Arguments {
    pub(super) fn run(self, connection: ConnectionArguments, bug: Option<Bug>) -> Step {
        self.prepare(connection).map_err(setup_failed)?.run(bug)
    }

    fn prepare(self, connection: ConnectionArguments) -> Result<Prepared, SetupError> {
        let ConnectionArguments { local, json, .. } = connection;
        let (host, address) = self.member.place(local.config, local.data_dir, false)?;
        let life = self.certificate_life.unwrap_or(self.member.check(host.layout())?);
        let is_new = !Layout::has_credentials(&host.layout().data_dir);
        let must_start = block_on(host.create(&address, life))?.must_start;
        configure(&host, &self.member.flags, must_start)?;
        if is_new {
            warn_of_foreign(&address, host.layout());
        }
        start(host, must_start, move |host, layout| {
            let is_own = must_start && !layout.is_service;
            block_on(host.initialize(is_own))?;
            invite_members(layout, is_own, json.then(|| json!({})))?;
            share(self.member.shared_agent, layout, &address)
        })
    }
}
