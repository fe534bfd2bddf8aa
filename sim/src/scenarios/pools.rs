//! Pools, rates, overruns and coalescing while members fail, and load their state from checkpoints, snapshots and backups.

use std::rc::Rc;

use anyhow::{Result, ensure};
use beanpole_protocol::admin::{CheckpointRequest, Request, SetupRequest};
use beanpole_raft::CheckpointLimits;

use super::clients::{holder, lead, put, roles};
use crate::actors::{
    Pool, TokensFile, coalesce, overrun, restore_backup, share_time, share_workers,
};
use crate::cluster::{AGENT, Cluster, POOL_AGENT, RESTORED, Setup, TENANT_AGENT};
use crate::faults::Kind;
use crate::world::{observer, sleep, within};

/// Three members with tokens and agents, which evict jobs and purge their logs early.
async fn start(tokens: &TokensFile) -> Result<Rc<Cluster>> {
    start_from(tokens, Setup::of(3)).await
}

async fn start_from(tokens: &TokensFile, setup: Setup) -> Result<Rc<Cluster>> {
    let setup = Setup {
        tokens_file: Some(tokens.path()),
        hot_bytes_max: Some(4 << 10),
        checkpoints: CheckpointLimits { log_bytes_min: 32 << 10, replay_ops_max: 200 },
        ..setup
    };
    let cluster = Cluster::start(setup, 3).await?;
    cluster.start_agent(AGENT, None).await?;
    TokensFile::start_tenant_agent(&cluster).await?;
    TokensFile::start_pool_agent(&cluster).await?;
    Ok(cluster)
}

async fn fail_over(cluster: &Cluster) -> Result<()> {
    let leader = cluster.leader().await?;
    cluster.kill(leader);
    sleep(within(500..1_500)).await;
    cluster.spawn(leader);
    cluster.until_all_serve().await
}

async fn restart_from_checkpoints(cluster: &Cluster) -> Result<()> {
    for member in cluster.members() {
        cluster.order(member, Request::Checkpoint(CheckpointRequest::default())).await?;
    }
    sleep(1_000).await;
    cluster.members().into_iter().for_each(|member| cluster.kill(member));
    cluster.members().into_iter().for_each(|member| cluster.spawn(member));
    cluster.until_all_serve().await
}

/// Replaces a follower, and lets the new member lead.
async fn lead_from_snapshot(cluster: &Cluster) -> Result<()> {
    let [leader, follower, _] = roles(cluster).await?;
    let mut client = cluster.client(leader).await?;
    client.expect("use ops.ballast", "USING").await?;
    // Only whole segments of the log are purged.
    for _ in 0..20 {
        client.put("0 0 600", &"x".repeat(60_000)).await?;
        sleep(100).await;
    }
    let before = count("snapshot installed");
    Kind::Replace.suffer(cluster, &[follower], 0).await?;
    cluster.until_all_serve().await?;
    ensure!(count("snapshot installed") > before, "the new member needed no snapshot");
    ensure!(count("jobs evicted") > 0, "no job was evicted");
    lead(cluster, follower).await
}

fn count(path: &str) -> u64 {
    observer::counts().get(path).copied().unwrap_or(0)
}

pub(super) async fn shares_and_coalescing_survive_failovers_and_snapshots() -> Result<()> {
    let tokens = TokensFile::new()?;
    let cluster = start(&tokens).await?;
    let mut pool = Pool::open(&cluster, 0).await?;
    pool.fill(&cluster, [2, 5], 5).await?;
    tokio::try_join!(pool.work(9), fail_over(&cluster))?;
    let reload = async || {
        lead_from_snapshot(&cluster).await?;
        restart_from_checkpoints(&cluster).await
    };
    coalesce(&cluster, 0, reload).await?;
    pool.drain().await?;
    pool.fill(&cluster, [3, 1], 10).await?;
    tokio::try_join!(pool.drain(), restart_from_checkpoints(&cluster)).map(drop)
}

pub(super) async fn overdue_jobs_and_shared_workers_survive_failovers_and_snapshots() -> Result<()>
{
    let tokens = TokensFile::new()?;
    let cluster = start(&tokens).await?;
    // The agent cannot resume the session before the TTR ends.
    let fail_over_slowly = async || {
        let leader = cluster.leader().await?;
        cluster.set_frozen(AGENT, true);
        cluster.kill(leader);
        cluster.spawn(leader);
        sleep(3_000).await;
        cluster.set_frozen(AGENT, false);
        cluster.until_all_serve().await
    };
    overrun(&cluster, 0, fail_over_slowly).await?;
    let reload = async || {
        fail_over(&cluster).await?;
        lead_from_snapshot(&cluster).await?;
        restart_from_checkpoints(&cluster).await
    };
    share_workers(&cluster, 0, async || overrun(&cluster, 1, reload).await).await
}

pub(super) async fn time_is_shared_through_failovers_and_snapshots() -> Result<()> {
    let tokens = TokensFile::new()?;
    let cluster = start(&tokens).await?;
    let reload = async || {
        sleep(within(0..20_000)).await;
        fail_over(&cluster).await?;
        lead_from_snapshot(&cluster).await?;
        restart_from_checkpoints(&cluster).await
    };
    share_time(&cluster, 2, reload).await
}

