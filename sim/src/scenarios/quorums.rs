//! Most members are down, restart, or have lost their disks.

use anyhow::{Result, ensure};

use super::clients::{expect_jobs, put, roles, three, three_of};
use super::harm::recover;
use super::load::Load;
use crate::client::id_in;
use crate::cluster::Setup;
use crate::world::sleep;

pub(super) async fn two_or_all_members_may_restart_at_once_under_load() -> Result<()> {
    let cluster = three().await?;
    let all = cluster.members();
    let restarts = async {
        for killed in [&[0, 1][..], &all, &[1, 2], &all, &[0, 2], &all] {
            let job = put(&cluster, 0, "kept", "0 0 1000").await?;
            killed.iter().for_each(|member| cluster.kill(*member));
            recover(&cluster, &all).await?;
            expect_jobs(&cluster, &all, &[job]).await?;
            sleep(300).await;
        }
        Ok(())
    };
    Load { lossy: &all, ..Load::on(&all) }.around(&cluster, restarts).await
}

pub(super) async fn a_member_that_is_missing_for_ever_is_not_needed() -> Result<()> {
    let cluster = three().await?;
    cluster.kill(2);
    for _ in 0..3 {
        let job = put(&cluster, 0, "kept", "0 0 1000").await?;
        for member in [0, 1] {
            cluster.kill(member);
            recover(&cluster, &[0, 1]).await?;
        }
        expect_jobs(&cluster, &[0, 1], &[job]).await?;
    }
    Ok(())
}

pub(super) async fn the_last_of_three_closes_its_clients_and_comes_back_by_itself() -> Result<()> {
    let cluster = three().await?;
    let [last, second, third] = roles(&cluster).await?;
    let mut client = cluster.client(last).await?;
    let job = client.put("0 0 100", "kept").await?;
    [second, third].into_iter().for_each(|member| cluster.kill(member));
    client.send("put 0 0 100 1\r\nx").await?;
    client.expect_end(3_000).await?;
    ensure!(cluster.client(last).await.is_err(), "it accepts clients without a quorum");
    recover(&cluster, &[second, last]).await?;
    expect_jobs(&cluster, &[last], &[job]).await?;
    recover(&cluster, &[third]).await?;
    expect_jobs(&cluster, &[third], &[job]).await
}

pub(super) async fn a_member_without_a_majority_may_be_told_to_keep_its_clients() -> Result<()> {
    let cluster = three_of(Setup { close_without_majority: false, ..Setup::of(3) }).await?;
    let [last, others @ ..] = roles(&cluster).await?;
    let mut client = cluster.client(last).await?;
    client.expect("list-tube-used", "USING default").await?;
    others.iter().for_each(|member| cluster.kill(*member));
    client.send("put 0 0 100 1\r\nx").await?;
    client.expect_silence(10_000).await?;
    others.iter().for_each(|member| cluster.spawn(*member));
    id_in(&client.reply_within(5_000).await?, "INSERTED").map(drop)
}

/// One member loses its disk, and then a second one does.
pub(super) async fn members_with_empty_disks_make_no_quorum() -> Result<()> {
    let cluster = three().await?;
    let [leader, emptied, third] = roles(&cluster).await?;
    let job = put(&cluster, leader, "kept", "0 0 100").await?;
    cluster.lose_disk(emptied);
    cluster.spawn(emptied);
    cluster.until_waiting(emptied).await?;
    sleep(1_000).await;
    cluster.kill(leader);
    sleep(3_000).await;
    ensure!(cluster.client(third).await.is_err(), "a member with an empty disk has voted");
    recover(&cluster, &[leader]).await?;
    expect_jobs(&cluster, &[leader], &[job]).await?;
    cluster.kill(leader);
    [emptied, third].into_iter().for_each(|member| cluster.lose_disk(member));
    cluster.members().into_iter().for_each(|member| cluster.spawn(member));
    sleep(5_000).await;
    for member in cluster.members() {
        ensure!(cluster.client(member).await.is_err(), "member {member} serves with one disk left");
    }
    Ok(())
}
