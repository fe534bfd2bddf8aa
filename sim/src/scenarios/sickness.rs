//! Members that are slow, full or half connected, and stay so.

use std::future::pending;
use std::rc::Rc;

use anyhow::{Context, Result, ensure};
use beanpole_protocol::admin::Request;

use super::clients::{lead, put, roles, three, three_of};
use super::harm::{change, until_in_step};
use crate::cluster::{AGENT, AgentFlags, Cluster, Setup};
use crate::liveness::{
    Ailment, Bounds, LINKS, Pair, Sickness, Strain, Ways, burst, expect_service, term, usage_of_all,
};
use crate::world::{Ending, millis, pick, sleep};

async fn with_agent(setup: Setup) -> Result<Rc<Cluster>> {
    let cluster = three_of(setup).await?;
    cluster.start_agent_with(AGENT, AgentFlags::DEFAULT, pending()).await?;
    Ok(cluster)
}

/// Passes jobs for `time` milliseconds. No command may fail, or take longer than `limit`.
async fn pass_jobs(pair: &mut Pair, time: u64, limit: u64) -> Result<()> {
    let end = millis() + time;
    while millis() < end {
        pair.pass_job(limit).await?;
        sleep(100).await;
    }
    Ok(())
}

fn slow_disks(cluster: &Cluster, millis: u64) -> Strain {
    Strain { fsync_millis: millis..millis + 1, ..Strain::none(cluster) }
}

/// The strain begins suddenly, and the leader dies after a minute.
async fn bear(cluster: &Rc<Cluster>, strain: Strain) -> Result<()> {
    let (sickness, bounds, members) =
        (Sickness::of(cluster), Bounds::under(&strain), cluster.members());
    let (mut pair, first_term) = (Pair::connect(cluster).await?, term(cluster, &members));
    sickness.set(&strain, &[]);
    pass_jobs(&mut pair, 60_000, bounds.command).await.with_context(|| format!("{strain:?}"))?;
    let elections = term(cluster, &members) - first_term;
    ensure!(elections == 0, "{elections} elections under {strain:?}");
    let leader = cluster.leader().await?;
    sickness.set(&strain, &[(leader, Ailment::Down(Ending::Kill))]);
    expect_service(cluster, &cluster.others(leader), bounds).await
}

pub(super) async fn disks_that_become_slow_together_cause_no_refusal() -> Result<()> {
    let cluster = with_agent(Setup::of(3)).await?;
    bear(&cluster, slow_disks(&cluster, pick(&[200, 350, 500, 1_000]))).await
}

pub(super) async fn round_trips_of_300_ms_cause_no_refusal() -> Result<()> {
    let cluster = with_agent(Setup::of(3)).await?;
    bear(&cluster, Strain { latency_millis: (150, 150), ..Strain::none(&cluster) }).await
}

pub(super) async fn a_single_server_with_a_slow_disk_refuses_no_put() -> Result<()> {
    let cluster = Cluster::start(Setup::of(1), 1).await?;
    cluster.start_agent_with(AGENT, AgentFlags::DEFAULT, pending()).await?;
    let (mut pair, strain) = (Pair::connect(&cluster).await?, slow_disks(&cluster, 1_000));
    Sickness::of(&cluster).set(&strain, &[]);
    pass_jobs(&mut pair, 60_000, Bounds::under(&strain).command).await
}

pub(super) async fn throttled_members_elect_a_leader() -> Result<()> {
    let cluster = with_agent(Setup::of(3)).await?;
    let (leader, strain) =
        (cluster.leader().await?, Strain { pause_millis: 80, ..Strain::none(&cluster) });
    let sickness = Sickness::of(&cluster);
    sickness.set(&strain, &[(leader, Ailment::Down(Ending::PowerLoss))]);
    expect_service(&cluster, &cluster.others(leader), Bounds::under(&strain)).await
}

pub(super) async fn a_leader_that_loses_large_packets_or_links_gives_way() -> Result<()> {
    let cluster = with_agent(Setup::of(3)).await?;
    let (sickness, mut pair) = (Sickness::of(&cluster), Pair::connect(&cluster).await?);
    let large = [Ways::All, Ways::Inward, Ways::Outward].map(Ailment::NoLargePackets);
    for ailment in large.into_iter().chain(LINKS.map(|kind| Ailment::LostLinks(Ways::All, kind))) {
        sickness.set(&Strain::none(&cluster), &[(cluster.leader().await?, ailment)]);
        pass_jobs(&mut pair, 15_000, 5_000).await.with_context(|| format!("{ailment:?}"))?;
        sickness.heal();
        until_in_step(&cluster, &cluster.members()).await?;
    }
    Ok(())
}

