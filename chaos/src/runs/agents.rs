//! Starts the agents of a run, and the scripted clients behind them.

use std::net::SocketAddr;
use std::path::Path;
use std::sync::mpsc::SyncSender;

use anyhow::{Context, Result, anyhow};

use super::options::{Live, Setup, Via};
use crate::history::Line;
use crate::operations::{Actor, Cli, Operator, TakenBackup, Tenant};
use beanpole_testbed::clock::Clock;
use beanpole_testbed::{AGENT_CERTIFICATE, Agent, Client, Cluster};

/// Rules for the workload's tubes. Members evaluate them for each job, but they never apply, because the
/// checks of the workload do not model rules.
const WORKLOAD_RULES: &str = "set tube-* max_failures=1000 max_jobs=1000000 expire=7d";

/// The client whose permissions the workload has.
const APP: &str = "app";
/// The names of the workload's agents. In a created cluster, only the first joins, and the others and the gateways
/// have its token: each invited agent gets a name of its own, and the workload repeats keyed puts at any agent.
const WORKLOAD_NAMES: [&str; 3] = [APP, "app-b", "app-c"];

/// The agents of a run.
#[derive(Default)]
pub(super) struct Agents {
    /// Those that the workload connects to, if any. An upgrade has two old ones and a new one, and restarts the
    /// first as a new one.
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
        let start = |program: &Path, name, client| agent(live, cluster, program, (name, client));
        // The workload's agents have no options. The others serve scripts, which cannot go on after a put in doubt.
        let scripted = |program: &Path, name| {
            start(program, name, name)?.without_failing_fast(program).map_err(|why| anyhow!(why))
        };
        let (old, new) = (&*live.program, live.newest_program());
        let programs = match (live.via, &live.setup) {
            (Via::Members, _) => vec![],
            (Via::Agent, Setup::Plain) => vec![old],
            (Via::Agent, Setup::Production { .. }) => vec![old, old],
            (Via::Agent, Setup::Upgrade { .. }) => vec![old, old, new],
        };
        let mut agents = Self::default();
        for (program, name) in programs.into_iter().zip(WORKLOAD_NAMES) {
            agents.workload.push(start(program, name, APP)?);
        }
        if live.setup.has_tokens() {
            let gateway = |member| {
                let log = live.out.join(format!("agent-member-{member}.log"));
                Agent::with_token(old, cluster, APP, member..member + 1, &log)?
                    .without_failing_fast(old)
            };
            let gateways = (0..cluster.member_count()).map(gateway).collect::<Result<_, _>>();
            agents.gateways = gateways.map_err(|why| anyhow!(why))?;
        }
        if live.setup != Setup::Plain {
            // With tokens, each version has a scripted client, and so joins a created cluster.
            let program = if live.setup.has_tokens() { old } else { new };
            agents.operator = Some(scripted(program, "operator")?);
        }
        if live.setup.checks_when_applied() {
            agents.tenant = Some(scripted(new, "mailer")?);
        }
        Ok(agents)
    }

    /// The addresses through which clients reach each of the members with these addresses.
    pub(super) fn routes_to(&self, members: Vec<SocketAddr>) -> Vec<SocketAddr> {
        if self.gateways.is_empty() {
            members
        } else {
            self.gateways.iter().map(Agent::address).collect()
        }
    }

    /// A new connection with the operator's permissions.
    pub(super) fn operator_client(&self) -> Result<Client> {
        Ok(self.operator.as_ref().context("the run has no operator")?.client())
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
        let (mut cli, client, lines) =
            (cli(live.newest_program(), cluster), agent.client(), lines.clone());
        cli.tube(WORKLOAD_RULES)?;
        let races_with_clear = live.setup.checks_when_applied();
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
        Some(
            Tenant {
                cli: cli(live.newest_program(), cluster),
                client,
                clock,
                lines: lines.clone(),
            }
            .start(),
        )
    }
}

/// Runs the commands of `program` at each member in turn.
pub(super) fn cli(program: &Path, cluster: &Cluster) -> Cli {
    let members = (0..cluster.member_count()).map(|member| cluster.data(member));
    Cli::new(program, members.collect())
}

/// An agent with this name, which has the permissions of `client` if the cluster has tokens.
fn agent(
    live: &Live,
    cluster: &Cluster,
    program: &Path,
    (name, client): (&str, &str),
) -> Result<Agent> {
    let log = live.out.join(format!("agent-{name}.log"));
    let started = if live.setup.is_created() && name == client {
        Agent::join(program, cluster, client, &log)
    } else if live.setup.is_created() {
        Agent::with_copied_files(program, cluster, (name, client), &log)
    } else if live.setup.has_tokens() {
        Agent::with_token(program, cluster, client, 0..cluster.member_count(), &log)
    } else {
        anonymous(live, cluster, program, &log)
    };
    started.map_err(|why| anyhow!(why))
}

/// An agent without a token. It knows all members, also those that are added later.
fn anonymous(live: &Live, cluster: &Cluster, program: &Path, log: &Path) -> Result<Agent, String> {
    let (address, flags): (fn(&Cluster, usize) -> SocketAddr, _) = match live.has_tls {
        true => (Cluster::tls_address, cluster.certificates().flags(AGENT_CERTIFICATE)),
        false => (Cluster::address_at, Vec::new()),
    };
    let members: Vec<_> = (0..live.members.into()).map(|place| address(cluster, place)).collect();
    Agent::with_flags(program, &members, &flags, log)
}
