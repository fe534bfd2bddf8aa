//! Members are added, removed and replaced while clients work, and while members fail.

use anyhow::{Context, Result, ensure};
use beanpole_protocol::admin::{Reply, Request};

use super::clients::{Keeper, expect_jobs, holder, lead, put, roles, three};
use super::harm::{
    change, cut, expect_exit, expect_refusal, expect_voters, recover, until_in_step, until_refusing,
};
use super::load::Load;
use crate::cluster::{Cluster, Setup};
use crate::world::{millis, network, pick, sleep, within};

const REMOVED: &str = "removed from its cluster";

/// Starts an empty server, and returns the request that adds it.
async fn newcomer(cluster: &Cluster, machine: usize) -> Result<Request> {
    cluster.spawn(machine);
    cluster.until_waiting(machine).await?;
    Ok(Request::Add { address: cluster.member_address(machine) })
}

/// Starts an empty server, and returns the request that puts it in the place of `member`.
async fn replacement(cluster: &Cluster, member: u64, machine: usize) -> Result<Request> {
    newcomer(cluster, machine).await?;
    Ok(Request::Replace { member, address: cluster.member_address(machine) })
}

async fn add(cluster: &Cluster, machines: &[usize]) -> Result<()> {
    for machine in machines {
        change(cluster, 0, newcomer(cluster, *machine).await?).await?;
    }
    until_in_step(cluster, machines).await
}

/// Waits until `member` knows more than `count` members. It looks more often than a step of a change takes.
async fn until_more_than(cluster: &Cluster, member: usize, count: usize) -> Result<()> {
    for _ in 0..5_000 {
        if cluster.status(member).await.is_some_and(|it| it.members.len() > count) {
            return Ok(());
        }
        sleep(1).await;
    }
    anyhow::bail!("nobody has joined")
}

/// At each size, as many members die as the quorum allows.
pub(super) async fn one_member_grows_to_five_and_shrinks_to_three_under_load() -> Result<()> {
    let cluster = Cluster::start(Setup::of(5), 1).await?;
    let keeper = Keeper::at(&cluster, 0).await?;
    Load::on(&[0]).around(&cluster, add(&cluster, &[1, 2])).await?;
    keeper.check(&cluster).await?;
    let lose = async |members: &[usize]| {
        members.iter().for_each(|member| cluster.kill(*member));
        sleep(1_500).await;
        recover(&cluster, members).await
    };
    Load::on(&[1, 2]).around(&cluster, lose(&[0])).await?;
    let changes = async {
        add(&cluster, &[3, 4]).await?;
        lose(&[1, 2]).await?;
        for member in [4, 5] {
            change(&cluster, 0, Request::Remove { member }).await?;
        }
        expect_voters(&cluster, 0, &[1, 2, 3]).await
    };
    Load::on(&[0]).around(&cluster, changes).await
}

pub(super) async fn a_lost_member_is_replaced_and_the_leader_removed_under_load() -> Result<()> {
    let cluster = Cluster::start(Setup::of(4), 3).await?;
    let (leader, other, lost, new) = (0, 1, 2, 3);
    let keeper = Keeper::at(&cluster, leader).await?;
    let replace = async {
        cluster.lose_disk(lost);
        sleep(within(0..1_000)).await;
        change(&cluster, leader, replacement(&cluster, 3, new).await?).await?;
        until_in_step(&cluster, &[new]).await?;
        expect_voters(&cluster, leader, &[1, 2, 4]).await
    };
    Load::on(&[leader, other]).around(&cluster, replace).await?;
    keeper.check(&cluster).await?;
    ensure!(cluster.leader().await? == leader, "there was an election");
    let remove = async {
        change(&cluster, other, Request::Remove { member: 1 }).await?;
        expect_exit(&cluster, leader, REMOVED).await?;
        expect_voters(&cluster, other, &[2, 4]).await
    };
    Load::on(&[other, new]).around(&cluster, remove).await
}