/// The far member has the highest id, which wins a tie.
pub(super) async fn a_near_member_wins_but_a_far_one_may_stay() -> Result<()> {
    let (cluster, far) = (three().await?, 2);
    let (sickness, strain, distance) =
        (Sickness::of(&cluster), Strain::none(&cluster), (far, Ailment::Far(25)));
    sickness.set(&strain, &[distance]);
    lead(&cluster, 0).await?;
    for round in 0..6 {
        sleep(5_000).await;
        let (leader, ending) = (cluster.leader().await?, pick(&[Ending::Kill, Ending::PowerLoss]));
        sickness.set(&strain, &[distance, (leader, Ailment::Down(ending))]);
        sleep(3_000).await;
        ensure!(cluster.leader().await? != far, "the far member has won election {round}");
        sickness.set(&strain, &[distance]);
    }
    until_in_step(&cluster, &cluster.members()).await?;
    lead(&cluster, far).await?;
    sleep(30_000).await;
    ensure!(cluster.leader().await? == far, "the operator's transfer was undone");
    Ok(())
}

pub(super) async fn a_replacement_on_slow_disks_closes_no_client() -> Result<()> {
    let cluster = Cluster::start(Setup::of(4), 3).await?;
    let [leader, staying, leaving] = roles(&cluster).await?;
    let (mut client, first_term) = (cluster.client(staying).await?, term(&cluster, &[leader]));
    let sickness = Sickness::of(&cluster);
    sickness.set(&slow_disks(&cluster, pick(&[80, 350, 1_000])), &[]);
    client.put("0 0 600", "x").await?;
    cluster.hosts[leaving].may_exit.set(true);
    let request =
        Request::Replace { member: cluster.id(leaving).await?, address: cluster.member_address(3) };
    let puts = async {
        loop {
            client.put("0 0 600", "x").await?;
        }
    };
    tokio::select! {
        biased;
        changed = change(&cluster, leader, request) => changed?,
        failed = puts => return failed,
    }
    ensure!(term(&cluster, &[leader, staying]) == first_term, "the replacement caused an election");
    Ok(())
}

pub(super) async fn a_change_moves_on_when_the_leader_freezes() -> Result<()> {
    let cluster = Cluster::start(Setup::of(4), 3).await?;
    let [leader, follower, _] = roles(&cluster).await?;
    cluster.spawn(3);
    let (request, began) = (Request::Add { address: cluster.member_address(3) }, millis());
    let freeze = async {
        sleep(20).await;
        cluster.set_frozen(leader, true);
    };
    let (answer, ()) = tokio::join!(biased; cluster.ask(follower, request), freeze);
    ensure!(
        answer.is_some() && millis() - began < 10_000,
        "{answer:?} after {} ms",
        millis() - began
    );
    Ok(())
}

pub(super) async fn a_follower_with_a_hung_disk_soon_gets_no_jobs() -> Result<()> {
    let cluster = three().await?;
    let [leader, sick, _] = roles(&cluster).await?;
    let _first_in_line = cluster.waiter(sick, "mail").await?;
    let mut second = cluster.waiter(leader, "mail").await?;
    Sickness::of(&cluster).set(&Strain::none(&cluster), &[(sick, Ailment::HungDisk)]);
    put(&cluster, leader, "other", "0 0 600").await?;
    sleep(1_500).await;
    let id = put(&cluster, leader, "mail", "0 0 600").await?;
    ensure!(second.reply_within(500).await?.starts_with(&format!("RESERVED {id} ")));
    Ok(())
}

/// Each election finds the full member with a vote to save.
pub(super) async fn a_leader_whose_disk_fills_stays_in_its_memory() -> Result<()> {
    let cluster = with_agent(Setup::of(3)).await?;
    let [full, one, other] = roles(&cluster).await?;
    Sickness::of(&cluster).set(&Strain::none(&cluster), &[(full, Ailment::FullDisk)]);
    let mut client = cluster.client(one).await?;
    burst::put_all(&mut client, 300, 40_000).await?;
    let before = usage_of_all(&cluster)[full].1.bytes;
    for leader in [one, other] {
        lead(&cluster, leader).await?;
        sleep(60_000).await;
    }
    let growth = usage_of_all(&cluster)[full].1.bytes - before;
    ensure!(growth < 4 << 20, "the full member has grown by {growth} bytes");
    Ok(())
}

