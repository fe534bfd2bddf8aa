//! Changes of membership that are interrupted.

use anyhow::{Result, ensure};
use beanpole_protocol::admin::{Reply, Request};

use super::clients::{lead, put};
use crate::cluster::{Cluster, Setup};
use crate::world::{network, observer, pick, sleep, within};

/// The joint configuration needs both old voters, so the two survivors cannot elect a leader unless one of them has
/// the second entry. `replace` must bring the cluster back either way, with every acknowledged job.
pub(super) async fn the_leader_loses_its_disk_while_two_voters_become_three() -> Result<()> {
    let cluster = Cluster::start(Setup { latency_millis: (2, 5), ..Setup::of(3) }, 2).await?;
    let (leader, newcomer) = (pick(&[0, 1]), 2);
    let survivor = 1 - leader;
    lead(&cluster, leader).await?;
    let id = cluster.id(leader).await?;
    let mut jobs = vec![put(&cluster, leader, "kept", "0 0 60").await?];
    cluster.spawn(newcomer);
    cluster.until_waiting(newcomer).await?;
    let add = cluster.ask(leader, Request::Add { address: cluster.member_address(newcomer) });
    let producer = async {
        while let Ok(id) = put(&cluster, leader, "kept", "0 0 60").await {
            jobs.push(id);
        }
    };
    let loss = async {
        while cluster.status(leader).await.is_none_or(|status| status.voters.len() < 2) {
            sleep(1).await;
        }
        sleep(within(0..12)).await;
        // The leader and the newcomer may complete the change, and commit jobs that the survivor lacks.
        network::change(|from, to| (from, to) == (leader, survivor), |way| way.is_cut = true);
        sleep(pick(&[0, 0, 100])).await;
        cluster.end(leader, crate::world::Ending::PowerLoss);
        cluster.lose_disk(leader);
        network::heal();
        cluster.spawn(leader);
        network::reset(leader);
    };
    tokio::join!(add, producer, loss);
    sleep(3_000).await;
    if cluster.leader_now().await.is_none() {
        observer::count("no leader in a joint configuration");
    }
    let replace = Request::Replace { member: id, address: cluster.member_address(leader) };
    cluster.order(survivor, replace).await?;
    cluster.until_all_serve().await?;
    let mut client = cluster.client(newcomer).await?;
    for job in jobs {
        client.expect(&format!("delete {job}"), "DELETED").await?;
    }
    sleep(3_000).await;
    let voters = cluster.status(survivor).await.unwrap_or_default().voters;
    ensure!(matches!(&voters[..], [set] if set.len() == 3), "the voters are {voters:?}");
    Ok(())
}

/// The next leader promotes the newcomer before the request is repeated. That looks like the mistyped address of an old
/// member, so only the operator may decide to remove one.
pub(super) async fn an_interrupted_replacement_names_the_command_that_completes_it() -> Result<()> {
    let cluster = Cluster::start(Setup { latency_millis: (2, 5), ..Setup::of(4) }, 3).await?;
    let (leader, asked, gone, newcomer) = (0, 1, 2, 3);
    lead(&cluster, leader).await?;
    cluster.spawn(newcomer);
    cluster.until_waiting(newcomer).await?;
    let (member, address) = (cluster.id(gone).await?, cluster.member_address(newcomer));
    // The replaced member exits.
    cluster.hosts[gone].may_exit.set(true);
    let cut = async {
        while cluster.status(asked).await.is_none_or(|status| status.members.len() < 4) {
            sleep(1).await;
        }
        let is_between = |from, to| [from, to] == [leader, asked] || [from, to] == [asked, leader];
        network::change(is_between, |way| way.is_cut = true);
        cluster.order(leader, Request::Transfer { to: Some(member) }).await?;
        sleep(3_000).await;
        let voters = cluster.status(gone).await.unwrap_or_default().voters;
        network::heal();
        ensure!(matches!(&voters[..], [set] if set.len() == 4), "before the reply: {voters:?}");
        Ok(())
    };
    let (reply, was_promoted) =
        tokio::join!(biased; cluster.ask(asked, Request::Replace { member, address }), cut);
    was_promoted?;
    let advice = format!("`beanpole cluster remove {member}`");
    let has_advice =
        matches!(&reply, Some(Reply::Refused { reason, .. }) if reason.contains(&advice));
    ensure!(has_advice, "the replacement got {reply:?}");
    cluster.order(asked, Request::Remove { member }).await?;
    sleep(1_000).await;
    let voters = cluster.status(asked).await.unwrap_or_default().voters;
    let is_replaced = matches!(&voters[..], [set] if set.len() == 3 && !set.contains(&member));
    ensure!(is_replaced, "the voters are {voters:?}");
    Ok(())
}

/// The first leader is cut off while it proposes an id, and its successor commits that id for another newcomer.
pub(super) async fn two_leaders_do_not_give_one_id_to_two_newcomers() -> Result<()> {
    let cluster = Cluster::start(Setup::of(5), 3).await?;
    let (deposed, others, first, second) = (0, [1, 2], 3, 4);
    lead(&cluster, deposed).await?;
    for newcomer in [first, second] {
        cluster.spawn(newcomer);
        cluster.until_waiting(newcomer).await?;
    }
    let add = |newcomer| Request::Add { address: cluster.member_address(newcomer) };
    let is_outward = |from, to| from == deposed && others.contains(&to);
    // Late replies still confirm its leadership after the cut, so that it proposes an id which nobody receives.
    network::change(|from, to| is_outward(to, from), |way| way.millis = (100, 100));
    let successor = async {
        sleep(within(40..80)).await;
        network::change(is_outward, |way| way.is_cut = true);
        sleep(200).await;
        network::change(|from, to| is_outward(to, from), |way| way.is_cut = true);
        sleep(1_000).await;
        let added = cluster.order_at(&others, add(second)).await;
        network::heal();
        added
    };
    let (reply, added) = tokio::join!(biased; cluster.ask(deposed, add(first)), successor);
    added?;
    ensure!(matches!(reply, Some(Reply::Done { .. })), "the first newcomer got {reply:?}");
    let ids = (cluster.id(first).await?, cluster.id(second).await?);
    ensure!(ids.0 != ids.1, "the newcomers are members {ids:?}");
    cluster.until_all_serve().await
}

/// Nobody repeats the command.
pub(super) async fn the_next_leader_completes_an_interrupted_change() -> Result<()> {
    let cluster = Cluster::start(Setup { latency_millis: (5, 8), ..Setup::of(3) }, 2).await?;
    let (leader, newcomer) = (pick(&[0, 1]), 2);
    lead(&cluster, leader).await?;
    cluster.spawn(newcomer);
    cluster.until_waiting(newcomer).await?;
    let add = cluster.ask(leader, Request::Add { address: cluster.member_address(newcomer) });
    let restart = async {
        while cluster.status(leader).await.is_none_or(|status| status.voters.len() < 2) {
            sleep(1).await;
        }
        sleep(within(0..4)).await;
        cluster.kill(leader);
        cluster.spawn(leader);
    };
    tokio::join!(add, restart);
    sleep(5_000).await;
    let voters = cluster.status(leader).await.unwrap_or_default().voters;
    ensure!(matches!(&voters[..], [set] if set.len() == 3), "the voters are {voters:?}");
    let is_completed = observer::counts().contains_key("interrupted membership change completed");
    ensure!(is_completed, "the change was not interrupted");
    Ok(())
}
