//! Members start from older copies of their disks, or beside their originals.

use anyhow::{Result, ensure};
use beanpole_testing::sim::SimDisk;

use super::clients::{Keeper, lead, put, three};
use super::harm::{expect_exit, recover, transfer, until_in_step};
use crate::cluster::{Cluster, Setup};
use crate::world::{observer, sleep};

/// Copies a disk as a snapshot of its machine would.
fn snapshot(cluster: &Cluster, member: usize) -> SimDisk {
    cluster.hosts[member].machine.disk().kill()
}

fn start_from(cluster: &Cluster, machine: usize, snapshot: &SimDisk) {
    cluster.lose_disk(machine);
    cluster.hosts[machine].machine.state.lock().disk = snapshot.kill();
    cluster.spawn(machine);
}

/// The later copy knows more incarnations of the first member than that member's own copy does. A member that used
/// their numbers again would not answer some commands.
pub(super) async fn each_member_of_a_restored_cluster_answers_its_first_command() -> Result<()> {
    let cluster = three().await?;
    let mut copies = Vec::new();
    for member in [0, 1] {
        until_in_step(&cluster, &cluster.members()).await?;
        cluster.terminate(member).await?;
        copies.push(snapshot(&cluster, member));
        recover(&cluster, &[member]).await?;
        cluster.kill(0);
        recover(&cluster, &[0]).await?;
        for _ in 0..20 {
            cluster.client(0).await?.put("0 0 60", "between").await?;
        }
    }
    cluster.members().into_iter().for_each(|member| cluster.kill(member));
    observer::forget_entries();
    copies.iter().enumerate().for_each(|(member, copy)| start_from(&cluster, member, copy));
    for member in [0, 1] {
        cluster.until_serving(member).await?;
        cluster.client(member).await?.put("0 0 60", "afterwards").await?;
    }
    Ok(())
}

pub(super) async fn a_rolled_back_member_does_not_help_to_elect_a_leader() -> Result<()> {
    let cluster = three().await?;
    let (leader, witness, rolled_back) = (0, 1, 2);
    lead(&cluster, leader).await?;
    let copy = snapshot(&cluster, rolled_back);
    // Without the witness, the put needs the acknowledgement that the copy lacks.
    cluster.kill(witness);
    put(&cluster, rolled_back, "kept", "0 0 60").await?;
    recover(&cluster, &[witness]).await?;
    put(&cluster, witness, "kept", "0 0 60").await?;
    // The witness gets its evidence from probes, of which there are two a second.
    sleep(1_500).await;
    cluster.kill(leader);
    start_from(&cluster, rolled_back, &copy);
    expect_exit(&cluster, rolled_back, "must not vote: its data directory was rolled back").await?;
    let status = cluster.status(witness).await;
    ensure!(status.as_ref().is_some_and(|it| it.leader != Some(it.this_member)), "{status:?}");
    recover(&cluster, &[leader, witness]).await?;
    put(&cluster, witness, "kept", "0 0 60").await.map(drop)
}

pub(super) async fn a_clone_exits_and_the_original_keeps_its_clients() -> Result<()> {
    let cluster = Cluster::start(Setup::of(4), 3).await?;
    let (original, clone) = (2, 3);
    let copy = snapshot(&cluster, original);
    let keeper = Keeper::at(&cluster, original).await?;
    for leader in [0, original] {
        transfer(&cluster, leader).await?;
        start_from(&cluster, clone, &copy);
        expect_exit(&cluster, clone, "is a clone of member 3").await?;
    }
    keeper.check(&cluster).await
}