/// The jobs that remain of the burst may be in run files.
pub(super) async fn a_full_member_catches_up_within_its_files() -> Result<()> {
    let cluster =
        with_agent(Setup { hot_bytes_max: pick(&[None, Some(1 << 20)]), ..Setup::of(3) }).await?;
    let (sickness, strain, full) =
        (Sickness::of(&cluster), Strain::none(&cluster), pick(&cluster.members()));
    sickness.set(&strain, &[(full, Ailment::FullDisk)]);
    sleep(2_000).await;
    let remaining = burst::work_off(&cluster, 0).await?;
    sleep(pick(&[0, 5_000])).await;
    let dead = (cluster.leader().await?, Ailment::Down(Ending::Kill));
    sickness.set(&strain, &[(full, Ailment::FullDisk), dead]);
    burst::finish(&cluster, &remaining, Bounds::under(&strain).recovery).await
}

/// The member has missed a burst that is larger than its log, so it has to apply entries before this leader commits any.
pub(super) async fn a_new_leader_catches_up_the_full_member_that_it_needs() -> Result<()> {
    let cluster = with_agent(Setup { hot_bytes_max: None, ..Setup::of(3) }).await?;
    let (sickness, strain) = (Sickness::of(&cluster), slow_disks(&cluster, pick(&[2, 200])));
    let (leader, limit) = (cluster.leader().await?, Bounds::under(&strain).recovery);
    let full = (pick(&cluster.others(leader)), Ailment::FullDisk);
    sickness.set(&strain, &[full, (full.0, Ailment::Cut(Ways::All))]);
    let remaining = burst::work_off(&cluster, limit).await?;
    sickness.set(&strain, &[full, (leader, Ailment::Down(Ending::PowerLoss))]);
    burst::finish(&cluster, &remaining, limit).await
}

/// The restarted follower cannot reach the leader, so only the other one can complain.
pub(super) async fn a_neglected_and_a_restarted_follower_elect_a_leader() -> Result<()> {
    let cluster = with_agent(Setup::of(3)).await?;
    let (sickness, strain) = (Sickness::of(&cluster), Strain::none(&cluster));
    let leader = cluster.leader().await?;
    let restarted = pick(&cluster.others(leader));
    sickness.set(&strain, &[(restarted, Ailment::Down(Ending::Kill))]);
    let ailments = [Ailment::NoNewConnections(Ways::All), Ailment::NoLargePackets(Ways::All)];
    sickness.set(&strain, &ailments.map(|ailment| (leader, ailment)));
    expect_service(&cluster, &cluster.others(leader), Bounds::under(&strain)).await
}

/// After the longer freeze, the session of the worker has lapsed too.
pub(super) async fn a_thawed_agent_repeats_a_reserve_whose_job_is_gone() -> Result<()> {
    let cluster = with_agent(Setup::of(3)).await?;
    put(&cluster, 0, "default", "0 0 600").await?;
    for (freeze, ttr, is_gone) in [(7_000, 5, true), (25_000, 5, true), (7_000, 600, false)] {
        let (mut worker, mut rival) = (cluster.client(AGENT).await?, cluster.client(0).await?);
        tokio::try_join!(biased; worker.enter("mail"), rival.enter("mail"))?;
        worker.send("reserve").await?;
        sleep(500).await;
        let thaw_at = millis() + freeze;
        cluster.set_frozen(AGENT, true);
        let mut id = put(&cluster, 0, "mail", &format!("0 0 {ttr}")).await?;
        if is_gone {
            rival.expect("reserve", &format!("RESERVED {id} ")).await?;
            rival.expect(&format!("delete {id}"), "DELETED").await?;
        }
        sleep(thaw_at - millis()).await;
        cluster.set_frozen(AGENT, false);
        if is_gone {
            worker.expect_silence(3_000).await.with_context(|| format!("after {freeze} ms"))?;
            id = put(&cluster, 0, "mail", "0 0 600").await?;
        }
        ensure!(worker.reserved().await? == id, "the worker has got another job");
        worker.expect(&format!("delete {id}"), "DELETED").await?;
    }
    Ok(())
}
