//! Frozen members are only silent: their clients keep their jobs, and their waiters get none.

use anyhow::{Result, ensure};

use super::clients::{Keeper, holder, lead, roles, serve, term, three, work};
use crate::world::{millis, observer, sleep, within};

/// Each member has been dead before, which must say nothing about its next process.
pub(super) async fn jobs_of_a_frozen_member_are_ready_after_their_ttr() -> Result<()> {
    let cluster = three().await?;
    for is_leader in [false, true] {
        let [member, other, _] = roles(&cluster).await?;
        cluster.kill(member);
        sleep(100).await;
        cluster.spawn(member);
        cluster.until_all_serve().await?;
        lead(&cluster, if is_leader { member } else { other }).await?;
        let began = millis();
        let (_holder, id) = holder(&cluster, member, "default", 6).await?;
        let mut collector = cluster.client(other).await?;
        cluster.set_frozen(member, true);
        collector.expect("reserve", &format!("RESERVED {id} ")).await?;
        let after = millis() - began;
        ensure!((6_000..7_500).contains(&after), "a TTR of 6 s ended after {after} ms");
        collector.expect(&format!("delete {id}"), "DELETED").await?;
        cluster.set_frozen(member, false);
        cluster.until_all_serve().await?;
        cluster.client(member).await?.expect(&format!("peek {id}"), "NOT_FOUND").await?;
    }
    Ok(())
}

pub(super) async fn waiters_of_a_frozen_member_get_no_jobs_but_keep_their_place() -> Result<()> {
    let cluster = three().await?;
    let [leader, frozen, _] = roles(&cluster).await?;
    let mut first = cluster.waiter(frozen, "jobs").await?;
    let mut second = cluster.waiter(leader, "jobs").await?;
    let mut third = cluster.waiter(leader, "jobs").await?;
    cluster.set_frozen(frozen, true);
    sleep(700).await;
    serve(&cluster, leader, "jobs", &mut second).await?;
    cluster.set_frozen(frozen, false);
    sleep(1_000).await;
    serve(&cluster, leader, "jobs", &mut first).await?;
    serve(&cluster, leader, "jobs", &mut third).await
}

/// A member counts its lease in its own ticks. It catches up from the log, because a snapshot would disconnect its
/// clients.
pub(super) async fn a_member_that_was_frozen_for_long_keeps_its_clients() -> Result<()> {
    let cluster = three().await?;
    let snapshots = || observer::counts().remove("snapshot installed");
    let before = snapshots();
    for role in [1, 0] {
        let member = roles(&cluster).await?[role];
        let keeper = Keeper::at(&cluster, member).await?;
        cluster.set_frozen(member, true);
        work(&cluster, &cluster.others(member), 5_000).await?;
        cluster.set_frozen(member, false);
        sleep(1_500).await;
        keeper.check(&cluster).await?;
    }
    ensure!(snapshots() == before, "a member has needed a snapshot");
    Ok(())
}

/// This happens when the host of all members is suspended.
pub(super) async fn a_pause_of_all_members_keeps_connections_and_reservations() -> Result<()> {
    let cluster = three().await?;
    let keepers = Keeper::at_each(&cluster, &cluster.members()).await?;
    for (is_frozen, time) in [(true, 4_000), (false, 0)] {
        cluster.members().into_iter().for_each(|member| cluster.set_frozen(member, is_frozen));
        sleep(time).await;
    }
    work(&cluster, &cluster.members(), 3_000).await?;
    Keeper::check_all(keepers, &cluster).await
}

/// The members of one host, or of one hypervisor, do not resume at exactly the same moment.
pub(super) async fn a_leader_that_resumes_a_moment_after_its_followers_stays() -> Result<()> {
    let cluster = three().await?;
    let [leader, followers @ ..] = roles(&cluster).await?;
    let before = term(&cluster, leader).await?;
    for _ in 0..8 {
        cluster.members().into_iter().for_each(|member| cluster.set_frozen(member, true));
        sleep(600).await;
        followers.iter().for_each(|member| cluster.set_frozen(*member, false));
        sleep(60).await;
        cluster.set_frozen(leader, false);
        sleep(within(800..900)).await;
        ensure!(term(&cluster, leader).await? == before, "there was an election");
    }
    Ok(())
}
