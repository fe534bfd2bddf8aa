//! Workers that disconnect while they wait. A job that none of them has received must not count as failed.

use anyhow::{Context, Result, ensure};

use crate::client::{Client, PATIENCE};
use crate::cluster::{AGENT, Cluster};
use crate::world::{now, once_in, pick, sleep, within};

/// Longer than the latency between a client and its server, milliseconds. A disconnect that is still in transit when
/// the reply is written looks like a crash.
const TRANSIT: u64 = 10;

/// With `is_calm`, no member fails. Otherwise one may take an attempt with it that nobody can rule out.
pub(super) async fn round(cluster: &Cluster, round: u32, is_calm: bool) -> Result<()> {
    let tube = format!("ops.quit.{round}");
    cluster.set_rules(&tube, &["max_failures=1"]).await?;
    let mut producer = cluster.client(AGENT).await?;
    producer.expect(&format!("use {tube}"), "USING").await?;
    let mut workers = Vec::new();
    for _ in 0..within(1..5) {
        let machine = if once_in(2) { AGENT } else { pick(&cluster.members()) };
        let mut worker = cluster.client(machine).await?;
        worker.expect(&format!("watch {tube}"), "WATCHING").await?;
        worker.expect("ignore default", "WATCHING").await?;
        worker.send("reserve").await?;
        workers.push(worker);
    }
    // A fault that begins meanwhile delays the disconnects on their way into the log.
    sleep(within(0..pick(&[5, 300, 2_000]))).await;
    drop(workers);
    sleep(TRANSIT).await;
    let id = producer.put("0 0 600", "healthy").await?;
    expect_unharmed(&mut producer, id, is_calm).await
}

/// Checks that a job which no worker has received has not failed, and deletes it. With `is_exact`, it must not have an
/// attempt either.
pub async fn expect_unharmed(client: &mut Client, id: u64, is_exact: bool) -> Result<()> {
    let (stats, deadline) = (format!("stats-job {id}"), now().after(PATIENCE));
    while now() < deadline {
        // The job may pass through several sessions, each of which is closed a little later.
        sleep(300).await;
        let job = client.stats(&stats, &["state", "timeouts", "reserves"]).await?;
        let job = job.with_context(|| format!("job {id} is gone"))?;
        if job.starts_with("reserved 0 ") {
            continue;
        }
        let is_unharmed = job == "ready 0 0" || !is_exact && job.starts_with("ready 0 ");
        ensure!(
            is_unharmed,
            "job {id} reached no worker, but its state, failures and attempts are {job:?}"
        );
        if client.ask(&format!("delete {id}")).await? == "DELETED" {
            return Ok(());
        }
    }
    anyhow::bail!("job {id} stays reserved for a worker that has gone")
}
