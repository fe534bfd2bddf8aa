//! Slow disks, on which the writes of the log overlap.

use std::cell::RefCell;

use anyhow::{Result, ensure};
use futures_util::future::join_all;

use crate::cluster::{Cluster, Setup};
use crate::world::{Ending, millis, observer, pick, sleep, within};

const CLIENTS: usize = 16;

/// Puts from all clients for `lasts` milliseconds, with pauses below `pause`. Returns the id and the wait of each
/// acknowledged job.
async fn load(cluster: &Cluster, lasts: u64, pause: u64) -> Vec<(u64, u64)> {
    let puts = RefCell::new(Vec::new());
    let put = async |number: usize| -> Result<()> {
        let mut client = cluster.client(number % cluster.setup.members).await?;
        loop {
            sleep(within(0..pause)).await;
            let began = millis();
            let id = client.put("0 0 60", "job").await?;
            puts.borrow_mut().push((id, millis() - began));
        }
    };
    tokio::select! {
        biased;
        () = sleep(lasts) => {}
        _ = join_all((0..CLIENTS).map(put)) => {}
    }
    puts.take()
}

pub(super) async fn overlapping_writes_lose_no_acknowledged_job_in_a_power_failure() -> Result<()> {
    let cluster = Cluster::start(Setup { fsync_millis: 10..40, ..Setup::of(1) }, 1).await?;
    for _ in 0..20 {
        let puts = load(&cluster, within(600..1_000), 60).await;
        cluster.end(0, Ending::PowerLoss);
        observer::forget_entries();
        cluster.spawn(0);
        cluster.until_all_serve().await?;
        let mut client = cluster.client(0).await?;
        for (id, _) in puts.iter().rev().take(2 * CLIENTS) {
            let state = client.stats(&format!("stats-job {id}"), &["state"]).await?;
            ensure!(state.is_some(), "job {id} was acknowledged, and is lost");
        }
    }
    let is_reached = observer::counts().contains_key("log group durable behind a torn one");
    ensure!(is_reached, "no power failure left a durable group behind a torn one");
    Ok(())
}

/// One group at a time takes at least 1.5 writes.
pub(super) async fn a_put_waits_for_little_more_than_one_slow_write() -> Result<()> {
    const WRITE_MILLIS: u64 = 40;
    let members = pick(&[1, 3]);
    let fsync_millis = WRITE_MILLIS..WRITE_MILLIS + 1;
    let setup = Setup { fsync_millis, latency_millis: (0, 0), ..Setup::of(members) };
    let cluster = Cluster::start(setup, members).await?;
    load(&cluster, 2_000, 200).await;
    let puts = load(&cluster, 5_000, 200).await;
    let waited: u64 = puts.iter().map(|(_, wait)| wait).sum();
    let writes = waited as f64 / (puts.len() as u64 * WRITE_MILLIS) as f64;
    ensure!(writes <= 1.3, "a put of {members} members waits for {writes:.2} writes");
    Ok(())
}