pub(super) async fn the_clients_of_a_removed_member_are_gone_before_their_jobs_come_back()
-> Result<()> {
    let cluster = three().await?;
    let [leader, removed, _] = roles(&cluster).await?;
    let request = Request::Remove { member: cluster.id(removed).await? };
    let (mut holder, id) = holder(&cluster, removed, "held", 1_000).await?;
    let mut resting = cluster.client(removed).await?;
    resting.expect("list-tube-used", "USING default").await?;
    let mut collector = cluster.waiter(leader, "held").await?;
    let collect = async {
        ensure!(collector.reserved().await? == id, "a waiter got another job");
        holder.expect_end(0).await?;
        resting.expect_end(0).await
    };
    tokio::try_join!(collect, change(&cluster, leader, request.clone()))?;
    expect_exit(&cluster, removed, REMOVED).await?;
    change(&cluster, leader, request).await?;
    collector.expect(&format!("delete {id}"), "DELETED").await
}

pub(super) async fn a_newcomer_votes_only_after_it_has_run_for_a_moment() -> Result<()> {
    let cluster = Cluster::start(Setup::of(2), 1).await?;
    let request = newcomer(&cluster, 1).await?;
    let probation = async {
        // The last time at which it had not greeted the leader, which precedes its first ping.
        let mut outside = millis();
        loop {
            let status = cluster.status(0).await.context("no status")?;
            if status.members.get(1).is_none_or(|member| member.version.is_none()) {
                outside = millis();
            }
            if status.voters.iter().any(|set| set.contains(&2)) {
                return Ok(millis() - outside);
            }
            sleep(1).await;
        }
    };
    let ((), probation) = tokio::try_join!(change(&cluster, 0, request), probation)?;
    ensure!(probation >= 180, "it voted after {probation} ms");
    Ok(())
}

pub(super) async fn a_newcomer_gets_its_vote_after_the_whole_state() -> Result<()> {
    let cluster = Cluster::start(Setup { latency_millis: (5, 8), ..Setup::of(2) }, 1).await?;
    let (mut client, body) = (cluster.client(0).await?, "x".repeat(60_000));
    for _ in 0..20 {
        client.put("0 0 1000", &body).await?;
    }
    let request = newcomer(&cluster, 1).await?;
    let stall = async {
        until_more_than(&cluster, 0, 1).await?;
        sleep(within(40..60)).await;
        cut(|from, to| (from, to) == (0, 1));
        sleep(1_000).await;
        client.put("0 0 1000", &body).await?;
        expect_voters(&cluster, 0, &[1]).await?;
        let check = cluster.ask(0, Request::Check).await;
        ensure!(matches!(check, Some(Reply::Check { can_stop: false, .. })), "{check:?}");
        network::heal();
        Ok(())
    };
    tokio::try_join!(change(&cluster, 0, request), stall)?;
    expect_voters(&cluster, 0, &[1, 2]).await
}

pub(super) async fn a_newcomer_that_loses_its_disk_while_it_joins_harms_nobody() -> Result<()> {
    let cluster = Cluster::start(Setup::of(3), 1).await?;
    for (machine, id, replaces) in [(1, 2, false), (2, 4, true)] {
        let request = newcomer(&cluster, machine).await?;
        let loss = async {
            until_more_than(&cluster, 0, machine).await?;
            sleep(within(0..100)).await;
            cluster.lose_disk(machine);
            put(&cluster, 0, "kept", "0 0 60").await
        };
        let (mut reply, job) = tokio::join!(cluster.ask(0, request.clone()), loss);
        // The command line repeats a request that is still under way.
        if matches!(reply, Some(Reply::Refused { is_under_way: true, .. })) {
            reply = cluster.ask(0, request).await;
        }
        expect_refusal(reply, "start it again")?;
        let jobs = [job?, put(&cluster, 0, "kept", "0 0 60").await?];
        let again = match replaces {
            true => replacement(&cluster, id, machine).await?,
            false => newcomer(&cluster, machine).await?,
        };
        change(&cluster, 0, again).await?;
        // An operator who has missed the reply removes the lost member once more.
        change(&cluster, 0, Request::Remove { member: id }).await?;
        until_in_step(&cluster, &[machine]).await?;
        expect_jobs(&cluster, &[machine], &jobs).await?;
    }
    expect_voters(&cluster, 0, &[1, 3, 5]).await
}

