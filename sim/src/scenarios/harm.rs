//! The faults that scenarios share, and the operator's part in the recovery from them.

use anyhow::{Context, Result, bail, ensure};
use beanpole_protocol::admin::{Reply, Request};

use crate::cluster::{Cluster, until};
use crate::world::network;

/// A passing fault of one member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Harm {
    Kill,
    Freeze,
    Terminate,
    HungDisk,
}

impl Harm {
    pub(super) const OF_PROCESSES: [Self; 3] = [Self::Kill, Self::Freeze, Self::Terminate];

    pub(super) async fn inflict(self, cluster: &Cluster, member: usize) -> Result<()> {
        match self {
            Self::Kill => cluster.kill(member),
            Self::Freeze => cluster.set_frozen(member, true),
            Self::Terminate => cluster.terminate(member).await?,
            Self::HungDisk => cluster.hosts[member].machine.state.lock().is_disk_hung = true,
        }
        Ok(())
    }
}

/// Ends any [`Harm`] of these members, and waits until they serve and have caught up.
pub(super) async fn recover(cluster: &Cluster, members: &[usize]) -> Result<()> {
    for member in members {
        cluster.hosts[*member].machine.state.lock().is_disk_hung = false;
        cluster.set_frozen(*member, false);
        cluster.spawn(*member);
    }
    until_in_step(cluster, members).await
}

/// Waits until these members serve, and the leader says that they have caught up.
pub(super) async fn until_in_step(cluster: &Cluster, members: &[usize]) -> Result<()> {
    for member in members {
        let is_in_step = async || {
            let status = cluster.status(*member).await?;
            let own = status.members.iter().find(|it| it.id == status.this_member)?;
            own.is_in_step?.then_some(())
        };
        until(&format!("member {member} to catch up"), is_in_step).await?;
        cluster.until_serving(*member).await?;
    }
    Ok(())
}

pub(super) fn cut(is_meant: impl Fn(usize, usize) -> bool) {
    network::change(is_meant, |way| way.is_cut = true);
}

pub(super) fn between(one: usize, other: usize) -> impl Fn(usize, usize) -> bool {
    move |from, to| [from, to] == [one, other] || [from, to] == [other, one]
}

/// Sends a request once. Unlike in [`Cluster::order`], a refusal is a failure.
pub(super) async fn change(cluster: &Cluster, member: usize, request: Request) -> Result<()> {
    let reply = cluster.ask(member, request.clone()).await;
    ensure!(matches!(reply, Some(Reply::Done { .. })), "{request:?} got {reply:?}");
    Ok(())
}

/// Transfers the leadership at the first attempt.
pub(super) async fn transfer(cluster: &Cluster, to: usize) -> Result<()> {
    let request = Request::Transfer { to: Some(cluster.id(to).await?) };
    change(cluster, cluster.leader().await?, request).await?;
    let leader = cluster.leader().await?;
    ensure!(leader == to, "member {leader} leads after a transfer to member {to}");
    Ok(())
}

pub(super) fn expect_refusal(reply: Option<Reply>, text: &str) -> Result<()> {
    match reply {
        Some(Reply::Refused { reason, .. }) if reason.contains(text) => Ok(()),
        reply => bail!("expected a refusal with {text:?}, got {reply:?}"),
    }
}

/// Waits until a process ends by itself, for a reason that contains `text`.
pub(super) async fn expect_exit(cluster: &Cluster, machine: usize, text: &str) -> Result<()> {
    cluster.hosts[machine].may_exit.set(true);
    let reason = until("an exit", async || cluster.process(machine)?.exit_reason()).await?;
    ensure!(reason.contains(text), "member {machine} has ended with {reason:?}");
    Ok(())
}

/// Checks the ids of the voters, and that the configuration is not joint.
pub(super) async fn expect_voters(cluster: &Cluster, member: usize, ids: &[u64]) -> Result<()> {
    let voters = cluster.status(member).await.context("no status")?.voters;
    ensure!(voters == [ids.iter().copied().collect()], "the voters are {voters:?}, not {ids:?}");
    Ok(())
}

pub(super) async fn until_refusing(cluster: &Cluster, member: usize) -> Result<()> {
    until("a member to refuse clients", async || cluster.client(member).await.err().map(drop)).await
}
