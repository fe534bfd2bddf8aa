//! Commands that take transfers from each other, with the requests of `move` and `import --to`.

use anyhow::{Result, bail, ensure};
use beanpole_protocol::admin::{
    JobBody, Reply, Request, StagingChange, StagingJob, StagingReply, StagingRequest,
};

use crate::client::id_in;
use crate::cluster::Cluster;
use crate::world::{pick, sleep, within};

const PIECE_BYTES: usize = 3_000;

/// The states of consecutive jobs. No run reaches the end of their delay.
const STATES: [&str; 3] = ["ready", "delayed", "buried"];
const DELAY_SECONDS: u32 = 1_000_000_000;

/// How often a command is repeated. Even without a rival, a late copy of an older opening can fence it.
const REPETITIONS_MAX: u32 = 100;

/// A newer command has opened the transfer, or the cluster has yet to reach the level of transfers.
#[derive(Debug)]
struct Fenced;

impl std::fmt::Display for Fenced {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("the command was fenced")
    }
}

/// One run of a command.
struct Command<'a> {
    cluster: &'a Cluster,
    transfer: String,
    id: u64,
    last_step: u64,
    /// How many jobs the transfer has imported.
    done: u64,
}

/// Two imports of one binlog race, and then a move races with the one that adopts its batch.
pub(super) async fn round(cluster: &Cluster, round: u32) -> Result<()> {
    let (tube, name) = (format!("ops.transfer.{round}"), format!("import-{round}"));
    let rival = async || {
        sleep(within(0..50)).await;
        import(cluster, &name, &tube, within(1..4)).await
    };
    tokio::try_join!(rival(), rival())?;
    let imported = repeated(async || import(cluster, &name, &tube, 1).await).await?;

    let [old, new] = ["old", "new"].map(|it| format!("move-{round}-{it}"));
    let mut frozen = Command::open(cluster, &old).await?;
    frozen.stage(&tube, imported).await?;
    let thaw = async {
        sleep(within(0..20)).await;
        unless_fenced(frozen.publish(imported, Vec::new()).await)
    };
    let adoption = repeated(async || unless_fenced(adopt(cluster, &old, &new, imported).await));
    tokio::try_join!(thaw, adoption)?;
    take_transferred(cluster, &tube, imported + 1).await
}

/// Imports some more jobs. Returns how many the transfer has then, unless the command is fenced.
pub async fn import(cluster: &Cluster, name: &str, tube: &str, jobs: u64) -> Result<Option<u64>> {
    let run = async {
        let mut command = Command::open(cluster, name).await?;
        for number in command.done..command.done + jobs {
            command.stage(tube, number).await?;
            command.publish(number, vec![(0, number + 1)]).await?;
        }
        anyhow::Ok(command.done)
    };
    unless_fenced(run.await)
}

async fn adopt(cluster: &Cluster, old: &str, new: &str, job: u64) -> Result<()> {
    let mut heir = Command::open(cluster, new).await?;
    let mut old = Command::open(cluster, old).await?;
    heir.step(StagingChange::Adopt { transfer: old.transfer.clone(), number: old.last_step })
        .await?;
    heir.publish(job, Vec::new()).await?;
    // The old transfer must no longer have the job. If it has changed before the adoption, this is fenced.
    old.publish(job, Vec::new()).await
}

/// Deletes the jobs of a tube, which must be exactly those numbered below `jobs`, in their states and order.
async fn take_transferred(cluster: &Cluster, tube: &str, jobs: u64) -> Result<()> {
    let mut client = cluster.client(pick(&cluster.members())).await?;
    client.expect(&format!("use {tube}"), "USING").await?;
    for (number, state) in (0..jobs).zip(STATES.iter().cycle()) {
        client.send(&format!("peek-{state}")).await?;
        let (line, body) = client.reply_with_body().await?;
        ensure!(body == piece(number).0.repeat(2), "job {number} of {jobs} is not {line:?}");
        client.expect(&format!("delete {}", id_in(&line, "FOUND")?), "DELETED").await?;
    }
    for state in STATES {
        client.expect(&format!("peek-{state}"), "NOT_FOUND").await?;
    }
    Ok(())
}

async fn repeated<T>(command: impl AsyncFn() -> Result<Option<T>>) -> Result<T> {
    for _ in 0..REPETITIONS_MAX {
        if let Some(result) = command().await? {
            return Ok(result);
        }
        sleep(within(100..1_000)).await;
    }
    bail!("a command without a rival was always fenced")
}

fn unless_fenced<T>(result: Result<T>) -> Result<Option<T>> {
    match result {
        Err(error) if error.is::<Fenced>() => Ok(None),
        result => result.map(Some),
    }
}

/// Half of the body of a job.
fn piece(number: u64) -> JobBody {
    JobBody(format!("{number:PIECE_BYTES$}").into_bytes())
}

impl<'a> Command<'a> {
    async fn open(cluster: &'a Cluster, name: &str) -> Result<Self> {
        let mut command = Self {
            cluster,
            transfer: name.to_owned(),
            id: within(0..u64::MAX),
            last_step: 0,
            done: 0,
        };
        let (source, host, sample) = Default::default();
        command.step(StagingChange::Open { source, host, sample }).await?;
        Ok(command)
    }

    async fn stage(&mut self, tube: &str, number: u64) -> Result<()> {
        let (state, priority) = (STATES[number as usize % STATES.len()], u32::try_from(number)?);
        let job = StagingJob {
            id: number,
            tube: tube.to_owned(),
            priority,
            // The delays are far enough apart that their rounding cannot change the order.
            delay: if state == "delayed" { DELAY_SECONDS + priority } else { 0 },
            is_buried: state == "buried",
            bytes: 2 * PIECE_BYTES as u64,
            body: piece(number),
            ..StagingJob::default()
        };
        self.step(StagingChange::Stage(vec![job])).await?;
        self.step(StagingChange::Append(piece(number))).await
    }

    async fn publish(&mut self, job: u64, done: Vec<(u64, u64)>) -> Result<()> {
        self.step(StagingChange::Publish { publish: vec![job], discard: Vec::new(), done }).await
    }

    async fn step(&mut self, change: StagingChange) -> Result<()> {
        let (transfer, number) = (self.transfer.clone(), self.last_step + 1);
        let request = StagingRequest::Step { transfer, command: self.id, number, change };
        match self.cluster.order_at(&self.cluster.members(), Request::Staging(request)).await? {
            Reply::Staging(StagingReply::Applied { number, refused, done })
                if refused.is_empty() =>
            {
                (self.last_step, self.done) = (number, done.first().map_or(0, |range| range.1));
                Ok(())
            }
            Reply::Staging(StagingReply::Fenced) => bail!(Fenced),
            other => bail!("a step got {other:?}"),
        }
    }
}
