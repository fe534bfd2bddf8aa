//! Partitions, in both directions and in one.

use std::time::Duration;

use anyhow::{Result, ensure};
use beanpole_raft::Timing;
use futures_util::future::try_join_all;

use super::clients::{Keeper, lead, put, roles, serve, term, three, three_of, work};
use super::harm::{between, cut};
use crate::cluster::{Cluster, Setup, until};
use crate::world::{millis, network, pick, sleep, within};

pub(super) async fn an_isolated_member_closes_its_clients_until_it_is_back() -> Result<()> {
    let cluster = three().await?;
    let [leader, follower, _] = roles(&cluster).await?;
    for member in [follower, leader] {
        let mut waiter = cluster.waiter(member, "idle").await?;
        let began = millis();
        cut(|from, to| from == member || to == member);
        ensure!(waiter.reply().await.is_err());
        let after = millis() - began;
        ensure!((1_000..3_000).contains(&after), "closed after {after} ms, with a lease of 2 s");
        ensure!(cluster.client(member).await.is_err(), "it accepts clients without a quorum");
        let id = put(&cluster, (member + 1) % 3, "meanwhile", "0 0 100").await?;
        network::heal();
        cluster.until_all_serve().await?;
        cluster.client(member).await?.expect(&format!("delete {id}"), "DELETED").await?;
    }
    Ok(())
}

pub(super) async fn clients_of_others_do_not_notice_a_one_way_cut() -> Result<()> {
    let cluster = three().await?;
    for (role, is_deaf) in [(0, false), (0, true), (1, false), (1, true)] {
        let member = roles(&cluster).await?[role];
        let others = cluster.others(member);
        let keeper = Keeper::at(&cluster, pick(&others)).await?;
        let fault = async {
            sleep(within(10..200)).await;
            cut(|from, to| member == if is_deaf { to } else { from });
            sleep(3_500).await;
            network::heal();
            cluster.until_all_serve().await
        };
        tokio::try_join!(work(&cluster, &others, 5_000), fault)?;
        keeper.check(&cluster).await?;
    }
    Ok(())
}

pub(super) async fn a_cut_between_two_members_causes_no_election() -> Result<()> {
    let cluster = three().await?;
    let [leader, deceived, other] = roles(&cluster).await?;
    let before = term(&cluster, leader).await?;
    cut(between(deceived, other));
    work(&cluster, &cluster.members(), 4_000).await?;
    network::heal();
    // A firewall makes the leader look dead to one follower, which must not vote against it later.
    network::change(between(leader, deceived), |way| way.is_refusing = true);
    sleep(1_000).await;
    network::heal();
    sleep(1_500).await;
    cut(between(leader, other));
    work(&cluster, &[leader, deceived], 3_000).await?;
    network::heal();
    sleep(2_000).await;
    ensure!(term(&cluster, leader).await? == before, "there was an election");
    Ok(())
}

pub(super) async fn a_member_that_returns_can_replace_another_in_the_quorum_at_once() -> Result<()>
{
    let cluster = three().await?;
    for away in [1_700, 2_200, 4_000] {
        let [leader, returning, other] = roles(&cluster).await?;
        network::change(between(leader, returning), |way| way.is_refusing = true);
        put(&cluster, leader, "missed", "0 0 60").await?;
        sleep(away).await;
        network::heal();
        cluster.set_frozen(other, true);
        let began = millis();
        put(&cluster, leader, "afterwards", "0 0 60").await?;
        let after = millis() - began;
        ensure!(after < 300, "a put took {after} ms, after an absence of {away} ms");
        cluster.set_frozen(other, false);
        cluster.until_all_serve().await?;
    }
    Ok(())
}

/// Only the leader writes that a member is heard again, so this one has to write it about itself.
pub(super) async fn a_silent_member_that_becomes_leader_serves_its_waiting_clients() -> Result<()> {
    let cluster = three().await?;
    for (is_cut, caught_up) in [(false, 0), (false, 40), (false, 100), (true, 0), (true, 100)] {
        let [leader, silent, third] = roles(&cluster).await?;
        let tube = format!("passed-over-{is_cut}-{caught_up}");
        let mut waiter = cluster.waiter(silent, &tube).await?;
        match is_cut {
            true => cut(between(leader, silent)),
            false => cluster.set_frozen(silent, true),
        }
        sleep(within(400..600)).await;
        network::heal();
        cluster.set_frozen(silent, false);
        sleep(caught_up).await;
        // The third member must not win the election, unless the other one lacks entries.
        cluster.set_frozen(third, !is_cut);
        cluster.kill(leader);
        sleep(400).await;
        cluster.set_frozen(third, false);
        lead(&cluster, silent).await?;
        serve(&cluster, third, &tube, &mut waiter).await?;
        cluster.spawn(leader);
        cluster.until_all_serve().await?;
    }
    Ok(())
}

