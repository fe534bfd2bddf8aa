//! A client loses its permission for a tube while its workers wait there, behind an agent.
//!
//! Jobs are put right after the revocation, and again before it is healed. The workers must get none of them.

use std::time::Duration;

use anyhow::{Result, anyhow, ensure};

use super::scene::{Scene, hurting};
use super::{FaultError, Installed, up};
use crate::history::{Audit, Topic};
use crate::testbed::{Agent, Client, Cluster, Random};
use crate::workload::script::{ask, expect, put};

const PERMISSION: &str = "work=pay.*";
/// The agent spreads sessions, so each member has one.
const WORKERS: usize = 3;
/// How long each worker is watched for a job.
const DELIVERY_WAIT: Duration = Duration::from_millis(100);

struct Clients {
    producer: Client,
    workers: Vec<Client>,
    contractor: Agent,
    billing: Agent,
    /// The jobs that were put after the revocation.
    jobs: Vec<u64>,
}

pub(super) fn install(
    scene: &Scene,
    cluster: &mut Cluster,
    random: &mut Random,
) -> Result<Installed, FaultError> {
    cluster.tokens().map_err(FaultError::missing)?;
    let failed = |error| FaultError::not_taken(format!("{error:#}"));
    let mut clients = Clients::start(cluster, &format!("pay.{}", random.bits())).map_err(failed)?;
    let members = scene.members.clone();
    set_revoked(cluster, &members, Some(PERMISSION))?;
    clients.put().map_err(failed)?;
    let note = format!("{PERMISSION} is revoked");
    let fault = hurting(&[], note, move |cluster| set_revoked(cluster, &members, None));
    Ok(fault.audited_by(move |_| {
        let problem = clients.verify().err().map(|error| format!("{error:#}"));
        // The sessions of a killed agent would last until their leases expire, and Q9 would count them.
        clients.contractor.terminate();
        clients.billing.terminate();
        Audit::new(Topic::Permissions, "a revoked permission stops working", problem)
    }))
}

fn set_revoked(
    cluster: &mut Cluster,
    members: &[usize],
    revoked: Option<&str>,
) -> Result<(), FaultError> {
    let written = cluster.tokens().map_err(FaultError::missing)?.write(revoked);
    written.map_err(|error| FaultError::not_taken(error.to_string()))?;
    up::reload(cluster, members, "tokens")
}

impl Clients {
    /// Each worker processes a job, which shows that it had the permission, and waits for the next.
    fn start(cluster: &Cluster, tube: &str) -> Result<Self> {
        let agent = |name| {
            let log = cluster.certificates().dir.join(format!("{name}.log"));
            Agent::with_token(cluster.program(), cluster, name, 0..cluster.member_count(), &log)
                .map_err(|why| anyhow!(why))
        };
        let (contractor, billing) = (agent("contractor")?, agent("billing")?);
        let mut producer = billing.client();
        expect(&mut producer, &format!("use {tube}"), "USING")?;
        let mut workers: Vec<Client> = (0..WORKERS).map(|_| contractor.client()).collect();
        for worker in &mut workers {
            let id = put(&mut producer, "0 0 60", "allowed")?;
            expect(worker, &format!("watch {tube}"), "WATCHING")?;
            expect(worker, "ignore default", "WATCHING")?;
            expect(worker, "reserve", "RESERVED")?;
            expect(worker, &format!("delete {id}"), "DELETED")?;
        }
        workers.iter_mut().try_for_each(|worker| worker.send(b"reserve\r\n"))?;
        ensure!(workers[0].is_silent_for(DELIVERY_WAIT), "a worker does not wait in an empty tube");
        Ok(Self { producer, workers, contractor, billing, jobs: Vec::new() })
    }

    fn put(&mut self) -> Result<()> {
        self.jobs.push(put(&mut self.producer, "0 0 60", "forbidden")?);
        Ok(())
    }

    fn verify(&mut self) -> Result<()> {
        self.put()?;
        for worker in &mut self.workers {
            // The worker may be refused, disconnected, or left waiting.
            let reply = worker.reply(DELIVERY_WAIT).unwrap_or_default();
            ensure!(!reply.starts_with(b"RESERVED"), "a waiting worker got a job");
        }
        let mut newcomer = self.contractor.client();
        for id in &self.jobs {
            expect(&mut newcomer, &format!("peek {id}"), "NOT_FOUND")?;
            expect(&mut newcomer, &format!("delete {id}"), "NOT_FOUND")?;
            let reply = ask(&mut self.producer, &format!("peek {id}"))?;
            ensure!(reply.starts_with("FOUND"), "job {id} is lost: {reply}");
        }
        Ok(())
    }
}
