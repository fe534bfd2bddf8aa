//! Clusters that form and repair themselves. Throughout, the disks may never belong to two clusters.

use std::collections::BTreeSet;
use std::rc::Rc;

use anyhow::{Result, ensure};
use tokio::task::spawn_local;

use super::clients::put;
use crate::cluster::{Cluster, Setup, until};
use crate::declared::{STARTS_OVER, owner};
use crate::world::{Ending, millis, network, observer, once_in, pick, shuffle, sleep, within};

/// The time between two checks of the invariant, milliseconds. An identity takes longer than that to write and lose.
const CHECK_INTERVAL: u64 = 20;

/// Some peers begin with a shorter list, in which the founder may be another.
pub(super) async fn declared_peers_form_one_cluster_under_crashes_and_partitions() -> Result<()> {
    let cluster = machines(pick(&[3, 3, 5]));
    let all = cluster.members();
    for member in &all {
        cluster.declare(*member, if *member > 0 && once_in(4) { &all[1..] } else { &all });
    }
    let start = async {
        let mut order = all.clone();
        shuffle(&mut order);
        for member in order {
            sleep(within(0..400)).await;
            cluster.spawn(member);
        }
        sleep(pick(&[0, 0, 1_500])).await;
        all.iter().for_each(|member| cluster.declare(*member, &all));
    };
    let lose_promises = async {
        for _ in 0..3 {
            sleep(within(0..2_000)).await;
            let member = pick(&all);
            if owner(&cluster.hosts[member].machine.disk()).is_none() {
                cluster.lose_disk(member);
            }
        }
    };
    tokio::join!(start, disturb(&cluster, &all, 6_000), lose_promises);
    converge(&cluster, &all).await?;
    put(&cluster, pick(&all), "kept", "0 0 60").await.map(drop)
}

pub(super) async fn an_empty_peer_replaces_its_former_self_under_crashes_and_partitions()
-> Result<()> {
    let cluster = formed(3, 3).await?;
    let (all, mut jobs) = (cluster.members(), Vec::new());
    for _ in 0..3 {
        let (lost, before) = (pick(&all), ids(&cluster));
        jobs.push(put(&cluster, lost, "kept", "0 0 60").await?);
        cluster.lose_disk(lost);
        disturb(&cluster, &all, pick(&[0, 2_000, 5_000])).await;
        converge(&cluster, &all).await?;
        ensure!(!before.contains(&cluster.id(lost).await?), "member {lost} has an old id");
    }
    has_all(&cluster, &jobs).await
}

/// Neither while the survivor is unreachable, nor while it has no quorum. With the disks back, the cluster is too.
pub(super) async fn two_empty_peers_form_no_second_cluster() -> Result<()> {
    let cluster = formed(3, 3).await?;
    let job = put(&cluster, 2, "kept", "0 0 60").await?;
    cluster.members().into_iter().for_each(|member| cluster.kill(member));
    let disks = [0, 1].map(|member| cluster.hosts[member].machine.disk());
    for member in [0, 1] {
        cluster.lose_disk(member);
        cluster.spawn(member);
    }
    sleep(6_000).await;
    cluster.spawn(2);
    disturb(&cluster, &cluster.members(), 6_000).await;
    ensure!(ids(&cluster).len() == 1, "an empty peer has got an id");
    for (member, disk) in disks.into_iter().enumerate() {
        cluster.kill(member);
        cluster.hosts[member].machine.state.lock().disk = disk;
    }
    converge(&cluster, &cluster.members()).await?;
    has_all(&cluster, &[job]).await
}

/// From three to five, to three and to five again. Members that leave keep their disks, and may be down meanwhile.
pub(super) async fn the_membership_follows_lists_that_change_at_different_times() -> Result<()> {
    let cluster = formed(5, 3).await?;
    let mut jobs = Vec::new();
    for size in [5, 3, 5] {
        let (listed, mut order): (Vec<_>, _) = ((0..size).collect(), cluster.members());
        jobs.push(put(&cluster, pick(&[0, 1, 2]), "kept", "0 0 60").await?);
        if size == 3 && once_in(2) {
            cluster.kill(4);
        }
        shuffle(&mut order);
        let declare = async {
            for member in order.into_iter().filter(|it| listed.contains(it) || once_in(2)) {
                cluster.declare(member, &listed);
                sleep(within(0..1_500)).await;
            }
        };
        tokio::join!(declare, disturb(&cluster, &listed, 5_000));
        converge(&cluster, &listed).await?;
    }
    has_all(&cluster, &jobs).await
}

