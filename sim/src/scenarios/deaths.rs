//! Killed members: their reservations, their waiters, and their starts.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use beanpole_protocol::admin::{PHASE_NO_MAJORITY, Reply, Request};
use beanpole_raft::{CheckpointLimits, Timing};

use super::clients::{expect_jobs, holder, lead, put, roles, serve, three, three_of};
use super::harm::recover;
use crate::cluster::{Cluster, Setup};
use crate::world::{Ending, dns, millis, sleep, within};

pub(super) async fn reservations_of_a_dead_member_come_back_once_after_two_seconds() -> Result<()> {
    let cluster = three().await?;
    for (role, is_back_at_once) in [(0, false), (1, false), (1, true)] {
        let member = roles(&cluster).await?[role];
        let mut holders = Vec::new();
        for _ in 0..5 {
            holders.push(holder(&cluster, member, "default", 1_000).await?);
        }
        let mut collector = cluster.client((member + 1) % 3).await?;
        let died = millis();
        cluster.kill(member);
        if is_back_at_once {
            cluster.spawn(member);
        }
        for _ in &holders {
            collector.expect("reserve", "RESERVED").await?;
            let after = millis() - died;
            ensure!((1_900..3_500).contains(&after), "a job came back after {after} ms");
        }
        collector.expect("reserve-with-timeout 3", "TIMED_OUT").await?;
        for (_, id) in &holders {
            collector.expect(&format!("delete {id}"), "DELETED").await?;
        }
        cluster.spawn(member);
        cluster.until_all_serve().await?;
    }
    Ok(())
}

/// Frameworks count each reservation as an attempt.
pub(super) async fn a_waiter_of_a_dead_member_gets_nothing() -> Result<()> {
    // With this time, missing pings cannot be what protects the jobs.
    let timing = Timing { silent_after: Duration::from_millis(1_500), ..Timing::default() };
    // With a constant latency, no later message overtakes the ends of the links.
    let cluster = three_of(Setup { timing, latency_millis: (1, 1), ..Setup::of(3) }).await?;
    for role in [1, 0] {
        let roles = roles(&cluster).await?;
        let (dead, other) = (roles[role], roles[2]);
        let (own, shared) = (format!("own-{role}"), format!("shared-{role}"));
        let _lost = (cluster.waiter(dead, &own).await?, cluster.waiter(dead, &shared).await?);
        let mut second = cluster.waiter(other, &shared).await?;
        let mut producer = cluster.client(other).await?;
        producer.expect(&format!("use {own}"), "USING").await?;
        cluster.kill(dead);
        if role != 0 {
            // After a round trip through the leader, that one has read the ends of the links.
            producer.expect("stats-job 1000", "NOT_FOUND").await?;
        }
        let id = producer.put("0 0 60", "x").await?;
        let job = producer.stats(&format!("stats-job {id}"), &["state", "reserves"]).await?;
        ensure!(job.as_deref() == Some("ready 0"), "job {id} is {job:?}");
        serve(&cluster, other, &shared, &mut second).await?;
        recover(&cluster, &[dead]).await?;
    }
    Ok(())
}

pub(super) async fn members_start_in_every_order_and_two_are_enough() -> Result<()> {
    let cluster = three().await?;
    let mut jobs = vec![put(&cluster, 0, "kept", "0 0 1000").await?];
    for [first, second, third] in [[0, 1, 2], [0, 2, 1], [1, 0, 2], [1, 2, 0], [2, 0, 1], [2, 1, 0]]
    {
        cluster.members().into_iter().for_each(|member| cluster.kill(member));
        for starting in [&[first, second][..], &[third]] {
            recover(&cluster, starting).await?;
            expect_jobs(&cluster, starting, &jobs).await?;
            jobs.push(put(&cluster, starting[0], "kept", "0 0 1000").await?);
        }
    }
    Ok(())
}

pub(super) async fn one_of_three_alone_serves_nobody() -> Result<()> {
    let cluster = three().await?;
    for alone in cluster.members() {
        cluster.members().into_iter().for_each(|member| cluster.kill(member));
        cluster.spawn(alone);
        sleep(3_000).await;
        ensure!(cluster.client(alone).await.is_err(), "member {alone} accepts clients");
        ensure!(cluster.status(alone).await.context("no status")?.phase == PHASE_NO_MAJORITY);
        let check = cluster.ask(alone, Request::Check).await;
        ensure!(matches!(check, Some(Reply::Check { can_stop: false, .. })), "{check:?}");
        cluster.spawn((alone + 1) % 3);
        cluster.until_serving(alone).await?;
    }
    Ok(())
}

