//! Takes a backup during faults, restores it on another machine, and records its jobs for Q18.

use std::collections::BTreeSet;
use std::path::Path;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::mpsc::SyncSender;

use anyhow::{Context, Result, bail};
use beanpole_chaos::history::{Backup, Line};
use beanpole_chaos::workload::read_body;
use beanpole_coordination::clock::Anchor;
use beanpole_datadir::{BackupReader, CheckpointFiles, OpenError, codec, found};
use beanpole_protocol::admin::{CheckpointRequest, JobSelection, JobsRequest, Reply, Request};
use beanpole_queue::LogicalTime;
use beanpole_system::clock::{Clock, SystemClock};
use beanpole_system::disk::Disk;
use beanpole_testbed::clock::Moment;
use beanpole_testing::sim::SimDisk;
use beanpole_wal::founding::Founding;

use crate::cluster::{Cluster, DATA_DIR, RESTORED, until};
use crate::world::{self, Process, now, observer, pick, sleep};

pub(super) async fn run(cluster: Rc<Cluster>, delay: u64, lines: SyncSender<Line>) -> Result<()> {
    sleep(delay).await;
    let began = now();
    let Some(ended) = restore_backup(&cluster).await? else { return Ok(()) };
    let jobs = jobs(&cluster).await?;
    cluster.kill(RESTORED);
    observer::count("backup restored");
    Ok(lines.send(Line::Backup(Backup { began, ended, jobs }))?)
}

/// Starts [`RESTORED`] from a new backup, and returns when that was taken. `None` if a fault has damaged it.
pub async fn restore_backup(cluster: &Cluster) -> Result<Option<Moment>> {
    let (files, anchor) = until("a backup", async || take(cluster).await).await?;
    let ended = now();
    let machine = &cluster.hosts[RESTORED].machine;
    machine.state.lock().is_foreign = true;
    let disk = machine.disk();
    match Process::new(machine).spawn(async move { restore(files, disk, &anchor) }).await? {
        Ok(()) => {}
        // The fault `Flip` may have damaged a run file that the member had not read yet.
        Err(_) if cluster.hosts.iter().any(|host| host.may_exit.get()) => return Ok(None),
        Err(error) => return Err(error).context("cannot restore the backup"),
    }
    cluster.spawn(RESTORED);
    cluster.until_serving(RESTORED).await?;
    Ok(Some(ended))
}

async fn take(cluster: &Cluster) -> Option<(CheckpointFiles, Anchor)> {
    let member = pick(&cluster.members());
    let request = Request::Checkpoint(CheckpointRequest::default());
    let Reply::Checkpoint(checkpoint) = cluster.ask(member, request).await? else { return None };
    let files = CheckpointFiles {
        disk: Arc::new(cluster.hosts[member].machine.disk().kill()),
        dir: DATA_DIR.into(),
        cluster: u128::from_str_radix(&checkpoint.cluster, 16).ok()?,
        index: checkpoint.newest.filter(|newest| *newest >= checkpoint.needed)?,
    };
    // The member may have replaced the checkpoint already.
    files.open().ok()?;
    let logical = LogicalTime(checkpoint.now_nanos);
    Some((files, Anchor { boot_id: 0, boot_nanos: 0, wall_nanos: world::wall_nanos(), logical }))
}

fn restore(files: CheckpointFiles, disk: SimDisk, anchor: &Anchor) -> Result<(), OpenError> {
    let reader = BackupReader::open(files)?;
    let backup = reader.check()?;
    let target = Founding::begin(Arc::new(disk) as Arc<dyn Disk>, Path::new(DATA_DIR))?;
    let clock: Arc<dyn Clock> = Arc::new(SystemClock::new(None));
    found(target, &clock, codec::bytes(anchor).into(), reader.records(&backup)?)
}

/// The workload's jobs in the restored server: their ids, and the keys in their bodies.
async fn jobs(cluster: &Cluster) -> Result<Vec<(u64, u64)>> {
    // A listing misses a job whose delay ends between two pages. That happens to a job only once.
    let ids = &ids(cluster).await? | &ids(cluster).await?;
    let (mut client, mut jobs) = (cluster.client(RESTORED).await?, Vec::new());
    for id in ids {
        client.send(&format!("peek {id}")).await?;
        let body = read_body(&client.reply_with_body().await?.1);
        jobs.push((id, if body.is_intact { body.key } else { 0 }));
    }
    Ok(jobs)
}

async fn ids(cluster: &Cluster) -> Result<BTreeSet<u64>> {
    let selection = JobSelection { tubes: "tube-*".to_owned(), ..JobSelection::default() };
    let mut request = JobsRequest { selection, ..JobsRequest::default() };
    let mut ids = BTreeSet::new();
    loop {
        let Reply::Jobs(page) = cluster.order(RESTORED, Request::Jobs(request.clone())).await?
        else {
            bail!("the restored server does not list its jobs");
        };
        ids.extend(page.jobs.iter().map(|job| job.id));
        request.after = page.next;
        if request.after.is_none() {
            return Ok(ids);
        }
    }
}
