//! Checks that the other members take over when a minority has failed.

use std::io;
use std::time::Duration;

use anyhow::{Result, ensure};
use tokio::time::timeout;

use crate::client::Client;
use crate::cluster::Cluster;
use crate::world::{millis, observer, pick, sleep};

/// The longest time without a write, milliseconds.
pub const LIMIT: u64 = 1_500;

/// By then, the log says that a frozen member is silent, even if it was the leader.
const SILENT_AFTER: u64 = 1_300;

/// By then, the leader has counted a snapshot that a member has installed, milliseconds.
const INSTALLATION_KNOWN_AFTER: u64 = 50;

const TUBE: &str = "ops.probe";

/// False while a member catches up, because a quorum that needs it has to wait for that.
pub async fn is_in_step(cluster: &Cluster, leader: Option<usize>) -> bool {
    let Some(leader) = leader else { return false };
    let status = cluster.status(leader).await;
    status.is_some_and(|it| it.members.iter().all(|member| member.is_in_step != Some(false)))
}

/// A client that waits at a member that is about to freeze, and the tube that only it watches.
pub async fn waiter(cluster: &Cluster, member: usize) -> Result<(Client, String)> {
    let tube = format!("{TUBE}.{}", millis());
    Ok((cluster.waiter(member, &tube).await?, tube))
}

/// The others must accept a put in time, and hand no job to `waiter`.
pub async fn check(cluster: &Cluster, failed: &[usize], waiter: Option<(Client, String)>) {
    let others: Vec<_> = cluster.members().into_iter().filter(|it| !failed.contains(it)).collect();
    if others.len() <= failed.len() {
        return;
    }
    let began = millis();
    let work = async {
        let mut client = match first_put(cluster, pick(&others)).await {
            // A member refuses puts for a moment after its disk was full.
            Err(error) if error.root_cause().to_string() == "OUT_OF_MEMORY" => return Ok(()),
            put => put?,
        };
        let Some((_, tube)) = &waiter else { return Ok(()) };
        client.expect(&format!("use {tube}"), "USING").await?;
        sleep((began + SILENT_AFTER).saturating_sub(millis())).await;
        let id = client.put("0 0 60", "probe").await?;
        let state = client.stats(&format!("stats-job {id}"), &["state"]).await?;
        ensure!(state.as_deref() == Some("ready"), "a frozen member's client has got job {id}");
        Ok(())
    };
    match timeout(Duration::from_millis(LIMIT), work).await {
        Ok(Ok(())) => observer::count("failover in time"),
        Ok(Err(error)) => observer::report(format!("after {failed:?} failed: {error:#}")),
        Err(_) => observer::report(format!("no put within {LIMIT} ms after {failed:?} failed")),
    }
}

/// Puts a job at `member`. One that is in step may still lack a second of the log, and so need a snapshot, which
/// disconnects its clients. Only then, the put is repeated.
async fn first_put(cluster: &Cluster, member: usize) -> Result<Client> {
    let put = async || {
        let mut client = cluster.client(member).await?;
        client.expect(&format!("use {TUBE}"), "USING").await?;
        client.put("0 0 60", "x").await?;
        anyhow::Ok(client)
    };
    let snapshots = || observer::counts().remove("snapshot installed");
    let before = snapshots();
    match put().await {
        Err(error) if error.root_cause().is::<io::Error>() => {
            sleep(INSTALLATION_KNOWN_AFTER).await;
            if snapshots() == before { Err(error) } else { put().await }
        }
        put => put,
    }
}
