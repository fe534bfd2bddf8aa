//! Starts the agents of a run, and the scripted clients behind them.

use std::net::SocketAddr;
use std::ops::Range;
use std::path::Path;
use std::sync::mpsc::SyncSender;

use anyhow::{Result, anyhow};

use super::options::{Live, Setup, Via};
use crate::clock::Clock;
use crate::history::Line;
use crate::operations::{Actor, Cli, Operator, TakenBackup, Tenant};
use crate::testbed::{AGENT_CERTIFICATE, Agent, Cluster};

/// Rules for the workload's tubes. Members evaluate them for each job, but they never apply, because the
/// checks of the workload do not model rules.
const WORKLOAD_RULES: &str = "set tube-* max_failures=1000 max_jobs=1000000 expire=7d";

/// The agents of a run.
#[derive(Default)]
pub(super) struct Agents {
    /// Those that the workload connects to, if any.
    pub(super) workload: Vec<Agent>,
    /// One for each member if members require TLS and a token, which the harness's clients do not have.
    gateways: Vec<Agent>,
    operator: Option<Agent>,
    tenant: Option<Agent>,
}

impl Agents {
    pub(super) fn start(live: &Live, cluster: &Cluster) -> Result<Self> {
        if live.has_tls {
            cluster.certificates().add(&[AGENT_CERTIFICATE]).map_err(|why| anyhow!(why))?;
        }
        if live.setup.has_tokens() {
            return Self::with_tokens(live, cluster);
        }
        let mut agents = Self::default();
        if live.via == Via::Agent {
            agents.workload.push(anonymous(live, cluster, &live.program, "agent")?);
        }
        if let Setup::Upgrade { current, .. } = &live.setup {
            if live.via == Via::Agent {
                agents.workload.push(anonymous(live, cluster, current, "agent-new")?);
            }
            agents.operator = Some(anonymous(live, cluster, current, "agent-operator")?);
        }
        Ok(agents)
    }

    fn with_tokens(live: &Live, cluster: &Cluster) -> Result<Self> {
        let all = || 0..cluster.member_count();
        let start = |token, members: Range<usize>, name: &str| {
            let log = live.out.join(format!("agent-{name}.log"));
            Agent::with_token(cluster, token, members, &log).map_err(|why| anyhow!(why))
        };
        let gateway = |member| start("app", member..member + 1, &format!("member-{member}"));
        Ok(Self {
            workload: vec![start("app", all(), "app-1")?, start("app", all(), "app-2")?],
            gateways: all().map(gateway).collect::<Result<_>>()?,
            operator: Some(start("operator", all(), "operator")?),
            // It checks revocations, which the released version does not get right.
            tenant: (live.setup == Setup::Production)
                .then(|| start("mailer", all(), "mailer"))
                .transpose()?,
        })
    }

    /// The addresses through which clients reach each of the members with these addresses.
    pub(super) fn routes_to(&self, members: Vec<SocketAddr>) -> Vec<SocketAddr> {
        if self.gateways.is_empty() {
            members
        } else {
            self.gateways.iter().map(Agent::address).collect()
        }
    }

    /// Sets tube rules and starts the operator, if the run has one.
    pub(super) fn start_operator(
        &self,
        live: &Live,
        cluster: &Cluster,
        clock: Clock,
        lines: &SyncSender<Line>,
    ) -> Result<Option<Actor<Vec<TakenBackup>>>> {
        let Some(agent) = &self.operator else { return Ok(None) };
        let (mut cli, client, lines) = (cli(live, cluster), agent.client(), lines.clone());
        cli.tube(WORKLOAD_RULES)?;
        let races_with_clear = live.setup == Setup::Production;
        Ok(Some(Operator { cli, client, races_with_clear, clock, lines }.start()))
    }

    /// Starts the client with narrow permissions, if the run has one.
    pub(super) fn start_tenant(
        &self,
        live: &Live,
        cluster: &Cluster,
        clock: Clock,
        lines: &SyncSender<Line>,
    ) -> Option<Actor<()>> {
        let client = self.tenant.as_ref()?.client();
        Some(Tenant { cli: cli(live, cluster), client, clock, lines: lines.clone() }.start())
    }
}

fn cli(live: &Live, cluster: &Cluster) -> Cli {
    let members = (0..cluster.member_count()).map(|member| cluster.data(member));
    Cli::new(live.newest_program(), members.collect())
}

/// An agent without a token. It knows all members, also those that are added later.
fn anonymous(live: &Live, cluster: &Cluster, program: &Path, name: &str) -> Result<Agent> {
    let (address, flags): (fn(&Cluster, usize) -> SocketAddr, _) = match live.has_tls {
        true => (Cluster::tls_address, cluster.certificates().flags(AGENT_CERTIFICATE)),
        false => (Cluster::address_at, Vec::new()),
    };
    let members: Vec<_> = (0..live.members.into()).map(|place| address(cluster, place)).collect();
    let log = live.out.join(format!("{name}.log"));
    Agent::with_flags(program, &members, &flags, &log).map_err(|why| anyhow!(why))
}
