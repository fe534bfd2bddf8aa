//! Failover does not depend on DNS, and only a name that resolves can prove a member dead.

use std::rc::Rc;

use anyhow::{Context, Result, ensure};
use beanpole_protocol::admin::Contact;

use super::clients::{put, roles, three_of};
use super::harm::{Harm, recover};
use crate::cluster::{AGENT, Cluster, Setup, until};
use crate::failover;
use crate::world::dns::{self, Mode};
use crate::world::{millis, sleep};

async fn named() -> Result<Rc<Cluster>> {
    three_of(Setup { has_dns: true, ..Setup::of(3) }).await
}

pub(super) async fn a_leader_is_replaced_and_rejoins_whatever_lookups_do() -> Result<()> {
    let cluster = named().await?;
    // Lookups that hang come last, because they never end.
    for (harm, mode, is_of_all) in [
        (Harm::Kill, Mode::Error, true),
        (Harm::Kill, Mode::Swapped, true),
        (Harm::Kill, Mode::Hung, false),
        (Harm::Freeze, Mode::Hung, true),
    ] {
        let [leader, others @ ..] = roles(&cluster).await?;
        dns::set_where(|machine| is_of_all || machine == leader, mode);
        let began = millis();
        harm.inflict(&cluster, leader).await?;
        for member in others {
            put(&cluster, member, "kept", "0 0 60").await?;
        }
        let after = millis() - began;
        ensure!(after < failover::LIMIT, "{harm:?} with {mode:?} lookups took {after} ms");
        recover(&cluster, &[leader]).await.with_context(|| format!("with {mode:?} lookups"))?;
        put(&cluster, leader, "kept", "0 0 60").await?;
        dns::set(Mode::Healthy);
        sleep(2_000).await;
    }
    Ok(())
}

/// `Some` if `leader` takes the member with this id for dead.
async fn verdict(cluster: &Cluster, leader: usize, id: u64) -> Option<()> {
    let members = cluster.status(leader).await?.members;
    members.into_iter().find(|it| it.id == id && it.contact == Contact::Dead).map(drop)
}

pub(super) async fn a_refusal_proves_a_member_dead_only_if_its_name_resolves() -> Result<()> {
    let cluster = named().await?;
    let [leader, dead, _] = roles(&cluster).await?;
    let id = cluster.id(dead).await?;
    dns::set_where(|machine| machine == dead, Mode::Error);
    cluster.kill(dead);
    for _ in 0..80 {
        ensure!(verdict(&cluster, leader, id).await.is_none(), "a stale address counts as proof");
        sleep(50).await;
    }
    dns::set(Mode::Healthy);
    let began = millis();
    until("the verdict", async || verdict(&cluster, leader, id).await).await?;
    ensure!(millis() - began < 10_000, "the verdict took {} ms", millis() - began);
    Ok(())
}

pub(super) async fn a_crash_is_recognized_although_every_lookup_is_slow() -> Result<()> {
    let cluster = named().await?;
    let [leader, dead, _] = roles(&cluster).await?;
    let (id, began) = (cluster.id(dead).await?, millis());
    dns::set(Mode::Slow);
    cluster.kill(dead);
    until("the verdict", async || verdict(&cluster, leader, id).await).await?;
    let names_refusal = async || {
        let problems = cluster.status(leader).await?.problems?;
        problems.into_iter().find(|it| it.text.contains("connection refused"))
    };
    until("the status to name the refusal", names_refusal).await?;
    ensure!(millis() - began < 15_000, "the verdict took {} ms", millis() - began);
    Ok(())
}

pub(super) async fn an_agent_reconnects_while_lookups_hang() -> Result<()> {
    let cluster = named().await?;
    cluster.start_agent(AGENT, None).await?;
    put(&cluster, AGENT, "kept", "0 0 60").await?;
    dns::set(Mode::Hung);
    // In the end, the agent has lost each of its connections.
    for member in cluster.members() {
        cluster.kill(member);
        recover(&cluster, &[member]).await?;
    }
    let began = millis();
    put(&cluster, AGENT, "kept", "0 0 60").await?;
    ensure!(millis() - began < 3_000, "a put took {} ms", millis() - began);
    Ok(())
}
