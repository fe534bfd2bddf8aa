//! Workers that hold their jobs for long, under `overrun` and `share=workers`. They use an agent, so they outlive failovers.

use anyhow::{Context, Result, ensure};

use super::rules::set_rules;
use crate::client::Client;
use crate::cluster::{AGENT, Cluster};
use crate::world::{pick, sleep, within};

/// Large enough for some jobs to be evicted.
const BODY_BYTES: usize = 900;

/// The weights of the two tubes of a pool.
const WEIGHTS: [usize; 2] = [1, 3];

pub(super) async fn round(cluster: &Cluster, round: u32) -> Result<()> {
    let wait = async || {
        sleep(within(0..500)).await;
        anyhow::Ok(())
    };
    overrun(cluster, round, wait).await?;
    share_workers(cluster, round, wait).await
}

/// A job outlasts its TTR of 1 s, and keeps the only slot of its tube until its worker deletes it or asks for another.
pub async fn overrun(
    cluster: &Cluster,
    round: u32,
    meanwhile: impl AsyncFn() -> Result<()>,
) -> Result<()> {
    let tube = format!("ops.slow.{round}");
    set_rules(cluster, &tube, &["overrun=1h", "max_reserved=1", "max_failures=1"]).await?;
    let (mut worker, mut rival) = (watcher(cluster, &tube).await?, watcher(cluster, &tube).await?);
    let slow = put(&mut worker, &tube, 1).await?;
    let next = put(&mut worker, &tube, 600).await?;
    worker.expect("reserve", &format!("RESERVED {slow} ")).await?;
    meanwhile().await?;
    // This wait runs on the same clock as the TTR, which stands still during an outage.
    let rivals_reply = rival.ask("reserve-with-timeout 2").await?;
    // If the worker has lost its session, this op ends the round before the rival is judged.
    worker.expect(&format!("touch {next}"), "NOT_FOUND").await?;
    ensure!(rivals_reply == "TIMED_OUT", "{rivals_reply:?} while job {slow} is overdue");
    if pick(&[true, false]) {
        worker.expect(&format!("delete {slow}"), "DELETED").await?;
        return worker.expect(&format!("delete {next}"), "DELETED").await;
    }
    worker.expect("reserve-with-timeout 0", &format!("RESERVED {next} ")).await?;
    let stats = worker.stats(&format!("stats-job {slow}"), &["state", "timeouts"]).await?;
    ensure!(stats.as_deref() == Some("buried 1"), "the abandoned job {slow} is {stats:?}");
    worker.expect(&format!("delete {slow}"), "DELETED").await?;
    worker.expect(&format!("delete {next}"), "DELETED").await
}

/// A worker collects the jobs of a pool, and finishes only some. Each must come from the tube with the least load.
pub async fn share_workers(
    cluster: &Cluster,
    round: u32,
    meanwhile: impl AsyncFn() -> Result<()>,
) -> Result<()> {
    let pool = format!("ops.shared.{round}");
    set_rules(cluster, &pool, &["share=workers"]).await?;
    let mut worker = watcher(cluster, &pool).await?;
    let (mut ready, mut held) = ([Vec::new(), Vec::new()], [Vec::new(), Vec::new()]);
    for (jobs, weight) in ready.iter_mut().zip(WEIGHTS) {
        let tube = format!("{pool}.{weight}");
        set_rules(cluster, &tube, &[&format!("pool={pool}"), &format!("weight={weight}")]).await?;
        for _ in 0..7 {
            jobs.push(put(&mut worker, &tube, 3_000).await?);
        }
    }
    for step in 0..7 {
        if step == 4 {
            meanwhile().await?;
            // Turns alone would not give this tube its workers back.
            for id in held[1].drain(..) {
                worker.expect(&format!("delete {id}"), "DELETED").await?;
            }
        }
        worker.send("reserve-with-timeout 50").await?;
        let id = worker.reserved().await?;
        let chosen = ready.iter().position(|jobs| jobs.first() == Some(&id));
        let chosen = chosen.with_context(|| format!("job {id} is not the first of its tube"))?;
        let other = 1 - chosen;
        ensure!(
            held[chosen].len() * WEIGHTS[other] <= held[other].len() * WEIGHTS[chosen],
            "job {id} went to the tube with more load: {held:?} are held at weights {WEIGHTS:?}"
        );
        held[chosen].push(ready[chosen].remove(0));
    }
    for id in held.iter().chain(&ready).flatten() {
        worker.expect(&format!("delete {id}"), "DELETED").await?;
    }
    Ok(())
}

async fn watcher(cluster: &Cluster, tube: &str) -> Result<Client> {
    let mut client = cluster.client(AGENT).await?;
    client.expect(&format!("watch {tube}"), "WATCHING").await?;
    client.expect("ignore default", "WATCHING").await?;
    Ok(client)
}

async fn put(client: &mut Client, tube: &str, ttr: u32) -> Result<u64> {
    client.expect(&format!("use {tube}"), "USING").await?;
    client.put(&format!("0 0 {ttr}"), &"x".repeat(BODY_BYTES)).await
}
