//! What happens to servers is no failure of a job.

use anyhow::{Result, ensure};
use beanpole_raft::CheckpointLimits;

use super::clients::{holder, roles, three};
use crate::actors::{TokensFile, accepts, create_token, revocation};
use crate::cluster::{AGENT, Cluster, Setup, until};
use crate::world::{pick, sleep, within};

async fn expect_ready(cluster: &Cluster, id: u64) -> Result<()> {
    let state = async || {
        let mut client = cluster.client(0).await.ok()?;
        let state = client.stats(&format!("stats-job {id}"), &["state"]).await.ok()?;
        state.filter(|state| state != "reserved")
    };
    let state = until("the end of a reservation", state).await?;
    ensure!(state == "ready", "job {id} is {state}");
    Ok(())
}

pub(super) async fn an_outage_longer_than_the_ttr_buries_nothing() -> Result<()> {
    let cluster = Cluster::start(Setup::of(1), 1).await?;
    cluster.set_rules("*", &["max_failures=1"]).await?;
    let (_holder, id) = holder(&cluster, 0, "default", 3).await?;
    cluster.kill(0);
    sleep(4_000).await;
    cluster.spawn(0);
    expect_ready(&cluster, id).await
}

pub(super) async fn a_lost_quorum_longer_than_the_ttr_buries_nothing() -> Result<()> {
    let cluster = three().await?;
    cluster.set_rules("*", &["max_failures=1"]).await?;
    let [leader, others @ ..] = roles(&cluster).await?;
    let (_holder, id) = holder(&cluster, leader, "default", 3).await?;
    others.iter().for_each(|member| cluster.set_frozen(*member, true));
    sleep(5_000).await;
    others.iter().for_each(|member| cluster.set_frozen(*member, false));
    expect_ready(&cluster, id).await
}

pub(super) async fn a_rolling_restart_under_load_buries_nothing() -> Result<()> {
    let cluster = three().await?;
    cluster.set_rules("*", &["max_failures=1"]).await?;
    cluster.start_agent(AGENT, None).await?;
    let (mut behind_agent, kept) = holder(&cluster, AGENT, "default", 600).await?;
    for member in cluster.members() {
        let (_holder, id) = holder(&cluster, member, "default", 600).await?;
        cluster.terminate(member).await?;
        cluster.spawn(member);
        cluster.until_all_serve().await?;
        expect_ready(&cluster, id).await?;
    }
    let (mut closed, id) = holder(&cluster, 0, "default", 600).await?;
    cluster.others(0).into_iter().for_each(|member| cluster.kill(member));
    ensure!(closed.reply().await.is_err(), "a member without a quorum closes its clients");
    cluster.others(0).into_iter().for_each(|member| cluster.spawn(member));
    expect_ready(&cluster, id).await?;
    behind_agent.expect(&format!("touch {kept}"), "TOUCHED").await
}

/// The rule is newer than the last checkpoint, so the new leader sees it only when it has applied its log.
pub(super) async fn a_run_that_was_missed_in_an_outage_is_made_up_at_once() -> Result<()> {
    let checkpoints = CheckpointLimits { log_bytes_min: 32 << 10, replay_ops_max: 100_000 };
    let cluster = Cluster::start(Setup { checkpoints, ..Setup::of(3) }, 3).await?;
    cluster.client(0).await?.put("0 100 60", &"x".repeat(40_000)).await?;
    sleep(2_000).await;
    cluster.set_rules("cron", &["schedule=* * * * *"]).await?;
    cluster.members().into_iter().for_each(|member| cluster.kill(member));
    sleep(60_000).await;
    cluster.members().into_iter().for_each(|member| cluster.spawn(member));
    cluster.until_all_serve().await?;
    let mut worker = cluster.client(0).await?;
    worker.expect("watch cron", "WATCHING").await?;
    worker.expect("reserve-with-timeout 1", "RESERVED").await
}

pub(super) async fn a_session_that_opens_just_before_a_long_outage_continues() -> Result<()> {
    open_before_outage(&*three().await?).await
}

pub(super) async fn a_session_that_opens_just_before_its_only_server_fails_continues() -> Result<()>
{
    open_before_outage(&*Cluster::start(Setup::of(1), 1).await?).await
}

/// The leader holds the opening of the session, and dies with it. The put may or may not reach the log.
async fn open_before_outage(cluster: &Cluster) -> Result<()> {
    cluster.start_agent(AGENT, None).await?;
    for (tube, is_sent_before, is_long) in
        [("lost", false, false), ("racing", true, false), ("late", false, true)]
    {
        let mut client = cluster.client(AGENT).await?;
        client.expect(&format!("use {tube}"), "USING").await?;
        if !is_sent_before {
            cluster.members().into_iter().for_each(|member| cluster.set_frozen(member, true));
        }
        client.send("put 0 0 60 1\r\nx").await?;
        // After half of the lease, the agent cannot rule out that the session has expired.
        sleep(if is_long { 5_100 } else { within(2..8) }).await;
        cluster.members().into_iter().for_each(|member| cluster.kill(member));
        sleep(if is_long { 0 } else { within(6_000..20_000) }).await;
        cluster.members().into_iter().for_each(|member| cluster.spawn(member));
        ensure!(client.reply().await?.starts_with("INSERTED"), "the put was refused");
        let jobs = client.stats(&format!("stats-tube {tube}"), &["total-jobs"]).await?;
        ensure!(jobs.as_deref() == Some("1"), "one put made {jobs:?} jobs");
        cluster.until_all_serve().await?;
    }
    Ok(())
}

pub(super) async fn a_revoked_token_stays_revoked_when_a_member_restarts_alone() -> Result<()> {
    let file = TokensFile::new()?;
    // The only checkpoint then has the token, but not its revocation.
    let checkpoints = CheckpointLimits { log_bytes_min: 32 << 10, replay_ops_max: 100_000 };
    let setup = Setup { tokens_file: Some(file.path()), checkpoints, ..Setup::of(3) };
    let cluster = Cluster::start(setup, 3).await?;
    let (alone, name) = (pick(&cluster.members()), "bob");
    let says = async |wanted: bool| accepts(&cluster, alone, name).await.filter(|it| *it == wanted);
    create_token(&cluster, name).await?;
    until("the token to work", async || says(true).await).await?;
    cluster.client(0).await?.put("0 100 60", &"x".repeat(40_000)).await?;
    sleep(2_000).await;
    cluster.order(alone, revocation(name)).await?;
    until("the revocation", async || says(false).await).await?;
    cluster.members().into_iter().for_each(|member| cluster.kill(member));
    cluster.spawn(alone);
    for probe in 0.. {
        if probe == 200 {
            cluster.others(alone).into_iter().for_each(|member| cluster.spawn(member));
        }
        match accepts(&cluster, alone, name).await {
            Some(true) => anyhow::bail!("the revoked token works again"),
            Some(false) if probe >= 200 => break,
            _ => ensure!(probe < 4_000, "the member never answers"),
        }
        sleep(10).await;
    }
    Ok(())
}
