//! A burst of jobs that is larger than the files which a member owns, and the few jobs that remain of it.

use anyhow::{Context, Result, ensure};

use crate::client::{Client, id_in, is_interruption};
use crate::cluster::{AGENT, Cluster};
use crate::world::{millis, sleep};

const JOBS: usize = 100;
const JOB_BYTES: usize = 40_000;
const REMAINING_JOBS: usize = 10;
const TUBE: &str = "ops.burst";
const REMAINING_TUBE: &str = "ops.remaining";

/// The pause before the next attempt, milliseconds.
const RETRY: u64 = 500;

/// Puts the burst through the agent, and deletes it. Returns the small jobs that remain.
///
/// It may move the leadership, so each part is repeated for up to `limit` milliseconds.
pub async fn work_off(cluster: &Cluster, limit: u64) -> Result<Vec<u64>> {
    let remaining = repeat(cluster, limit, async |client| {
        client.enter(REMAINING_TUBE).await?;
        put_all(client, REMAINING_JOBS, 10).await
    });
    let remaining = remaining.await?;
    let burst = repeat(cluster, limit, async |client| {
        client.enter(TUBE).await?;
        delete_ready(client).await?;
        let ids = put_all(client, JOBS, JOB_BYTES).await?;
        delete_all(client, &ids).await
    });
    burst.await.map(|()| remaining)
}

/// Deletes these jobs through the agent within `limit` milliseconds.
pub async fn finish(cluster: &Cluster, ids: &[u64], limit: u64) -> Result<()> {
    let deadline = millis() + limit;
    let finished = repeat(cluster, limit, async |client| delete_all(client, ids).await);
    finished.await.context("workers cannot finish the remaining jobs")?;
    ensure!(millis() <= deadline, "workers have finished {} ms late", millis() - deadline);
    Ok(())
}

/// Repeats an interrupted `attempt` on a new connection, for up to `limit` milliseconds.
async fn repeat<T>(
    cluster: &Cluster,
    limit: u64,
    attempt: impl AsyncFn(&mut Client) -> Result<T>,
) -> Result<T> {
    let deadline = millis() + limit;
    loop {
        match async { attempt(&mut cluster.client(AGENT).await?).await }.await {
            Err(error) if is_interruption(&error) && millis() < deadline => sleep(RETRY).await,
            ended => return ended,
        }
    }
}

/// Deletes what an interrupted attempt has left of the burst.
async fn delete_ready(client: &mut Client) -> Result<()> {
    client.send(&vec!["reserve-with-timeout 0"; JOBS].join("\r\n")).await?;
    let mut ids = Vec::new();
    for _ in 0..JOBS {
        ids.extend(id_in(&client.reply().await?, "RESERVED").ok());
    }
    match ids.is_empty() {
        true => Ok(()),
        false => delete_all(client, &ids).await,
    }
}

/// Puts jobs of that size all at once, and returns their ids.
pub async fn put_all(client: &mut Client, count: usize, bytes: usize) -> Result<Vec<u64>> {
    let put = format!("put 0 0 600 {bytes}\r\n{}", "x".repeat(bytes));
    client.send(&vec![put; count].join("\r\n")).await?;
    let mut ids = Vec::new();
    for _ in 0..count {
        ids.push(id_in(&client.reply().await.context("a put of the burst")?, "INSERTED")?);
    }
    Ok(ids)
}

async fn delete_all(client: &mut Client, ids: &[u64]) -> Result<()> {
    let deletes = Vec::from_iter(ids.iter().map(|id| format!("delete {id}")));
    client.send(&deletes.join("\r\n")).await?;
    for id in ids {
        let reply = client.reply().await?;
        // An earlier attempt may have deleted it.
        ensure!(["DELETED", "NOT_FOUND"].contains(&&*reply), "the delete of job {id} got {reply}");
    }
    Ok(())
}
