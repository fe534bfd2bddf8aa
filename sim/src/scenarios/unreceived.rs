//! A job counts as attempted or failed only if a worker can have received it.

use std::rc::Rc;

use anyhow::{Result, ensure};

use super::clients::{holder, put, roles, three};
use crate::actors::expect_unharmed;
use crate::client::Client;
use crate::cluster::{AGENT, Cluster, TENANT_AGENT};
use crate::world::{pick, sleep, within};

const AGENTS: [usize; 2] = [AGENT, TENANT_AGENT];

/// Three members and two agents, where a job is buried at its third failure.
async fn with_agents() -> Result<Rc<Cluster>> {
    let cluster = three().await?;
    cluster.set_rules("*", &["max_failures=3"]).await?;
    for agent in AGENTS {
        cluster.start_agent(agent, None).await?;
    }
    Ok(cluster)
}

async fn waiters(cluster: &Cluster, machines: &[usize], count: usize) -> Result<Vec<Client>> {
    let mut waiters = Vec::new();
    for machine in machines.iter().cycle().take(count) {
        waiters.push(cluster.waiter(*machine, "work").await?);
    }
    Ok(waiters)
}

async fn expect_job(cluster: &Cluster, id: u64, expected: &str) -> Result<()> {
    sleep(1_000).await;
    let mut client = cluster.client(0).await?;
    let job = client.stats(&format!("stats-job {id}"), &["state", "timeouts", "reserves"]).await?;
    ensure!(job.as_deref() == Some(expected), "job {id} is {job:?}, not {expected:?}");
    Ok(())
}

pub(super) async fn workers_that_give_up_during_an_outage_fail_no_job() -> Result<()> {
    let cluster = with_agents().await?;
    let workers = waiters(&cluster, &AGENTS, 6).await?;
    let id = put(&cluster, 0, "work", "0 5 600").await?;
    let lost = cluster.others(pick(&cluster.members()));
    lost.iter().for_each(|member| cluster.kill(*member));
    sleep(10_000).await;
    drop(workers);
    sleep(2_000).await;
    lost.iter().for_each(|member| cluster.spawn(*member));
    cluster.until_all_serve().await?;
    // The job is due, and the sessions have resumed.
    sleep(8_000).await;
    expect_unharmed(&mut cluster.client(0).await?, id, true).await
}

/// Some workers disconnect before their reply is written, and the others die without reading it.
pub(super) async fn a_pool_that_stops_fails_only_the_job_that_it_held() -> Result<()> {
    let cluster = with_agents().await?;
    let [leader, follower, _] = roles(&cluster).await?;
    let (holder, id) = holder(&cluster, leader, "work", 600).await?;
    let quick = waiters(&cluster, &[follower, AGENT], 4).await?;
    let slow = waiters(&cluster, &[leader, TENANT_AGENT], 4).await?;
    [follower, AGENT].into_iter().for_each(|machine| cluster.set_frozen(machine, true));
    drop((holder, quick));
    sleep(within(20..100)).await;
    [follower, AGENT].into_iter().for_each(|machine| cluster.set_frozen(machine, false));
    for worker in slow {
        sleep(150).await;
        drop(worker);
    }
    expect_job(&cluster, id, "ready 1 1").await
}

pub(super) async fn a_member_that_shuts_down_adds_no_attempt() -> Result<()> {
    let cluster = three().await?;
    let [leader, follower, _] = roles(&cluster).await?;
    let (mut holder, id) = holder(&cluster, leader, "work", 600).await?;
    let mut workers = waiters(&cluster, &[follower], 4).await?;
    let release = async {
        sleep(within(0..4)).await;
        holder.expect(&format!("release {id} 0 0"), "RELEASED").await
    };
    tokio::try_join!(cluster.terminate(follower), release)?;
    let mut received = 1;
    for worker in &mut workers {
        received += usize::from(worker.reserved().await.is_ok());
    }
    cluster.spawn(follower);
    cluster.until_all_serve().await?;
    expect_job(&cluster, id, &format!("ready 0 {received}")).await
}

pub(super) async fn a_restart_of_all_hands_no_job_to_a_lost_waiter() -> Result<()> {
    let cluster = three().await?;
    let _workers = waiters(&cluster, &cluster.members(), 3).await?;
    let id = put(&cluster, 0, "work", "0 2 600").await?;
    cluster.members().into_iter().for_each(|member| cluster.kill(member));
    sleep(4_000).await;
    cluster.members().into_iter().for_each(|member| cluster.spawn(member));
    cluster.until_all_serve().await?;
    expect_unharmed(&mut cluster.client(0).await?, id, true).await
}

pub(super) async fn a_job_that_kills_its_workers_is_buried() -> Result<()> {
    let cluster = with_agents().await?;
    let workers = waiters(&cluster, &[0, AGENT, 1], 3).await?;
    let id = put(&cluster, 0, "work", "0 0 600").await?;
    for mut worker in workers {
        ensure!(worker.reserved().await? == id, "a worker got another job");
    }
    expect_job(&cluster, id, "buried 3 3").await
}
