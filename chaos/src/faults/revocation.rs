//! A client loses its permission for a tube while its workers wait there, behind an agent.
//!
//! Jobs are put right after the revocation, and again before it is healed. The workers must get none of them.
//! A manual setup removes the permission from the tokens files, and a created cluster revokes the whole token.

use std::fs;
use std::time::Duration;

use anyhow::{Result, anyhow, ensure};

use super::scene::{Scene, hurting, production};
use super::{FaultError, Installed, up};
use crate::history::{Audit, Topic};
use crate::workload::script::{ask, expect, put};
use beanpole_testbed::{Agent, Client, Cluster, Random, run};

const PERMISSION: &str = "work=pay.*";
/// The client that loses it, and the one that puts the jobs.
const CONTRACTOR: &str = "contractor";
const BILLING: &str = "billing";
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
    production(cluster)?;
    let failed = |error| FaultError::not_taken(format!("{error:#}"));
    let mut clients = Clients::start(cluster, &format!("pay.{}", random.bits())).map_err(failed)?;
    let members = scene.members.clone();
    match cluster.is_created() {
        true => revoke(cluster, CONTRACTOR)?,
        false => set_revoked(cluster, &members, Some(PERMISSION))?,
    }
    clients.put().map_err(failed)?;
    let note = format!("{PERMISSION} is revoked");
    let fault = hurting(&[], note, move |cluster| match cluster.is_created() {
        // The next such fault invites both names again.
        true => revoke(cluster, BILLING),
        false => set_revoked(cluster, &members, None),
    });
    Ok(fault.audited_by(move |cluster| {
        let problem = clients.verify(cluster.is_created()).err().map(|error| format!("{error:#}"));
        // The sessions of a killed agent would last until their leases expire, and Q9 would count them.
        clients.contractor.terminate();
        clients.billing.terminate();
        Audit::new(Topic::Permissions, "a revoked permission stops working", problem)
    }))
}

fn revoke(cluster: &mut Cluster, name: &str) -> Result<(), FaultError> {
    let leader = cluster.leader();
    run(&mut cluster.command(leader, &["token", "revoke", name])).map_err(FaultError::not_taken)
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

fn agent(cluster: &Cluster, name: &str) -> Result<Agent> {
    let (program, dir) = (cluster.program(), cluster.profile_dir(name));
    fs::create_dir_all(&dir)?;
    let log = dir.with_extension("log");
    let started = match cluster.is_created() {
        true => Agent::join(program, cluster, name, &log),
        false => Agent::with_token(program, cluster, name, 0..cluster.member_count(), &log),
    };
    started.map_err(|why| anyhow!(why))
}

impl Clients {
    /// Each worker processes a job, which shows that it had the permission, and waits for the next.
    fn start(cluster: &Cluster, tube: &str) -> Result<Self> {
        let (contractor, billing) = (agent(cluster, CONTRACTOR)?, agent(cluster, BILLING)?);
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

    fn verify(&mut self, is_locked_out: bool) -> Result<()> {
        self.put()?;
        for worker in &mut self.workers {
            // The worker may be refused, disconnected, or left waiting.
            let reply = worker.reply(DELIVERY_WAIT).unwrap_or_default();
            ensure!(!reply.starts_with(b"RESERVED"), "a waiting worker got a job");
        }
        let mut newcomer = self.contractor.client();
        for id in &self.jobs {
            for command in [format!("peek {id}"), format!("delete {id}")] {
                match is_locked_out {
                    true => expect_no_reply(&mut self.contractor.client(), &command)?,
                    false => expect(&mut newcomer, &command, "NOT_FOUND")?,
                }
            }
            let reply = ask(&mut self.producer, &format!("peek {id}"))?;
            ensure!(reply.starts_with("FOUND"), "job {id} is lost: {reply}");
        }
        Ok(())
    }
}

/// An agent whose token is rejected keeps a client waiting, and then disconnects it.
fn expect_no_reply(client: &mut Client, command: &str) -> Result<()> {
    let reply = client
        .send(format!("{command}\r\n").as_bytes())
        .ok()
        .and_then(|()| client.reply(DELIVERY_WAIT));
    let reply = String::from_utf8_lossy(&reply.unwrap_or_default()).into_owned();
    ensure!(reply.is_empty(), "{command:?} got {reply:?} with a revoked token");
    Ok(())
}