pub(super) async fn a_later_leader_is_not_ahead_after_a_long_election() -> Result<()> {
    let cluster = three().await?;
    let [leader, survivor, next] = roles(&cluster).await?;
    [leader, next].into_iter().for_each(|member| cluster.kill(member));
    sleep(5_000).await;
    [leader, next].into_iter().for_each(|member| cluster.spawn(member));
    cluster.until_all_serve().await?;
    let mut waiter = cluster.waiter(survivor, "delayed").await?;
    let began = millis();
    put(&cluster, next, "delayed", "0 3 60").await?;
    for member in [next, leader, survivor] {
        lead(&cluster, member).await?;
    }
    waiter.reserved().await?;
    ensure!(millis() - began >= 3_000, "a delay of 3 s ended after {} ms", millis() - began);
    Ok(())
}

/// Time stands still during the election, and the restart must not make up for that.
pub(super) async fn a_restart_of_all_just_after_an_election_ends_no_delay_early() -> Result<()> {
    let cluster = three().await?;
    for _ in 0..4 {
        let [leader, other, _] = roles(&cluster).await?;
        sleep(1_000).await;
        put(&cluster, leader, "anchor", "0 0 60").await?;
        cluster.set_frozen(leader, true);
        put(&cluster, other, "anchor", "0 0 60").await?;
        let began = millis();
        let id = put(&cluster, other, "delayed", "0 4 60").await?;
        cluster.members().into_iter().for_each(|member| cluster.kill(member));
        cluster.others(leader).into_iter().for_each(|member| cluster.spawn(member));
        cluster.until_serving(other).await?;
        let mut waiter = cluster.waiter(other, "delayed").await?;
        waiter.reserved().await?;
        ensure!(millis() - began >= 4_000, "a delay of 4 s ended after {} ms", millis() - began);
        waiter.expect(&format!("delete {id}"), "DELETED").await?;
        cluster.spawn(leader);
        cluster.until_all_serve().await?;
    }
    Ok(())
}

/// Two members whose timers run in step must not abort each other's elections again and again.
pub(super) async fn five_members_replace_each_dead_leader_within_a_second() -> Result<()> {
    let cluster = Cluster::start(Setup { fsync_millis: 2..6, ..Setup::of(5) }, 5).await?;
    for _ in 0..40 {
        sleep(within(600..700)).await;
        let (leader, began) = (cluster.leader().await?, millis());
        cluster.kill(leader);
        put(&cluster, (leader + 1) % 5, "default", "0 0 60").await?;
        ensure!(millis() - began < 1_000, "the failover took {} ms", millis() - began);
        cluster.spawn(leader);
        cluster.until_all_serve().await?;
    }
    Ok(())
}

pub(super) async fn two_members_that_start_without_dns_outlive_the_third() -> Result<()> {
    let cluster = Cluster::start(Setup { has_dns: true, ..Setup::of(3) }, 3).await?;
    let [third, restarted @ ..] = roles(&cluster).await?;
    sleep(1_000).await;
    dns::set(dns::Mode::Down);
    restarted.iter().for_each(|member| cluster.kill(*member));
    restarted.iter().for_each(|member| cluster.spawn(*member));
    cluster.until_all_serve().await?;
    sleep(1_000).await;
    cluster.kill(third);
    put(&cluster, restarted[0], "default", "0 0 60").await.map(drop)
}

/// It has applied the entries of the snapshot, so it installs nothing, but they are not on its disk.
pub(super) async fn a_member_with_a_hung_disk_does_not_confirm_a_snapshot() -> Result<()> {
    let checkpoints = CheckpointLimits { log_bytes_min: 32 << 10, replay_ops_max: 200 };
    let cluster = Cluster::start(Setup { checkpoints, ..Setup::of(3) }, 3).await?;
    let [leader, hung, _] = roles(&cluster).await?;
    let set_hung = |is_hung| cluster.hosts[hung].machine.state.lock().is_disk_hung = is_hung;
    let mut client = cluster.client(leader).await?;
    sleep(1_000).await;
    set_hung(true);
    for _ in 0..20 {
        let id = client.put("0 0 60", &"x".repeat(20_000)).await?;
        client.expect(&format!("delete {id}"), "DELETED").await?;
        sleep(50).await;
    }
    sleep(5_000).await;
    cluster.end(hung, Ending::PowerLoss);
    set_hung(false);
    cluster.spawn(hung);
    sleep(2_000).await;
    cluster.until_all_serve().await
}