/// A pool keeps its jobs reserved across the rise, and members load its state afterwards.
pub(super) async fn a_pool_goes_on_when_the_level_rises() -> Result<()> {
    let tokens = TokensFile::new()?;
    let cluster = start_from(&tokens, Setup { is_at_floor: true, ..Setup::of(3) }).await?;
    share_workers(&cluster, 0, async || fail_over(&cluster).await).await?;
    cluster.set_rules("ops.old.*", &["pool=ops.old"]).await?;
    let (mut holder, job) = holder(&cluster, AGENT, "ops.old.a", 600).await?;
    let waiting = put(&cluster, AGENT, "ops.old.b", "0 0 600").await?;
    cluster.order(0, Request::Setup(SetupRequest::FinishUpgrade)).await?;
    lead_from_snapshot(&cluster).await?;
    restart_from_checkpoints(&cluster).await?;
    holder.expect(&format!("release {job} 0 0"), "RELEASED").await?;
    holder.expect("watch ops.old", "WATCHING").await?;
    holder.expect("reserve", &format!("RESERVED {waiting} ")).await?;
    share_time(&cluster, 2, async || Ok(())).await
}

pub(super) async fn a_backup_frees_overdue_jobs_and_keeps_their_rules() -> Result<()> {
    let tokens = TokensFile::new()?;
    let cluster = start(&tokens).await?;
    cluster.set_rules("ops.p.*", &["pool=ops.p", "overrun=1h", "max_failures=1"]).await?;
    cluster.set_rules("ops.p", &["share=workers"]).await?;
    let (_holder, slow) = holder(&cluster, AGENT, "ops.p.slow", 1).await?;
    put(&cluster, AGENT, "ops.p.slow", "0 0 1").await?;
    sleep(2_000).await;
    ensure!(restore_backup(&cluster).await?.is_some(), "the backup is damaged");
    let mut first = cluster.client(RESTORED).await?;
    first.expect("watch ops.p", "WATCHING").await?;
    first.expect("reserve", &format!("RESERVED {slow} ")).await?;
    sleep(2_000).await;
    let stats =
        first.stats(&format!("stats-job {slow}"), &["state", "time-left", "timeouts"]).await?;
    ensure!(stats.as_deref() == Some("reserved 0 0"), "job {slow} is {stats:?}");
    let quiet = put(&cluster, RESTORED, "ops.p.quiet", "0 0 600").await?;
    let mut second = cluster.client(RESTORED).await?;
    second.expect("watch ops.p", "WATCHING").await?;
    second.expect("reserve", &format!("RESERVED {quiet} ")).await
}

pub(super) async fn only_a_new_rate_or_a_restored_backup_allows_another_burst() -> Result<()> {
    let tokens = TokensFile::new()?;
    let cluster = start(&tokens).await?;
    cluster.set_rules("ops.pool.0.*", &["pool=ops.pool.0"]).await?;
    cluster.set_rules("ops.pool.0", &["rate=1/h", "burst=2"]).await?;
    for tube in ["ops.pool.0.a", "ops.pool.0.b"] {
        for _ in 0..4 {
            put(&cluster, AGENT, tube, "0 0 600").await?;
        }
    }
    expect_burst(&cluster, POOL_AGENT, 2).await?;
    fail_over(&cluster).await?;
    expect_burst(&cluster, POOL_AGENT, 0).await?;
    lead_from_snapshot(&cluster).await?;
    expect_burst(&cluster, cluster.leader().await?, 0).await?;
    restart_from_checkpoints(&cluster).await?;
    cluster.set_rules("ops.pool.0", &["max_reserved=5"]).await?;
    expect_burst(&cluster, POOL_AGENT, 0).await?;
    cluster.set_rules("ops.pool.0", &["rate=2/h"]).await?;
    expect_burst(&cluster, POOL_AGENT, 2).await?;
    ensure!(restore_backup(&cluster).await?.is_some(), "the backup is damaged");
    expect_burst(&cluster, RESTORED, 2).await
}

/// Checks that the pool delivers exactly this many jobs, each from another tube.
async fn expect_burst(cluster: &Cluster, machine: usize, jobs: usize) -> Result<()> {
    let (mut worker, mut tubes) = (cluster.client(machine).await?, Vec::new());
    worker.expect("watch ops.pool.0", "WATCHING").await?;
    for _ in 0..jobs {
        worker.send("reserve-with-timeout 1").await?;
        let id = worker.reserved().await?;
        let tube = worker.stats(&format!("stats-job {id}"), &["tube"]).await?;
        ensure!(!tubes.contains(&tube), "{tube:?} had two turns in a round");
        tubes.push(tube);
        worker.expect(&format!("delete {id}"), "DELETED").await?;
    }
    worker.expect("reserve-with-timeout 1", "TIMED_OUT").await
}

pub(super) async fn a_resumed_wait_for_a_pool_has_the_new_permissions() -> Result<()> {
    let tokens = TokensFile::new()?;
    tokens.allow("ops.pay,ops.pay.old")?;
    let cluster = start(&tokens).await?;
    let mut worker = cluster.waiter(TENANT_AGENT, "ops.pay").await?;
    let permitted_later = put(&cluster, AGENT, "ops.pay.new", "0 0 600").await?;
    cluster.set_rules("ops.pay.*", &["pool=ops.pay"]).await?;
    restart_from_checkpoints(&cluster).await?;
    worker.expect_silence(2_000).await?;
    tokens.allow("ops.pay,ops.idle")?;
    cluster.reload_tokens()?;
    sleep(within(0..100)).await;
    put(&cluster, AGENT, "ops.pay.old", "0 0 600").await?;
    fail_over(&cluster).await?;
    worker.expect_silence(2_000).await?;
    // The loss of `ops.idle` ends the connection, so the agent resumes the session.
    tokens.allow("ops.pay,ops.pay.new")?;
    cluster.reload_tokens()?;
    ensure!(worker.reserved().await? == permitted_later, "the worker got another job");
    Ok(())
}
