//! The clients that scenarios share.

use std::rc::Rc;

use anyhow::{Context, Result, ensure};
use beanpole_protocol::admin::Request;

use crate::client::Client;
use crate::cluster::{Cluster, Setup, until};
use crate::world::{millis, pick, sleep, within};

/// Three members, of which any may lead.
pub(super) async fn three() -> Result<Rc<Cluster>> {
    three_of(Setup::of(3)).await
}

pub(super) async fn three_of(setup: Setup) -> Result<Rc<Cluster>> {
    let cluster = Cluster::start(setup, 3).await?;
    lead(&cluster, pick(&cluster.members())).await?;
    sleep(within(500..1_000)).await;
    Ok(cluster)
}

/// The leader, and the followers in random order.
pub(super) async fn roles(cluster: &Cluster) -> Result<[usize; 3]> {
    let (leader, step) = (cluster.leader().await?, pick(&[1, 2]));
    Ok([leader, (leader + step) % 3, (leader + 2 * step) % 3])
}

pub(super) async fn lead(cluster: &Cluster, member: usize) -> Result<()> {
    cluster.order(member, Request::Transfer { to: Some(cluster.id(member).await?) }).await?;
    let leads = async || cluster.leader_now().await.filter(|it| *it == member).map(drop);
    until("the transfer", leads).await
}

pub(super) async fn term(cluster: &Cluster, member: usize) -> Result<u64> {
    Ok(cluster.status(member).await.context("no status")?.term)
}

/// A client that has reserved a new job of `tube`, and the id of the job.
pub(super) async fn holder(
    cluster: &Cluster,
    member: usize,
    tube: &str,
    ttr: u32,
) -> Result<(Client, u64)> {
    let id = put(cluster, member, tube, &format!("0 0 {ttr}")).await?;
    let mut client = cluster.client(member).await?;
    client.expect(&format!("reserve-job {id}"), "RESERVED").await?;
    Ok((client, id))
}

pub(super) async fn put(
    cluster: &Cluster,
    member: usize,
    tube: &str,
    attributes: &str,
) -> Result<u64> {
    let mut client = cluster.client(member).await?;
    client.expect(&format!("use {tube}"), "USING").await?;
    client.put(attributes, "x").await
}

/// Checks that each of these members has each of these jobs.
pub(super) async fn expect_jobs(cluster: &Cluster, members: &[usize], jobs: &[u64]) -> Result<()> {
    for member in members {
        let mut client = cluster.client(*member).await?;
        for job in jobs {
            client.expect(&format!("peek {job}"), "FOUND").await?;
        }
    }
    Ok(())
}

/// Puts a job, and checks that `waiter` gets it within a second.
pub(super) async fn serve(
    cluster: &Cluster,
    member: usize,
    tube: &str,
    waiter: &mut Client,
) -> Result<()> {
    let (id, began) = (put(cluster, member, tube, "0 0 1000").await?, millis());
    ensure!(waiter.reserved().await? == id, "a waiter got another job");
    ensure!(millis() - began < 1_000, "a waiter got its job after {} ms", millis() - began);
    Ok(())
}

/// Puts, reserves and deletes jobs at each of these members for `time` milliseconds. Any error fails.
pub(super) async fn work(cluster: &Cluster, members: &[usize], time: u64) -> Result<()> {
    let end = millis() + time;
    let work = async |member: &usize| {
        let mut client = cluster.client(*member).await?;
        client.expect(&format!("use work-{member}"), "USING").await?;
        client.expect(&format!("watch work-{member}"), "WATCHING").await?;
        while millis() < end {
            let (began, id) = (millis(), client.put("0 0 1000", "x").await?);
            client.expect("reserve", &format!("RESERVED {id} ")).await?;
            sleep(20).await;
            client.expect(&format!("delete {id}"), "DELETED").await?;
            ensure!(millis() - began < 2_000, "a job took {} ms", millis() - began);
        }
        anyhow::Ok(())
    };
    futures_util::future::try_join_all(members.iter().map(work)).await.map(drop)
}

/// Clients whose state must survive a fault: a reserved job, and a waiting reserve with a command behind it.
pub(super) struct Keeper {
    tube: String,
    waiter: Client,
    holder: (Client, u64),
}

impl Keeper {
    pub(super) async fn at(cluster: &Cluster, member: usize) -> Result<Self> {
        let tube = format!("kept-{}", millis());
        let waiter = cluster.waiter(member, &tube).await?;
        waiter.send("list-tube-used").await?;
        Ok(Self { tube, waiter, holder: holder(cluster, member, "held", 1_000).await? })
    }

    pub(super) async fn at_each(cluster: &Cluster, machines: &[usize]) -> Result<Vec<Self>> {
        let mut keepers = Vec::new();
        for machine in machines {
            keepers.push(Self::at(cluster, *machine).await?);
        }
        Ok(keepers)
    }

    pub(super) async fn check_all(keepers: Vec<Self>, cluster: &Cluster) -> Result<()> {
        for keeper in keepers {
            keeper.check(cluster).await?;
        }
        Ok(())
    }

    pub(super) async fn check(mut self, cluster: &Cluster) -> Result<()> {
        self.waiter.expect_silence(50).await?;
        serve(cluster, cluster.leader().await?, &self.tube, &mut self.waiter).await?;
        ensure!(self.waiter.reply().await? == "USING default");
        self.holder.0.expect(&format!("touch {}", self.holder.1), "TOUCHED").await
    }
}
