//! Members whose checkpoints and run files are damaged, and which crash while they repair them.

use std::cell::RefCell;
use std::path::{Path, PathBuf};

use anyhow::{Result, ensure};
use beanpole_protocol::admin::{CheckpointRequest, Reply, Request};
use beanpole_system::disk::Disk;
use beanpole_testing::sim::SimDisk;
use futures_util::future::join_all;

use crate::cluster::{Cluster, DATA_DIR, Setup, until};
use crate::world::{Ending, observer, pick, shuffle, sleep, within};

/// The id and the body of each acknowledged job.
type Jobs = RefCell<Vec<(u64, String)>>;

pub(super) async fn damaged_members_repair_themselves_through_crashes() -> Result<()> {
    let (size, jobs) = (pick(&[3, 3, 5]), Jobs::default());
    let cluster = backlog(size, size, &jobs).await?;
    let mut members = cluster.members();
    shuffle(&mut members);
    let damaged = &members[..within(2..size as u64) as usize];
    let faults = async {
        join_all(damaged.iter().map(|member| damage_and_crash(&cluster, *member))).await;
        until_intact(&cluster).await
    };
    tokio::select! {
        biased;
        result = faults => result?,
        () = supervise(&cluster) => {}
        () = keep_putting(&cluster, &jobs) => {}
    }
    ensure!(observer::counts().contains_key("damage found"), "no member has noticed its damage");
    expect_jobs(&cluster, &jobs).await
}

pub(super) async fn two_damaged_members_restart_one_at_a_time() -> Result<()> {
    let jobs = Jobs::default();
    let cluster = backlog(3, 3, &jobs).await?;
    let damaged = cluster.others(pick(&cluster.members()));
    for member in &damaged {
        let disk = cluster.hosts[*member].machine.disk();
        // A damaged body would be mended without a restart.
        disk.edit(&any_file(&disk, "runs"), |bytes| bytes[20] ^= 3);
    }
    join_all(damaged.iter().map(|member| checkpoint(&cluster, *member))).await;
    let restarts = async {
        loop {
            sleep(10).await;
            let Some(member) = damaged.iter().find(|it| !cluster.is_running(**it)) else {
                continue;
            };
            // A start takes time in real life.
            sleep(within(100..3_000)).await;
            let is_alone = cluster.others(*member).iter().all(|other| cluster.is_running(*other));
            ensure!(is_alone, "two members have restarted at once");
            cluster.spawn(*member);
        }
    };
    tokio::select! {
        biased;
        result = until_intact(&cluster) => result?,
        failed = restarts => return failed,
    }
    let repairs = observer::counts().get("repair installed").copied();
    ensure!(repairs == Some(2), "{repairs:?} repairs");
    expect_jobs(&cluster, &jobs).await
}

pub(super) async fn a_member_without_a_leader_lends_a_copy_after_a_power_failure() -> Result<()> {
    let jobs = Jobs::default();
    let cluster = backlog(3, 1, &jobs).await?;
    for _ in 0..within(0..20) {
        put(&cluster, &jobs).await?;
    }
    // The donor may be the last leader, and its log may end with entries that are not committed.
    let (leader, donor) = (pick(&cluster.members()), pick(&[1, 2]));
    let to = Some(cluster.id(leader).await?);
    cluster.order(0, Request::Transfer { to }).await?;
    tokio::select! {
        biased;
        () = sleep(within(500..1500)) => {}
        () = keep_putting(&cluster, &jobs) => {}
    }
    cluster.members().into_iter().for_each(|member| cluster.end(member, Ending::PowerLoss));
    let disk = cluster.hosts[0].machine.disk();
    files(&disk, "checkpoints").iter().for_each(|it| flip(&disk, it));
    cluster.spawn(0);
    cluster.spawn(donor);
    cluster.until_serving(0).await?;
    ensure!(observer::counts().contains_key("repair installed"), "it has needed no copy");
    put_at(&cluster, 0, &jobs).await?;
    cluster.members().into_iter().for_each(|member| cluster.spawn(member));
    until_intact(&cluster).await?;
    expect_jobs(&cluster, &jobs).await
}

/// A cluster whose first jobs are in run files, and no longer in the logs of the first `purging` members.
async fn backlog(size: usize, purging: usize, jobs: &Jobs) -> Result<std::rc::Rc<Cluster>> {
    let setup = Setup { hot_bytes_max: Some(128 << 10), repairs: true, ..Setup::of(size) };
    let cluster = Cluster::start(setup, size).await?;
    for count in [100, 1] {
        for _ in 0..count {
            put(&cluster, jobs).await?;
        }
        for member in 0..purging {
            ensure!(checkpoint(&cluster, member).await, "member {member} has no checkpoint");
        }
    }
    Ok(cluster)
}

