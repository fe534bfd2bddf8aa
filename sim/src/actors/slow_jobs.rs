//! Workers that hold their jobs for long, under `overrun` and `share=workers`. They use an agent, so they outlive failovers.

use anyhow::{Context, Result, ensure};

use crate::client::Client;
use crate::cluster::{AGENT, Cluster};
use crate::world::{millis, once_in, pick, sleep, within};

/// Large enough for some jobs to be evicted.
const BODY_BYTES: usize = 900;

/// The weights of the two tubes of a pool.
const WEIGHTS: [u64; 2] = [1, 3];

/// What a pool charges for a running job, milliseconds.
pub(super) const DEPOSIT: u64 = 5_000;
/// The least that it charges for a finished one.
const CHARGE_MIN: u64 = 5;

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
    cluster.set_rules(&tube, &["max_reserved=1", "max_failures=1"]).await?;
    // `max_reserved` implies `overrun`.
    if once_in(2) {
        cluster.set_rules(&tube, &["overrun=1h"]).await?;
    }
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
/// The time of the finished jobs counts too.
pub async fn share_workers(
    cluster: &Cluster,
    round: u32,
    meanwhile: impl AsyncFn() -> Result<()>,
) -> Result<()> {
    let pool = format!("ops.shared.{round}");
    cluster.set_rules(&pool, &["share=workers"]).await?;
    let mut worker = watcher(cluster, &pool).await?;
    let (mut ready, mut held) = ([Vec::new(), Vec::new()], [Vec::new(), Vec::new()]);
    for (jobs, weight) in ready.iter_mut().zip(WEIGHTS) {
        let tube = format!("{pool}.{weight}");
        cluster.set_rules(&tube, &[&format!("pool={pool}"), &format!("weight={weight}")]).await?;
        for _ in 0..7 {
            jobs.push(put(&mut worker, &tube, 3_000).await?);
        }
    }
    // The most that the finished jobs can have cost their tube for its weight.
    let (began, mut charged) = (millis(), 0);
    for step in 0..7 {
        if step == 4 {
            meanwhile().await?;
            // Turns alone would not give this tube its workers back.
            for id in held[1].drain(..) {
                worker.expect(&format!("delete {id}"), "DELETED").await?;
            }
            charged = millis() - began + CHARGE_MIN;
        }
        worker.send("reserve-with-timeout 50").await?;
        let id = worker.reserved().await?;
        let chosen = ready.iter().position(|jobs| jobs.first() == Some(&id));
        let chosen = chosen.with_context(|| format!("job {id} is not the first of its tube"))?;
        let load = |tube: usize| held[tube].len() as u64 * DEPOSIT / WEIGHTS[tube];
        ensure!(
            load(chosen) <= load(1 - chosen) + charged,
            "job {id} went to the tube with more load: {held:?} are held at weights {WEIGHTS:?}"
        );
        held[chosen].push(ready[chosen].remove(0));
    }
    for id in held.iter().chain(&ready).flatten() {
        worker.expect(&format!("delete {id}"), "DELETED").await?;
    }
    Ok(())
}

pub(super) async fn watcher(cluster: &Cluster, tube: &str) -> Result<Client> {
    let mut client = cluster.client(AGENT).await?;
    client.expect(&format!("watch {tube}"), "WATCHING").await?;
    client.expect("ignore default", "WATCHING").await?;
    Ok(client)
}

pub(super) async fn put(client: &mut Client, tube: &str, ttr: u32) -> Result<u64> {
    client.expect(&format!("use {tube}"), "USING").await?;
    client.put(&format!("0 0 {ttr}"), &"x".repeat(BODY_BYTES)).await
}
