//! `beanpole cluster check`.

use clap::Args;

use super::exchange::Exchange;
use crate::commands::answer::CommandError;
use beanpole_protocol::admin::{Reply, Request};

/// Exit with 0 if this member can be stopped without losing quorum or leaving an agent without a member, otherwise with 1
#[derive(Debug, Args)]
pub(super) struct Arguments {
    /// Has no effect, because agents are always checked
    #[arg(long = "agents")]
    _agents: bool,
}

impl Arguments {
    pub(super) async fn run(&self, exchange: &mut Exchange<'_>) -> Result<bool, CommandError> {
        let reason = match exchange.ask(Request::Check).await? {
            Reply::Check { can_stop: true, reason } => reason,
            other => return exchange.show(&other),
        };
        let (can_stop, remark) = match exchange.ask(Request::DependentAgents).await? {
            Reply::Agents(agents) if agents.count == 0 => (true, String::new()),
            Reply::Agents(agents) => {
                (false, format!("; but {agents} would be left without a member"))
            }
            other => return exchange.show(&other),
        };
        exchange.show(&Reply::Check { can_stop, reason: reason + &remark })
    }
}
