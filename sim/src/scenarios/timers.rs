//! Logical time across changes of leader: no timer ends early.

use std::time::Duration;

use anyhow::{Context, Result, ensure};

use super::clients::{lead, put, roles, three};
use crate::cluster::{Cluster, Setup};
use crate::world::{millis, network, pick, sleep, within};

/// Longer than any scenario, seconds.
const LONG_DELAY: u64 = 100_000;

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
    let began = millis();
    put(&cluster, leader, "delayed", "0 25 60").await?;
    // The last entry, which closes the session, must reach the member before its freeze.
    sleep(4_000).await;
    cluster.set_frozen(thawed, true);
    sleep(12_000).await;
    [leader, other].into_iter().for_each(|member| cluster.kill(member));
    cluster.spawn(other);
    // The thawed member starts an election before the restarted one does.
    sleep(50).await;
    cluster.set_frozen(thawed, false);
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

/// It was frozen during an outage, and gets the job from a leader that dies before it has chosen a time.
pub(super) async fn a_member_that_gets_entries_without_a_time_ends_no_delay_early() -> Result<()> {
    let cluster = three().await?;
    let [leader, behind, other] = roles(&cluster).await?;
    cluster.kill(leader);
    cluster.set_frozen(behind, true);
    sleep(30_000).await;
    cluster.spawn(leader);
    cluster.until_serving(leader).await?;
    lead(&cluster, leader).await?;
    let began = millis();
    put(&cluster, leader, "delayed", "0 25 60").await?;
    cluster.set_frozen(other, true);
    sleep(200).await;
    cluster.kill(leader);
    sleep(1_500).await;
    cluster.set_frozen(behind, false);
    cluster.spawn(leader);
    sleep(within(400..700)).await;
    cluster.kill(leader);
    if pick(&[false, true]) {
        cluster.kill(behind);
        cluster.spawn(behind);
    }
    cluster.set_frozen(other, false);
    sleep(4_000).await;
    cluster.waiter(behind, "delayed").await?.reserved().await?;
    let after = millis() - began;
    ensure!((25_000..32_000).contains(&after), "a delay of 25 s ended after {after} ms");
    Ok(())
}

/// The outages are much longer than those of a random seed, and the faults follow each other more closely.
pub(super) async fn random_outages_move_no_timer_ahead() -> Result<()> {
    let size = pick(&[3, 3, 5]);
    let cluster = Cluster::start(Setup::of(size), size).await?;
    let (mut last, mut compared) = (None, 0);
    for _ in 0..150 {
        let member = pick(&cluster.members());
        match within(0..7) {
            0 => cluster.kill(member),
            1 => cluster.set_frozen(member, true),
            2 => {
                cluster.kill(member);
                cluster.spawn(member);
            }
            _ => {
                cluster.set_frozen(member, false);
                cluster.spawn(member);
            }
        }
        sleep(pick(&[within(0..20), within(20..400), within(400..1_500), within(2_000..6_000)]))
            .await;
        let attempt = put_and_compare(&cluster, pick(&cluster.members()), &mut last);
        if let Ok(Ok(Some(ahead))) = tokio::time::timeout(Duration::from_millis(100), attempt).await
        {
            // `time-left` is rounded down to seconds.
            ensure!(ahead <= 1_100, "a delay is {ahead} ms ahead");
            compared += 1;
        }
    }
    ensure!(compared > 0, "the cluster never served");
    Ok(())
}

/// Puts a delayed job, and replaces `last` with its id and start. Returns by how many milliseconds the delay of the
/// previous one is ahead of real time.
async fn put_and_compare(
    cluster: &Cluster,
    member: usize,
    last: &mut Option<(u64, u64)>,
) -> Result<Option<u64>> {
    let (mut client, began) = (cluster.client(member).await?, millis());
    let id = client.put(&format!("0 {LONG_DELAY} 60"), "x").await?;
    let Some((previous, since)) = last.replace((id, began)) else { return Ok(None) };
    let left = client.stats(&format!("stats-job {previous}"), &["time-left"]).await?;
    let left: u64 = left.context("no such job")?.parse()?;
    Ok(Some(((LONG_DELAY - left) * 1_000).saturating_sub(millis() - since)))
}