/// Machines that all list each other, with the check of the invariant.
fn machines(count: usize) -> Rc<Cluster> {
    let cluster =
        Cluster::new(Setup { has_dns: once_in(3), latency_millis: (0, 3), ..Setup::of(count) });
    for member in cluster.members() {
        cluster.declare(member, &cluster.members());
        cluster.hosts[member].may_exit.set(true);
    }
    let watched = Rc::clone(&cluster);
    spawn_local(async move {
        let mut clusters = BTreeSet::new();
        while clusters.len() < 2 {
            let disks = watched.hosts.iter().take(count).map(|host| host.machine.disk());
            clusters.extend(disks.filter_map(|disk| Some(owner(&disk)?.cluster)));
            sleep(CHECK_INTERVAL).await;
        }
        observer::report("a second cluster has formed");
    });
    cluster
}

async fn formed(count: usize, listed: usize) -> Result<Rc<Cluster>> {
    let (cluster, listed) = (machines(count), Vec::from_iter(0..listed));
    cluster.members().into_iter().for_each(|member| cluster.declare(member, &listed));
    converge(&cluster, &listed).await?;
    Ok(cluster)
}

/// Crashes and cuts for `lasts` milliseconds, with a supervisor that restarts these members.
async fn disturb(cluster: &Cluster, members: &[usize], lasts: u64) {
    let end = millis() + lasts;
    while millis() < end {
        let (member, other) = (pick(members), pick(members));
        let ending = pick(&[Ending::Kill, Ending::PowerLoss]);
        match within(0..5) {
            0 => cluster.end(member, ending),
            1 => drop(
                cluster
                    .process(member)
                    .filter(|it| it.is_alive())
                    .inspect(|it| it.end_after(within(0..12), ending)),
            ),
            2 => network::change(|from, to| (from, to) == (member, other), |way| way.is_cut = true),
            3 => network::change(
                |from, to| (from == member) != (to == member),
                |way| way.is_cut = true,
            ),
            _ => {}
        }
        sleep(within(20..700)).await;
        if once_in(2) {
            network::heal();
        }
        supervise(cluster, members);
    }
    network::heal();
}

fn supervise(cluster: &Cluster, members: &[usize]) {
    for member in members {
        match cluster.process(*member).and_then(|it| it.exit_reason()) {
            Some(reason) if reason == STARTS_OVER => cluster.lose_disk(*member),
            // Removed while it was cut off from all who know.
            Some(reason) if reason.ends_with(": None") => {}
            Some(reason) => {
                observer::report(format!("member {member} has ended by itself: {reason}"))
            }
            None => {}
        }
        cluster.spawn(*member);
    }
}

/// Waits until exactly the `listed` machines are members, and all of them vote and serve.
async fn converge(cluster: &Cluster, listed: &[usize]) -> Result<()> {
    let addresses: Vec<_> = listed.iter().map(|it| cluster.member_address(*it)).collect();
    let has_converged = async || {
        supervise(cluster, listed);
        let mut own = BTreeSet::new();
        for member in listed {
            own.insert(
                cluster.status(*member).await.filter(|it| it.phase == "serving")?.this_member,
            );
        }
        let status = cluster.status(listed[0]).await?;
        let is_listed = status.members.iter().all(|it| addresses.contains(&it.address));
        (is_listed && status.members.len() == listed.len() && status.voters == [own]).then_some(())
    };
    until("the membership to match the list", has_converged).await?;
    // A crash that `disturb` has planned must not hit the next step.
    listed.iter().for_each(|member| cluster.kill(*member));
    supervise(cluster, listed);
    for member in listed {
        cluster.until_serving(*member).await?;
    }
    Ok(())
}

fn ids(cluster: &Cluster) -> Vec<u64> {
    cluster.hosts.iter().filter_map(|host| Some(owner(&host.machine.disk())?.member)).collect()
}

async fn has_all(cluster: &Cluster, jobs: &[u64]) -> Result<()> {
    let mut client = cluster.client(0).await?;
    for job in jobs {
        client.expect(&format!("delete {job}"), "DELETED").await?;
    }
    Ok(())
}
