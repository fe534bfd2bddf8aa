//! One member fails under load. Clients of the others, and those of an agent, may notice a pause, but no error.

use std::path::Path;

use anyhow::{Context, Result, ensure};
use beanpole_protocol::admin::{PHASE_STUCK, Reply, Request};
use beanpole_system::disk::Disk;

use super::clients::{Keeper, expect_jobs, holder, put, roles, serve, three};
use super::harm::{Harm, change, recover, transfer, until_in_step};
use super::load::Load;
use super::trunk::Trunk;
use crate::cluster::{AGENT, AgentFlags, Cluster, DATA_DIR};
use crate::failover;
use crate::world::{Ending, millis, once_in, pick, sleep, within};

/// On a slow disk, so many writes of the log can be in flight. A later one does not reach a disk that hangs.
const OVERLAPPING_WRITES_MAX: usize = 12;

/// Lets `member` suffer for longer than a failover may take, while clients work, hold jobs and wait at `machines`.
async fn suffer(cluster: &Cluster, harm: Harm, member: usize, machines: &[usize]) -> Result<()> {
    let keepers = Keeper::at_each(cluster, machines).await?;
    let fault = async {
        harm.inflict(cluster, member).await?;
        sleep(failover::LIMIT).await;
        recover(cluster, &[member]).await
    };
    let loaded = Load::on(machines).around(cluster, fault).await;
    loaded.with_context(|| format!("{harm:?} of member {member}"))?;
    Keeper::check_all(keepers, cluster).await
}

pub(super) async fn clients_of_others_do_not_notice_a_failed_member() -> Result<()> {
    let cluster = three().await?;
    for harm in [Harm::Kill, Harm::Freeze, Harm::Terminate, Harm::HungDisk] {
        for role in [0, 1] {
            let member = roles(&cluster).await?[role];
            suffer(&cluster, harm, member, &cluster.others(member)).await?;
        }
    }
    Ok(())
}

pub(super) async fn clients_of_an_agent_do_not_notice_a_failed_member() -> Result<()> {
    let cluster = three().await?;
    cluster.start_agent_with(AGENT, AgentFlags::DEFAULT, std::future::pending()).await?;
    for harm in Harm::OF_PROCESSES {
        for role in [0, 1] {
            suffer(&cluster, harm, roles(&cluster).await?[role], &[AGENT]).await?;
        }
    }
    Ok(())
}

/// Transfers disconnect nobody. Member 0 is never killed, so its clients keep their connections throughout.
pub(super) async fn changes_of_leader_lose_and_double_nothing() -> Result<()> {
    let cluster = three().await?;
    let keeper = Keeper::at(&cluster, 0).await?;
    for lossy in [&[][..], &[1, 2]] {
        let changes = async {
            for _ in 0..10 {
                sleep(within(20..80)).await;
                let [leader, next, _] = roles(&cluster).await?;
                if lossy.contains(&leader) && once_in(2) {
                    cluster.kill(leader);
                    recover(&cluster, &cluster.members()).await?;
                } else {
                    transfer(&cluster, next).await?;
                }
            }
            Ok(())
        };
        Load { lossy, rest_max: 15, ..Load::on(&cluster.members()) }
            .around(&cluster, changes)
            .await?;
    }
    keeper.check(&cluster).await
}

/// A new leader may not have heard from all others yet.
pub(super) async fn a_transfer_waits_until_the_next_leader_is_heard() -> Result<()> {
    let cluster = three().await?;
    let [leader, next, _] = roles(&cluster).await?;
    let request = Request::Transfer { to: Some(cluster.id(next).await?) };
    cluster.set_frozen(next, true);
    sleep(1_000).await;
    let thaw = async {
        sleep(200).await;
        cluster.set_frozen(next, false);
    };
    tokio::join!(change(&cluster, leader, request), thaw).0?;
    ensure!(cluster.leader().await? == next, "member {next} has not taken over");
    Ok(())
}

/// openraft has an option that lets a restarted leader continue without an election. The log is synced in the
/// background, so such a leader would lack entries that the two others have acknowledged.
pub(super) async fn a_leader_that_loses_its_unsynced_tail_loses_no_job() -> Result<()> {
    let cluster = three().await?;
    for (ending, returns_first) in
        [(Ending::Kill, false), (Ending::PowerLoss, false), (Ending::PowerLoss, true)]
    {
        let [leader, others @ ..] = roles(&cluster).await?;
        let fault = async {
            let marked = acknowledge_without(&cluster, leader, others[0]).await?;
            others.iter().for_each(|member| cluster.set_frozen(*member, returns_first));
            cluster.end(leader, ending);
            ensure!(!has_in_log(&cluster, leader, &marked.1)?, "the leader has lost nothing");
            cluster.hosts[leader].machine.state.lock().is_disk_hung = false;
            cluster.spawn(leader);
            if returns_first {
                sleep(300).await;
                let Some(Reply::Status(status)) = cluster.ask(leader, Request::Status).await else {
                    anyhow::bail!("the restarted leader has no status");
                };
                ensure!(status.leader != Some(status.this_member), "it leads without an election");
            }
            recover(&cluster, &cluster.members()).await?;
            expect_jobs(&cluster, &[leader], &[marked.0]).await
        };
        Load { pause_max: 3_000, ..Load::on(&others) }.around(&cluster, fault).await?;
    }
    Ok(())
}