pub(super) async fn the_clock_of_a_deposed_leader_is_not_followed() -> Result<()> {
    let cluster = three().await?;
    let [deposed, other, _] = roles(&cluster).await?;
    cut(|from, to| from == deposed || to == deposed);
    sleep(5_000).await;
    let mut waiter = cluster.waiter(other, "delayed").await?;
    let began = millis();
    put(&cluster, other, "delayed", "0 2 1000").await?;
    network::heal();
    waiter.reserved().await?;
    let after = millis() - began;
    ensure!((2_000..2_500).contains(&after), "a delay of 2 s ended after {after} ms");
    Ok(())
}

/// With a hung disk, the deposed leader cannot record the new term, so its clock keeps running.
pub(super) async fn a_restarted_leader_does_not_resume_the_clock_of_a_deposed_one() -> Result<()> {
    let cluster = three().await?;
    let [deposed, other, third] = roles(&cluster).await?;
    cut(|from, to| from == deposed || to == deposed);
    cluster.hosts[deposed].machine.state.lock().is_disk_hung = true;
    put(&cluster, other, "first", "0 0 60").await?;
    network::heal();
    let began = millis();
    put(&cluster, other, "delayed", "0 4 60").await?;
    for member in [other, third] {
        cluster.kill(member);
        cluster.spawn(member);
    }
    cluster.until_serving(other).await?;
    cluster.waiter(other, "delayed").await?.reserved().await?;
    let after = millis() - began;
    ensure!((4_000..5_500).contains(&after), "a delay of 4 s ended after {after} ms");
    Ok(())
}

pub(super) async fn members_60_ms_apart_keep_their_leader() -> Result<()> {
    let cluster = Cluster::start(Setup { latency_millis: (29, 32), ..Setup::of(3) }, 3).await?;
    let before = term(&cluster, 0).await?;
    work(&cluster, &cluster.members(), 10_000).await?;
    ensure!(term(&cluster, 0).await? == before, "there was an election");
    Ok(())
}

/// A follower's read takes two round trips, because the leader asks a quorum before it answers.
pub(super) async fn followers_answer_reads_while_the_leader_is_far_away() -> Result<()> {
    let cluster = three().await?;
    let [leader, follower, other] = roles(&cluster).await?;
    let id = put(&cluster, leader, "far", "0 0 100").await?;
    let before = term(&cluster, leader).await?;
    let is_far = |from, to| between(leader, follower)(from, to) || between(leader, other)(from, to);
    network::change(is_far, |way| way.millis = (151, 155));
    let reader = async {
        let mut client = cluster.client(follower).await?;
        for _ in 0..5 {
            let began = millis();
            client.expect(&format!("peek {id}"), "FOUND").await?;
            let waited = millis() - began;
            ensure!(waited < 2_000, "a read waited {waited} ms");
        }
        Ok(())
    };
    // Heartbeats time out at this distance, so only the replies to writes confirm the leader.
    let writers = (0..8).map(async |writer| {
        sleep(writer * 40).await;
        let mut client = cluster.client(leader).await?;
        for _ in 0..20 {
            client.put("0 0 100", "x").await?;
        }
        anyhow::Ok(())
    });
    tokio::try_join!(reader, try_join_all(writers))?;
    network::change(is_far, |way| way.millis = (0, 2));
    ensure!(term(&cluster, follower).await? == before, "a nearer leader has answered the reads");
    Ok(())
}

/// A round trip takes more than a third of the time that a follower waits for the leader's status.
pub(super) async fn status_works_with_a_distant_leader() -> Result<()> {
    // With these times, the leader does not change.
    let (election_max, lease) = (Duration::from_secs(5), Duration::from_secs(15));
    let timing = Timing { election_max, lease, ..Timing::default() };
    let cluster = three_of(Setup { timing, ..Setup::of(3) }).await?;
    let [_, follower, _] = roles(&cluster).await?;
    network::change(|_, _| true, |way| way.millis = (150, 150));
    // Only the leader knows how far a member lags behind.
    let is_the_leaders = async || {
        let members = cluster.status(follower).await?.members;
        members.iter().all(|member| member.lag_entries.is_some()).then_some(())
    };
    let began = millis();
    until("the leader's status", is_the_leaders).await?;
    ensure!(millis() - began < 5_000, "the leader's status took {} ms", millis() - began);
    Ok(())
}
