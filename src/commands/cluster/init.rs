//! `beanpole cluster init`.

use clap::Args;

use crate::commands::answer::{CommandError, Exchange};
use beanpole_admin::{AskError, PEER_CONTACT_MAX, Route, status_when};
use beanpole_config::read_dialled;
use beanpole_protocol::admin::{PHASE_SERVING, Request};

/// Manual setup: create a cluster on this server, and add the servers at the given addresses
#[derive(Debug, Args)]
pub(super) struct Arguments {
    /// Member addresses (HOST:PORT) of the other waiting servers
    #[arg(value_name = "ADDRESS", value_parser = read_dialled)]
    addresses: Vec<String>,
}

impl Arguments {
    pub(super) async fn run(&self, exchange: &mut Exchange<'_>) -> Result<bool, CommandError> {
        if self.addresses.is_empty() {
            tokio::time::sleep(PEER_CONTACT_MAX).await;
        }
        if !exchange.ask_and_show(Request::Init { addresses: self.addresses.clone() }).await? {
            return Ok(false);
        }
        for address in &self.addresses {
            // A member that does not serve yet would refuse the request. After a minute it is sent
            // nevertheless, because the refusal names the reason.
            if let Route::Socket(dir) = &exchange.member.route {
                status_when(dir, || Ok::<_, AskError>(()), |it| it.phase == PHASE_SERVING).await?;
            }
            if !exchange.ask_and_show(Request::Add { address: address.clone() }).await? {
                return Ok(false);
            }
        }
        Ok(true)
    }
}
