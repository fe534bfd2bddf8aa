//! `beanpole cluster check`.

use clap::Args;

use crate::commands::answer::{CommandError, Exchange};
use beanpole_protocol::admin::{ProblemKind, Reply, Request};

/// The problems with which a member may not start again.
const START_PROBLEMS: [ProblemKind; 3] =
    [ProblemKind::Damaged, ProblemKind::KeyFiles, ProblemKind::Reload];

/// Exit with 0 if this member can be stopped without losing quorum or leaving an agent without a member, and could start
/// again; otherwise with 1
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
        let agents = match exchange.ask(Request::DependentAgents).await? {
            Reply::Agents(agents) => agents,
            other => return exchange.show(&other),
        };
        let problems = match exchange.ask(Request::Findings).await? {
            Reply::Findings(findings) => findings.problems,
            other => return exchange.show(&other),
        };
        let problem =
            problems.iter().find(|it| START_PROBLEMS.iter().any(|kind| it.kind == kind.name()));
        let (can_stop, remark) = match problem {
            _ if agents.count > 0 => {
                (false, format!("; but {agents} would be left without a member"))
            }
            Some(problem) => (false, format!("; but {}", problem.text)),
            None => (true, String::new()),
        };
        exchange.show(&Reply::Check { can_stop, reason: reason + &remark })
    }
}
