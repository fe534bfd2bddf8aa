//! Web requests and a Laravel worker behind the agent, which answers most of their commands itself.

use anyhow::{Result, ensure};

use crate::client::{Client, id_in};
use crate::cluster::{AGENT, Cluster};
use crate::world::{pick, sleep, within};

/// Each job is in the tube that its request has used, exactly once, and is reserved only from there.
pub(super) async fn round(cluster: &Cluster, round: u32) -> Result<()> {
    let queues = ["high", "mid", "low"].map(|it| format!("ops.visit.{round}.{it}"));
    let mut jobs = Vec::new();
    for _ in 0..within(1..8) {
        let queue = &queues[pick(&[0, 1, 2])];
        jobs.push((web_request(cluster, AGENT, queue).await?, queue.as_str()));
        sleep(within(0..100)).await;
    }
    let mut worker = Worker::new(cluster.client(AGENT).await?);
    while let Some(job) = worker.round(&queues).await? {
        let place = jobs.iter().position(|it| *it == job);
        let place = place.ok_or_else(|| anyhow::anyhow!("{job:?} is not among {jobs:?}"))?;
        jobs.remove(place);
        sleep(within(0..100)).await;
    }
    ensure!(jobs.is_empty(), "{jobs:?} were not delivered");
    Ok(())
}

/// Connects, puts one job, and closes.
pub async fn web_request(cluster: &Cluster, machine: usize, tube: &str) -> Result<u64> {
    let mut client = cluster.client(machine).await?;
    client.expect(&format!("use {tube}"), "USING").await?;
    client.put("0 0 600", "x").await
}

/// A worker that polls its queues in turn.
pub struct Worker {
    client: Client,
    watched: String,
}

impl Worker {
    pub fn new(client: Client) -> Self {
        Self { client, watched: "default".to_owned() }
    }

    /// Processes the first job that it finds. Returns its id and its queue.
    pub async fn round<'a>(&mut self, queues: &'a [String]) -> Result<Option<(u64, &'a str)>> {
        let Self { client, watched } = self;
        for queue in queues {
            client.expect(&format!("watch {queue}"), "WATCHING").await?;
            client.expect("list-tubes-watched", "OK").await?;
            if watched != queue {
                let previous = std::mem::replace(watched, queue.clone());
                client.expect(&format!("ignore {previous}"), "WATCHING 1").await?;
            }
            let reply = client.ask("reserve-with-timeout 0").await?;
            if reply == "TIMED_OUT" {
                continue;
            }
            let id = id_in(&reply, "RESERVED")?;
            let job = client.stats(&format!("stats-job {id}"), &["tube", "state"]).await?;
            ensure!(job == Some(format!("{queue} reserved")), "job {id} of {queue} is {job:?}");
            client.expect(&format!("delete {id}"), "DELETED").await?;
            return Ok(Some((id, queue)));
        }
        Ok(None)
    }
}