async fn damage_and_crash(cluster: &Cluster, member: usize) {
    let disk = cluster.hosts[member].machine.disk();
    match within(0..4) {
        0 => disk
            .remove(&any_file(&disk, "runs"))
            .and_then(|()| disk.sync_dir(&folder("runs")))
            .expect("it exists"),
        1 => files(&disk, "checkpoints").iter().for_each(|it| flip(&disk, it)),
        2 => ["runs", "checkpoints"].iter().for_each(|it| flip(&disk, &any_file(&disk, it))),
        _ => flip(&disk, &any_file(&disk, "runs")),
    }
    // A start, a backup or a client comes upon the damage.
    match within(0..3) {
        0 => cluster.kill(member),
        1 => drop(checkpoint(cluster, member).await),
        _ => drop(read_first_jobs(cluster, member).await),
    }
    for _ in 0..within(1..8) {
        cluster.spawn(member);
        let process = cluster.process(member).expect("it was started");
        process
            .end_after(within(0..pick(&[10, 40, 150])), pick(&[Ending::Kill, Ending::PowerLoss]));
        for _ in 0..200 {
            if process.is_alive() {
                sleep(5).await;
            }
        }
        if process.is_alive() {
            process.end(Ending::Kill);
        }
    }
}

/// Starts the members that have ended. That fails the run if one has given up.
async fn supervise(cluster: &Cluster) {
    loop {
        sleep(within(50..300)).await;
        cluster.members().into_iter().for_each(|member| cluster.spawn(member));
    }
}

async fn keep_putting(cluster: &Cluster, jobs: &Jobs) {
    loop {
        sleep(within(20..200)).await;
        drop(tokio::time::timeout(std::time::Duration::from_secs(1), put(cluster, jobs)).await);
    }
}

async fn put(cluster: &Cluster, jobs: &Jobs) -> Result<()> {
    put_at(cluster, pick(&cluster.members()), jobs).await
}

async fn put_at(cluster: &Cluster, member: usize, jobs: &Jobs) -> Result<()> {
    let body = format!("{:020}", within(0..u64::MAX)).repeat(100);
    let id = cluster.client(member).await?.put("0 0 60", &body).await?;
    jobs.borrow_mut().push((id, body));
    Ok(())
}

async fn read_first_jobs(cluster: &Cluster, member: usize) -> Result<()> {
    let mut client = cluster.client(member).await?;
    for id in 1..=100 {
        client.ask(&format!("peek {id}")).await?;
    }
    Ok(())
}

/// Asks for a checkpoint as a backup does, which verifies its files.
async fn checkpoint(cluster: &Cluster, member: usize) -> bool {
    let reply = cluster.ask(member, Request::Checkpoint(CheckpointRequest::default())).await;
    matches!(reply, Some(Reply::Checkpoint(it)) if it.newest >= Some(it.needed))
}

async fn until_intact(cluster: &Cluster) -> Result<()> {
    for member in cluster.members() {
        let is_intact = async || {
            let Some(Reply::Findings(findings)) = cluster.ask(member, Request::Findings).await
            else {
                return None;
            };
            (findings.problems.iter().all(|it| it.kind != "damaged")
                && checkpoint(cluster, member).await)
                .then_some(())
        };
        until(&format!("member {member} to be repaired"), is_intact).await?;
    }
    cluster.until_all_serve().await
}

async fn expect_jobs(cluster: &Cluster, jobs: &Jobs) -> Result<()> {
    let jobs = jobs.take();
    for member in cluster.members() {
        let mut client = cluster.client(member).await?;
        for (id, body) in &jobs {
            client.send(&format!("peek {id}")).await?;
            let (line, found) = client.reply_with_body().await?;
            ensure!(found == body.as_bytes(), "member {member} has lost job {id}: {line}");
        }
    }
    Ok(())
}

fn folder(name: &str) -> PathBuf {
    Path::new(DATA_DIR).join(name)
}

fn files(disk: &SimDisk, name: &str) -> Vec<PathBuf> {
    let names = disk.list(&folder(name)).expect("the member has run");
    names.iter().filter(|it| !it.contains('.')).map(|it| folder(name).join(it)).collect()
}

fn any_file(disk: &SimDisk, name: &str) -> PathBuf {
    let mut files = files(disk, name);
    files.swap_remove(within(0..files.len() as u64) as usize)
}

fn flip(disk: &SimDisk, path: &Path) {
    disk.edit(path, |bytes| {
        let offset = within(0..bytes.len() as u64) as usize;
        // One bit would be corrected.
        bytes[offset] ^= 3 << within(0..7);
    });
}