pub(super) async fn the_first_of_two_goes_on_alone_when_the_second_is_lost() -> Result<()> {
    let cluster = Cluster::start(Setup::of(2), 2).await?;
    let job = put(&cluster, 1, "kept", "0 0 60").await?;
    cluster.kill(1);
    until_refusing(&cluster, 0).await?;
    let reply = cluster.ask(0, Request::Transfer { to: None }).await;
    expect_refusal(reply, "`beanpole cluster remove 2` here")?;
    change(&cluster, 0, Request::Remove { member: 2 }).await?;
    cluster.until_serving(0).await?;
    cluster.client(0).await?.expect(&format!("delete {job}"), "DELETED").await?;
    cluster.spawn(1);
    expect_exit(&cluster, 1, REMOVED).await
}

/// A plain removal is refused, because the first member could do the same at the same time.
pub(super) async fn the_second_of_two_goes_on_alone_when_the_first_has_lost_its_disk() -> Result<()>
{
    let cluster = Cluster::start(Setup::of(2), 2).await?;
    let job = put(&cluster, 0, "kept", "0 0 60").await?;
    cluster.lose_disk(0);
    until_refusing(&cluster, 1).await?;
    let reply = cluster.ask(1, Request::Remove { member: 1 }).await;
    expect_refusal(reply, "with an empty data directory at")?;
    change(&cluster, 1, replacement(&cluster, 1, 0).await?).await?;
    expect_voters(&cluster, 1, &[2, 3]).await?;
    cluster.until_serving(0).await?;
    cluster.client(0).await?.expect(&format!("delete {job}"), "DELETED").await
}

/// Kills the leader, member 0, during a request at member 1. Returns the reply to its repetition.
async fn repeat_after_failover(cluster: &Cluster, request: Request) -> Result<Option<Reply>> {
    lead(cluster, 0).await?;
    let failover = async {
        // A transfer has no step that lasts long enough to wait for it.
        let mut has_begun = matches!(request, Request::Transfer { .. });
        let deadline = millis() + 5_000;
        while !has_begun {
            ensure!(millis() < deadline, "{request:?} has not begun");
            sleep(1).await;
            has_begun = cluster.status(0).await.is_some_and(|it| it.is_joint);
        }
        sleep(pick(&[0, within(0..15)])).await;
        cluster.kill(0);
        Ok(())
    };
    tokio::join!(cluster.ask(1, request.clone()), failover).1?;
    cluster.spawn(0);
    put(cluster, 1, "kept", "0 0 60").await?;
    until_in_step(cluster, &[0]).await?;
    Ok(cluster.ask(1, request).await)
}

pub(super) async fn a_change_acts_once_if_it_is_repeated_after_a_failover() -> Result<()> {
    let cluster = Cluster::start(Setup { latency_millis: (2, 5), ..Setup::of(5) }, 3).await?;
    for (request, voters) in [
        (newcomer(&cluster, 3).await?, &[1, 2, 3, 4][..]),
        (Request::Remove { member: 4 }, &[1, 2, 3]),
        (Request::Transfer { to: Some(2) }, &[1, 2, 3]),
    ] {
        let reply = repeat_after_failover(&cluster, request.clone()).await?;
        ensure!(matches!(reply, Some(Reply::Done { .. })), "{request:?} got {reply:?}");
        expect_voters(&cluster, 1, voters).await?;
    }
    ensure!(cluster.leader().await? == 1, "the transfer has not happened");
    let reply = repeat_after_failover(&cluster, replacement(&cluster, 3, 4).await?).await?;
    // The next leader may have given the newcomer its vote already.
    if !matches!(reply, Some(Reply::Done { .. })) {
        expect_refusal(reply, "`beanpole cluster remove 3` is enough")?;
        change(&cluster, 1, Request::Remove { member: 3 }).await?;
    }
    expect_voters(&cluster, 1, &[1, 2, 5]).await
}
