//! The steps in which the cluster is lost. Each has a gap in which acknowledged jobs may be lost with it.

use anyhow::{Context, Result, ensure};

use super::application::{TUBES, WORKED_TUBE};
use super::credential::{PROBED_TUBE, names};
use super::history::Event;
use super::member::Member;
use super::world::{MEMBERS, World};
use crate::operations::retry;
use beanpole_testbed::clock::since_boot;

/// The lost members return with a quorum of their own, and run until the new cluster is complete and all hosts use it.
pub(super) fn recover(world: &mut World) -> Result<()> {
    let survivor = world.members.remove(world.random.index(MEMBERS));
    let mut lost = std::mem::take(&mut world.members);
    let complete_until = since_boot();
    survivor.catch_up()?;
    lost.iter_mut().for_each(|member| member.server.kill());
    world.history.gaps.push(complete_until..since_boot());

    let first = survivor.recover()?;
    // A host cannot refuse the old cluster before it has met the new one.
    world.operator.wait_for_members(&[first.0.host.address()])?;
    world.inspect_applications(&[])?;
    lost.iter_mut().try_for_each(Member::restart)?;
    // An empty tube disappears with its counters when the old sessions expire.
    for tube in [WORKED_TUBE, PROBED_TUBE] {
        let put = lost[0].run(&["tube", "put", tube, "x", "--delay", "1h"]);
        put.context("the lost members form no quorum")?;
    }
    let writes = lost[0].writes(TUBES)?;
    lost.iter().try_for_each(|member| expect_refusal(world, member))?;

    world.form_cluster(first, |world| world.provider.host("queue"))?;
    world.back_up()?;
    world.inspect()?;
    let strays = lost[0].writes(TUBES)? - writes;
    ensure!(strays == 0, "applications have sent {strays} puts and deletes to the old cluster");
    Ok(())
}

/// The operator's profile must refuse a member of the old cluster, and for that reason.
fn expect_refusal(world: &World, old: &Member) -> Result<()> {
    let address = old.host.address();
    let ask = || match world.operator.once(&["cluster", "status", "--server", &address]) {
        Err(error) if !error.to_string().contains("restored or recovered") => Err(error),
        answer => Ok(answer.is_ok()),
    };
    ensure!(!retry(ask)?, "the operator's profile accepts {address}, of the old cluster");
    Ok(())
}

/// Any one of the new hosts has the name of any old member. No other host is told of the new ones.
pub(super) fn restore(world: &mut World) -> Result<()> {
    let backup = world.backup.take().context("there is no backup")?;
    let key = world.recovery_key.clone();
    let kept_name = world.members[world.random.index(MEMBERS)].host.name.clone();
    let keeper = world.random.index(MEMBERS);
    world.members.clear();
    world.history.gaps.push(backup.began..since_boot());

    let new_host = |world: &mut World| match world.members.len() == keeper {
        true => world.provider.host_named(&kept_name),
        false => world.provider.host("queue"),
    };
    let (first, report) = Member::restore(new_host(world)?, &backup.path, &key)?;
    world.form_cluster(first, new_host)?;
    revoke_again(world, &report)?;
    world.back_up()
}

/// Revokes the credentials that the restore has reported. Any other that works is a violation.
fn revoke_again(world: &mut World, report: &str) -> Result<()> {
    let revoked = world.revoked.iter().map(|credential| credential.name.clone());
    let reported: Vec<_> = revoked.filter(|name| names(report, name)).collect();
    reported.iter().for_each(|name| world.record(Event::Reported(name.clone())));
    world.try_revoked()?;
    for name in reported {
        world.operator.revoke(&name)?;
        world.record(Event::Revoked(name));
    }
    Ok(())
}
