//! Jobs of two tubes crash their workers, back off, reach one dead-letter tube, and are retried.

use std::collections::BTreeMap;

use anyhow::{Result, bail, ensure};
use beanpole_protocol::admin::{
    FailedSelection, FailureReason, JobChange, JobRequest, JobSelection, Reply, Request,
};

use super::bulk::{all_of, change};
use crate::cluster::{AGENT, Cluster};
use crate::world::{millis, sleep};

/// The most deliveries of a job. A crash that coincides with an outage is not counted.
const DELIVERIES_MAX: usize = 12;

/// The jobs of a round, with their own tubes.
pub struct Failed {
    dead_letter: String,
    jobs: BTreeMap<u64, String>,
}

pub(super) async fn round(cluster: &Cluster, round: u32) -> Result<()> {
    retry_once(cluster, &fail_jobs(cluster, round, 4).await?).await
}

pub async fn fail_jobs(cluster: &Cluster, round: u32, count: usize) -> Result<Failed> {
    let dead_letter = format!("ops.dead.{round}");
    let rules = ["max_failures=2", "backoff=1s", &format!("dead_letter={dead_letter}")];
    cluster.set_rules(&format!("ops.crash.{round}.*"), &rules).await?;
    let (mut client, mut jobs) = (cluster.client(AGENT).await?, BTreeMap::new());
    for number in 0..count {
        let tube = format!("ops.crash.{round}.{}", number % 2);
        client.expect(&format!("use {tube}"), "USING").await?;
        jobs.insert(client.put("0 0 600", "crashes").await?, tube);
    }
    let mut left: Vec<u64> = jobs.keys().copied().collect();
    for _ in 0..DELIVERIES_MAX {
        let mut worker = cluster.client(AGENT).await?;
        for id in &left {
            worker.expect(&format!("reserve-job {id}"), "RESERVED").await?;
        }
        let crashed = millis();
        drop(worker);
        for id in std::mem::take(&mut left) {
            let stats = format!("stats-job {id}");
            let place = loop {
                match client
                    .stats(&stats, &["tube", "state", "timeouts"])
                    .await?
                    .unwrap_or_default()
                {
                    place if place.contains(" reserved") || place.contains(" delayed") => {
                        sleep(200).await
                    }
                    place => break place,
                }
            };
            if !place.starts_with(&format!("{dead_letter} ready")) {
                ensure!(place.starts_with(&jobs[&id]), "job {id} is {place:?} after a crash");
                ensure!(
                    place.ends_with(" 0") || millis() - crashed >= 1_000,
                    "job {id} did not back off"
                );
                left.push(id);
            }
        }
        if left.is_empty() {
            return Ok(Failed { dead_letter, jobs });
        }
    }
    bail!("the jobs {left:?} never reached the dead-letter tube")
}

/// Checks the failure records, retries the jobs, and checks that each runs once, in its own tube.
pub async fn retry_once(cluster: &Cluster, Failed { dead_letter, jobs }: &Failed) -> Result<()> {
    for (id, tube) in jobs.iter().take(2) {
        let request = Request::Job(JobRequest { id: *id, offset: 0 });
        let Reply::Job(details) = cluster.order_at(&cluster.members(), request).await? else {
            bail!("no job {id}")
        };
        // A member without a quorum answers from its own state, which may lag.
        if details.job.tube == *dead_letter {
            let found = details.job.failure.map(|it| (it.origin, it.reason));
            ensure!(
                found == Some((Some(tube.clone()), FailureReason::WorkerDisconnected)),
                "job {id} has {found:?}"
            );
        }
    }
    let selection =
        JobSelection { failed: Some(FailedSelection::default()), ..all_of(dead_letter) };
    change(cluster, selection, JobChange::Retry { unknown_to: None }).await?;
    let mut worker = cluster.client(AGENT).await?;
    for (id, tube) in jobs {
        let found = worker
            .stats(&format!("stats-job {id}"), &["tube", "state", "reserves", "timeouts"])
            .await?;
        ensure!(
            found == Some(format!("{tube} ready 0 0")),
            "after the retry, job {id} is {found:?}"
        );
        worker.expect(&format!("delete {id}"), "DELETED").await?;
    }
    for tube in jobs.values().take(2).chain([dead_letter]) {
        let left = worker.stats(&format!("stats-tube {tube}"), &["current-jobs-ready"]).await?;
        ensure!(left.is_none_or(|it| it == "0"), "{tube} has a job that was retried twice");
    }
    Ok(())
}