/// Hangs the leader's disk, and puts a job before that makes it hand over. Returns the job's id and body.
async fn acknowledge_without(
    cluster: &Cluster,
    leader: usize,
    other: usize,
) -> Result<(u64, String)> {
    let mut client = cluster.client(other).await?;
    client.enter("marked").await?;
    Harm::HungDisk.inflict(cluster, leader).await?;
    for _ in 0..OVERLAPPING_WRITES_MAX {
        client.expect("pause-tube marked 0", "PAUSED").await?;
    }
    let body = format!("acknowledged by two others at {} ms", millis());
    let id = client.put("0 0 1000", &body).await?;
    ensure!(cluster.leader_now().await == Some(leader), "the leader has handed over already");
    Ok((id, body))
}

fn has_in_log(cluster: &Cluster, member: usize, text: &str) -> Result<bool> {
    let (disk, folder) = (cluster.hosts[member].machine.disk(), Path::new(DATA_DIR).join("wal"));
    let names = disk.list(&folder)?;
    let mut files = names.iter().filter_map(|name| disk.bytes(&folder.join(name)));
    Ok(files.any(|bytes| String::from_utf8_lossy(&bytes).contains(text)))
}

pub(super) async fn a_follower_whose_disk_stays_hung_sends_its_workers_away() -> Result<()> {
    let cluster = three().await?;
    let [leader, hung, _] = roles(&cluster).await?;
    let mut first = cluster.waiter(hung, "cron").await?;
    let mut second = cluster.waiter(leader, "cron").await?;
    Harm::HungDisk.inflict(&cluster, hung).await?;
    put(&cluster, leader, "other", "0 0 60").await?;
    first.expect_end(10_000).await?;
    let phase = cluster.status(hung).await.context("no status")?.phase;
    ensure!(phase == PHASE_STUCK, "the member is {phase}");
    serve(&cluster, leader, "cron", &mut second).await?;
    recover(&cluster, &[hung]).await
}

pub(super) async fn a_member_that_stops_answers_accepted_commands() -> Result<()> {
    let cluster = three().await?;
    for (role, tube) in [(0, "leader"), (1, "follower")] {
        let member = roles(&cluster).await?[role];
        let mut client = cluster.client(member).await?;
        client.enter(tube).await?;
        client.send(&["put 0 0 1000 1\r\nx"; 100].join("\r\n")).await?;
        // The first reply shows that the member has accepted commands.
        client.reply().await?;
        cluster.terminate(member).await?;
        let mut answered = 1;
        while client.reply().await.is_ok() {
            answered += 1;
        }
        let mut other = cluster.client(pick(&cluster.others(member))).await?;
        other.expect_stats(&format!("stats-tube {tube}"), "total-jobs", answered).await?;
        cluster.spawn(member);
        until_in_step(&cluster, &cluster.members()).await?;
    }
    Ok(())
}

/// A follower serves on. If the agent had to find out by its pings that the old leader does not, it would wait 800 ms.
pub(super) async fn only_a_leader_whose_disk_hangs_sends_the_agent_away() -> Result<()> {
    let cluster = three().await?;
    cluster.start_agent_with(AGENT, AgentFlags::DEFAULT, std::future::pending()).await?;
    for still_leads in [true, false] {
        let [hung, follower, _] = roles(&cluster).await?;
        let tube = format!("jobs-{still_leads}");
        // Only a trunk of its own shows the scenario whether the member closes its trunks.
        let mut witness = Trunk::to(&cluster, hung).await?;
        witness.open(1, 10_000).await?;
        let (mut holder, held) = holder(&cluster, AGENT, "held", 600).await?;
        let mut worker = cluster.waiter(AGENT, &tube).await?;
        if !still_leads {
            // Idle sessions stay where they are.
            transfer(&cluster, follower).await?;
            // The member must have stored its vote, or it could not act as a follower.
            sleep(100).await;
        }
        Harm::HungDisk.inflict(&cluster, hung).await?;
        let end = millis() + 2_000;
        while millis() < end {
            let began = millis();
            serve(&cluster, AGENT, &tube, &mut worker).await?;
            ensure!(millis() - began < 750, "a job took {} ms", millis() - began);
            worker.send("reserve").await?;
            sleep(20).await;
        }
        match still_leads {
            true => witness.client.expect_end(0).await?,
            false => witness.client.expect_silence(1).await?,
        }
        holder.expect(&format!("touch {held}"), "TOUCHED").await?;
        recover(&cluster, &[hung]).await?;
        sleep(3_000).await;
    }
    Ok(())
}
