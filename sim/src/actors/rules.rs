//! Jobs that fail under tube rules, and a schedule.

use anyhow::{Result, ensure};

use crate::client::PATIENCE;
use crate::cluster::{AGENT, Cluster, until};
use crate::world::{self, observer, sleep};

const MINUTE_NANOS: u64 = 60_000_000_000;
/// The most times that a job may come back without a counted failure, because an outage is none.
const EXCUSED_MAX: usize = 10;

/// A worker holds a job beyond its TTR until the rule moves it to the dead-letter tube.
pub(super) async fn round(cluster: &Cluster, round: u32) -> Result<()> {
    let (tube, failed) = (format!("ops.rules.{round}"), format!("ops.failed.{round}"));
    cluster.set_rules(&tube, &["max_failures=2", &format!("dead_letter={failed}")]).await?;
    let mut client = cluster.client(AGENT).await?;
    client.expect(&format!("use {tube}"), "USING").await?;
    let id = client.put("0 0 1", "fails").await?;
    let stats = format!("stats-job {id}");
    for attempts in 1..=2 + EXCUSED_MAX {
        client.expect(&format!("reserve-job {id}"), "RESERVED").await?;
        let deadline = world::millis() + PATIENCE.as_millis() as u64;
        let place = loop {
            ensure!(world::millis() < deadline, "job {id} stays reserved beyond its TTR");
            sleep(300).await;
            let place = client.stats(&stats, &["tube", "state"]).await?;
            if place.as_ref().is_none_or(|it| !it.ends_with(" reserved")) {
                break place.unwrap_or_default();
            }
        };
        if place == format!("{failed} ready") {
            ensure!(attempts >= 2, "job {id} was moved at its first failure");
            return client.expect(&format!("delete {id}"), "DELETED").await;
        }
        ensure!(place == format!("{tube} ready"), "job {id} is {place:?} after its TTR");
    }
    anyhow::bail!("job {id} never reached the dead-letter tube")
}

/// A schedule that comes due each minute.
pub(super) struct Schedule {
    set_in_minute: u64,
}

impl Schedule {
    pub(super) async fn set(cluster: &Cluster) -> Result<Self> {
        cluster.set_rules("ops.cron", &["schedule=* * * * *"]).await?;
        Ok(Self { set_in_minute: world::wall_nanos() / MINUTE_NANOS })
    }

    /// Checks that it has put one job for the full minute that has passed, if one has.
    pub(super) async fn check(self, cluster: &Cluster) -> Result<()> {
        let due = || world::wall_nanos() / MINUTE_NANOS - self.set_in_minute;
        let due_before = due();
        sleep(1_500).await;
        let count = async || {
            let mut client = cluster.client(0).await.ok()?;
            client.stats("stats-tube ops.cron", &["current-jobs-ready"]).await.ok()
        };
        let jobs: u64 = until("stats", count).await?.map_or(Ok(0), |it| it.parse())?;
        ensure!((due_before.min(1)..=due()).contains(&jobs), "{jobs} jobs for {due_before} runs");
        if jobs > 0 {
            observer::count("scheduled job");
        }
        Ok(())
    }
}
