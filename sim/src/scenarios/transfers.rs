//! The requests of `move` and `import --to`.

use std::cell::Cell;

use anyhow::{Result, bail, ensure};
use beanpole_raft::CheckpointLimits;

use super::clients::roles;
use crate::actors::import;
use crate::cluster::{Cluster, Setup};
use crate::world::{Ending, sleep, within};

const FAULTS: u32 = 8;

/// Two importers take one transfer from each other, while leaders crash or freeze, and all members lose power.
pub(super) async fn rival_commands_publish_each_job_once_through_crashes() -> Result<()> {
    let checkpoints = CheckpointLimits { log_bytes_min: 32 << 10, replay_ops_max: 100_000 };
    let cluster = Cluster::start(Setup { checkpoints, ..Setup::of(3) }, 3).await?;
    cluster.set_rules("default", &["coalesce=true"]).await?;
    let is_over = Cell::new(false);
    let rival = async || {
        while !is_over.get() {
            import(&cluster, "import-1", "default", within(1..6)).await?;
            sleep(within(0..300)).await;
        }
        Ok(())
    };
    let faults = async {
        for _ in 0..FAULTS {
            sleep(within(100..600)).await;
            inject(&cluster).await?;
        }
        is_over.set(true);
        anyhow::Ok(())
    };
    tokio::try_join!(rival(), rival(), faults)?;
    let Some(jobs @ 4..) = import(&cluster, "import-1", "default", 3).await? else {
        bail!("the last command was fenced, or no other succeeded")
    };
    let mut client = cluster.client(0).await?;
    for number in 0..=jobs {
        let found = client.stats(&format!("stats-job {}", number + 1), &["state", "pri"]).await?;
        let expected = (number < jobs)
            .then(|| format!("{} {number}", ["ready", "delayed", "buried"][number as usize % 3]));
        ensure!(found == expected, "job {number} of {jobs} is {found:?}");
    }
    Ok(())
}

async fn inject(cluster: &Cluster) -> Result<()> {
    let [leader, ..] = roles(cluster).await?;
    let ended = match within(0..3) {
        0 => Vec::new(),
        1 => vec![leader],
        _ => cluster.members(),
    };
    cluster.set_frozen(leader, ended.is_empty());
    ended.iter().for_each(|member| cluster.end(*member, Ending::PowerLoss));
    sleep(within(100..2_000)).await;
    cluster.set_frozen(leader, false);
    ended.iter().for_each(|member| cluster.spawn(*member));
    cluster.until_all_serve().await
}
