//! Frozen members are only silent: their clients keep their jobs, and their waiters get none.

use anyhow::{Result, ensure};

use super::clients::{Keeper, holder, lead, put, roles, serve, three, work};
use crate::cluster::{Cluster, Setup};
use crate::world::{millis, network, sleep};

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
    for role in [1, 0] {
        let member = roles(&cluster).await?[role];
        let keeper = Keeper::at(&cluster, member).await?;
        cluster.set_frozen(member, true);
        work(&cluster, &cluster.others(member), 5_000).await?;
        cluster.set_frozen(member, false);
        sleep(1_500).await;
        keeper.check(&cluster).await?;
    }
    Ok(())
}

/// This happens when the host of all members is suspended.
pub(super) async fn a_pause_of_all_members_keeps_connections_and_reservations() -> Result<()> {
    let cluster = three().await?;
    let mut keepers = Vec::new();
    for member in cluster.members() {
        keepers.push(Keeper::at(&cluster, member).await?);
    }
    for (is_frozen, time) in [(true, 4_000), (false, 0)] {
        cluster.members().into_iter().for_each(|member| cluster.set_frozen(member, is_frozen));
        sleep(time).await;
    }
    work(&cluster, &cluster.members(), 3_000).await?;
    for keeper in keepers {
        keeper.check(&cluster).await?;
    }
    Ok(())
}

/// In an idle cluster, the entries in its socket make its log complete, but their time is old.
pub(super) async fn a_thawed_member_that_becomes_leader_loses_no_time() -> Result<()> {
    let cluster = three().await?;
    for _ in 0..4 {
        let [leader, thawed, other] = roles(&cluster).await?;
        let began = millis();
        let id = put(&cluster, other, "delayed", "0 25 60").await?;
        cluster.set_frozen(thawed, true);
        sleep(12_000).await;
        cluster.kill(leader);
        cluster.set_frozen(thawed, false);
        sleep(5_000).await;
        let mut waiter = cluster.waiter(other, "delayed").await?;
        waiter.reserved().await?;
        let after = millis() - began;
        ensure!((25_000..28_000).contains(&after), "a delay of 25 s ended after {after} ms");
        waiter.expect(&format!("delete {id}"), "DELETED").await?;
        cluster.spawn(leader);
        cluster.until_all_serve().await?;
    }
    Ok(())
}

/// Its own clock is set back by the messages in its socket, so that of the restarted member is the better estimate.
pub(super) async fn a_thawed_leader_loses_no_time_beside_a_restarted_member() -> Result<()> {
    let cluster = three().await?;
    let [leader, thawed, other] = roles(&cluster).await?;
    // It misses the job, so that it cannot win the election.
    cluster.kill(other);
    let began = millis();
    put(&cluster, leader, "delayed", "0 25 60").await?;
    sleep(1_000).await;
    cluster.set_frozen(thawed, true);
    sleep(12_000).await;
    cluster.kill(leader);
    cluster.set_frozen(thawed, false);
    cluster.spawn(other);
    sleep(5_000).await;
    cluster.waiter(other, "delayed").await?.reserved().await?;
    let after = millis() - began;
    ensure!((25_000..28_000).contains(&after), "a delay of 25 s ended after {after} ms");
    Ok(())
}

/// Two of five members count 20 s without a quorum. They miss the next term, and then elect a member of that term
/// which was frozen or has restarted, so that it asks them for the time.
pub(super) async fn a_new_leader_ignores_the_time_of_members_that_missed_a_term() -> Result<()> {
    let cluster = Cluster::start(Setup::of(5), 5).await?;
    let freeze = |members: &[usize], is_frozen: bool| {
        members.iter().for_each(|member| cluster.set_frozen(*member, is_frozen));
    };
    let (minority, quorum @ [second, third, other]) = ([0, 1], [2, 3, 4]);
    for restarts in [false, true] {
        lead(&cluster, minority[0]).await?;
        sleep(1_000).await;
        freeze(&quorum, true);
        sleep(20_000).await;
        network::change(
            |from, to| minority.contains(&from) != minority.contains(&to),
            |way| {
                way.is_cut = true;
            },
        );
        freeze(&quorum, false);
        sleep(3_000).await;
        lead(&cluster, second).await?;
        let began = millis();
        let id = put(&cluster, third, "delayed", "0 15 60").await?;
        freeze(&[third], true);
        sleep(3_000).await;
        [second, other].into_iter().for_each(|member| cluster.kill(member));
        freeze(&[third], false);
        if restarts {
            cluster.kill(third);
            cluster.spawn(third);
        }
        sleep(100).await;
        network::heal();
        sleep(4_000).await;
        let mut waiter = cluster.waiter(third, "delayed").await?;
        waiter.reserved().await?;
        let after = millis() - began;
        ensure!((15_000..23_000).contains(&after), "a delay of 15 s ended after {after} ms");
        waiter.expect(&format!("delete {id}"), "DELETED").await?;
        [second, other].into_iter().for_each(|member| cluster.spawn(member));
        cluster.until_all_serve().await?;
    }
    Ok(())
}
