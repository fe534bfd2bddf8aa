//! The requests of `move` and `import --to`.

use std::cell::Cell;

use anyhow::{Result, bail, ensure};
use beanpole_protocol::admin::{
    JobBody, Reply, Request, StagingChange, StagingJob, StagingReply, StagingRequest,
};
use beanpole_raft::CheckpointLimits;

use super::clients::roles;
use crate::actors::set_rules;
use crate::cluster::{Cluster, Setup};
use crate::world::{Ending, sleep, within};

const FAULTS: u32 = 8;
const PIECE_BYTES: usize = 3_000;

/// Two importers take one transfer from each other, while leaders crash or freeze, and all members lose power.
pub(super) async fn rival_commands_publish_each_job_once_through_crashes() -> Result<()> {
    let checkpoints = CheckpointLimits { log_bytes_min: 32 << 10, replay_ops_max: 100_000 };
    let cluster = Cluster::start(Setup { checkpoints, ..Setup::of(3) }, 3).await?;
    set_rules(&cluster, "default", &["coalesce=true"]).await?;
    let is_over = Cell::new(false);
    let rival = async || {
        while !is_over.get() {
            import(&cluster, within(1..6)).await?;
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
    let Some(jobs @ 4..) = import(&cluster, 3).await? else {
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

/// Imports some more jobs, each in two pieces. Returns how many the cluster has then, unless the command is fenced.
async fn import(cluster: &Cluster, jobs: u64) -> Result<Option<u64>> {
    let (command, mut last) = (within(0..u64::MAX), 0);
    let mut step = async |change| {
        let request = StagingRequest::Step {
            transfer: "import-1".to_owned(),
            command,
            number: last + 1,
            change,
        };
        match cluster.order_at(&cluster.members(), Request::Staging(request)).await? {
            Reply::Staging(StagingReply::Applied { number, refused, done })
                if refused.is_empty() =>
            {
                last = number;
                Ok(Some(done.first().map_or(0, |range| range.1)))
            }
            Reply::Staging(StagingReply::Fenced | StagingReply::Unavailable) => Ok(None),
            other => bail!("a step got {other:?}"),
        }
    };
    let Some(first) = step(StagingChange::Open {
        source: String::new(),
        host: String::new(),
        sample: Vec::new(),
    })
    .await?
    else {
        return Ok(None);
    };
    for id in first..first + jobs {
        let (mut job, piece) = (StagingJob::default(), JobBody(vec![b'x'; PIECE_BYTES]));
        (job.id, job.tube, job.priority) = (id, "default".to_owned(), id.try_into()?);
        (job.delay, job.is_buried) = (if id % 3 == 1 { 3_600 } else { 0 }, id % 3 == 2);
        (job.bytes, job.body) = (2 * PIECE_BYTES as u64, piece.clone());
        let publish = StagingChange::Publish {
            publish: vec![id],
            discard: Vec::new(),
            done: vec![(0, id + 1)],
        };
        for change in [StagingChange::Stage(vec![job]), StagingChange::Append(piece), publish] {
            if step(change).await?.is_none() {
                return Ok(None);
            }
        }
    }
    Ok(Some(first + jobs))
}
