//! An agent hears no member, although the members still hear it, and go on without it.

use std::rc::Rc;

use anyhow::{Result, ensure};
use futures_util::future::try_join_all;

use super::clients::{holder, put, three};
use super::harm::cut;
use crate::cluster::{AGENT, AgentFlags, Cluster, RESTORED, SILENT_AGENT};
use crate::world::{network, sleep, within};

async fn start_agent(cluster: &Cluster, machine: usize, lease: Option<u64>) -> Result<()> {
    let flags = AgentFlags { lease, ..AgentFlags::DEFAULT };
    cluster.start_agent_with(machine, flags, std::future::pending()).await
}

async fn with_agent(lease: Option<u64>) -> Result<Rc<Cluster>> {
    let cluster = three().await?;
    start_agent(&cluster, AGENT, lease).await?;
    Ok(cluster)
}

fn deafen_agent() {
    cut(|_, to| to == AGENT);
}

/// Another worker gets the job before the agent has reconnected. A repetition would reserve it once more.
pub(super) async fn a_reserve_by_id_runs_once_although_its_session_or_ttr_expires() -> Result<()> {
    let cluster = three().await?;
    for (lease, ttr, is_answered) in [(1, 600, false), (60, 2, true)] {
        start_agent(&cluster, AGENT, Some(lease)).await?;
        let tube = format!("lease-{lease}");
        let id = put(&cluster, AGENT, &tube, &format!("0 600 {ttr}")).await?;
        let mut rival = cluster.waiter(0, &tube).await?;
        let mut picker = cluster.client(AGENT).await?;
        picker.expect("peek 1000", "NOT_FOUND").await?;
        deafen_agent();
        picker.send(&format!("reserve-job {id}")).await?;
        ensure!(rival.reserved().await? == id, "a waiter got another job");
        // The agent gives up its silent connections meanwhile, so that their replies are lost.
        sleep(6_000).await;
        network::heal();
        if is_answered {
            ensure!(picker.reserved().await? == id, "the late reply names another job");
            picker.expect(&format!("touch {id}"), "NOT_FOUND").await?;
        } else {
            picker.expect_end(10_000).await?;
            rival.expect(&format!("touch {id}"), "TOUCHED").await?;
        }
        cluster.kill(AGENT);
    }
    Ok(())
}

pub(super) async fn the_longest_lease_keeps_a_job_through_a_partition_of_half_a_minute()
-> Result<()> {
    let cluster = with_agent(Some(60)).await?;
    // A new cluster may let no lease expire during its first minute.
    sleep(60_000).await;
    let (mut worker, id) = holder(&cluster, AGENT, "held", 90).await?;
    let mut rival = cluster.waiter(0, "held").await?;
    deafen_agent();
    rival.expect_silence(30_000).await?;
    network::heal();
    worker.expect(&format!("touch {id}"), "TOUCHED").await?;
    worker.expect(&format!("delete {id}"), "DELETED").await
}

pub(super) async fn only_workers_with_jobs_outlast_a_partition_of_over_a_minute() -> Result<()> {
    let cluster = with_agent(None).await?;
    let (mut busy, busy_job) = holder(&cluster, AGENT, "held", 600).await?;
    let (mut done, done_job) = holder(&cluster, AGENT, "held", 600).await?;
    let (leaving, left_job) = holder(&cluster, AGENT, "held", 600).await?;
    let mut idle = cluster.client(AGENT).await?;
    idle.expect("reserve-with-timeout 0", "TIMED_OUT").await?;
    let mut rival = cluster.waiter(0, "held").await?;
    deafen_agent();
    // By then, the agent has given up its connections, so no member hears of the next two steps.
    sleep(10_000).await;
    done.send(&format!("delete {done_job}")).await?;
    drop(leaving);
    idle.expect_silence(50_000).await?;
    idle.expect_end(10_000).await?;
    rival.expect_silence(15_000).await?;
    network::heal();
    ensure!(done.reply_within(10_000).await? == "DELETED", "the delete has failed");
    busy.expect(&format!("delete {busy_job}"), "DELETED").await?;
    ensure!(rival.reserved().await? == left_job, "a waiter got another job");
    Ok(())
}

/// Each agent has its own jitter, so several of them show a wrong limit with any seed.
pub(super) async fn an_agent_waits_a_full_minute_for_a_member_and_little_longer() -> Result<()> {
    let (cluster, mut workers) = (three().await?, Vec::new());
    for agent in SILENT_AGENT..=RESTORED {
        start_agent(&cluster, agent, Some(10)).await?;
        workers.push(holder(&cluster, agent, "held", 600).await?.0);
        workers.push(cluster.waiter(agent, "idle").await?);
    }
    sleep(within(0..2_000)).await;
    cluster.members().into_iter().for_each(|member| cluster.kill(member));
    sleep(59_000).await;
    let ends = workers.iter_mut().map(async |worker| {
        worker.expect_silence(999).await?;
        worker.expect_end(1_600).await
    });
    try_join_all(ends).await.map(drop)
}
