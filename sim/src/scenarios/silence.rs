//! Each mishap of an application host, with and without `--lease`, and at both levels.

use anyhow::Result;

use super::clients::three;
use crate::cluster::Cluster;
use crate::trial::{Mishap, Trial};
use crate::world::pick;

async fn suffer_all(cluster: &Cluster, lease: Option<u64>, millis: u64) -> Result<()> {
    for mishap in Mishap::PASSING.into_iter().chain(Mishap::FINAL) {
        Trial { mishap, lease, millis }.run(cluster).await?;
    }
    Trial { mishap: pick(&Mishap::PASSING), lease, millis: 2_000 }.run(cluster).await
}

pub(super) async fn a_silent_agent_keeps_its_jobs_until_their_ttr() -> Result<()> {
    suffer_all(&*three().await?, None, 70_000).await
}

/// That is longer than members remember expired sessions.
pub(super) async fn a_job_is_finished_after_ten_minutes_of_silence() -> Result<()> {
    let trial = Trial { mishap: pick(&Mishap::PASSING), lease: None, millis: 600_000 };
    trial.run(&*three().await?).await
}

pub(super) async fn a_silent_agent_with_a_lease_loses_its_jobs() -> Result<()> {
    suffer_all(&*three().await?, Some(10), 25_000).await
}
