//! The steps in which the cluster keeps its quorum. A backup follows each invitation and rotation.

use anyhow::{Context, Result, ensure};

use super::application::{Application, PERMISSIONS, start_agent};
use super::credential::Credential;
use super::host::text;
use super::member::Member;
use super::operator::Operator;
use super::world::{MEMBERS, World};

const FLEET: &str = "web";
const FLEET_WORKERS: usize = 1;

/// The old member has crashed, or still runs.
pub(super) fn replace_member(world: &mut World) -> Result<()> {
    let place = world.random.index(MEMBERS);
    let id = world.members[place].id()?.to_string();
    if world.random.once_in(2) {
        world.members[place].server.kill();
    }
    let token = world.operator.invite(&[])?.token;
    world.members[place] =
        Member::join(world.provider.host("queue")?, &token, &["--replace", &id])?;
    world.back_up()
}

/// Two hosts come. One is retired, and the other loses power. After a renewal of the invitation, a third comes to stay.
pub(super) fn change_fleet(world: &mut World) -> Result<()> {
    let options = [&["--agent", FLEET, "--fleet"], &PERMISSIONS[..]].concat();
    let token = world.operator.invite(&options)?.token;
    let known = world.operator.tokens()?;
    add_fleet_host(world, &token)?;
    let name = world.operator.tokens()?.into_iter().find(|name| !known.contains(name));
    let name = name.context("a host of the fleet has no token of its own")?;
    add_fleet_host(world, &token)?;
    world.inspect_applications(&[])?;

    let mut lost = world.applications.pop().expect("it was added");
    lost.agent.kill();
    lost.shut_down(&mut world.history)?;
    let mut retired = world.applications.pop().expect("it was added");
    retired.shut_down(&mut world.history)?;
    let retired = Credential::of_agent(&name, retired.host, retired.agent)?;

    let token = world.operator.invite(&options)?.token;
    add_fleet_host(world, &token)?;
    world.back_up()?;
    world.revoke(retired)
}

fn add_fleet_host(world: &mut World, token: &str) -> Result<()> {
    let host = world.provider.host("fleet")?;
    world.applications.push(Application::start(host, token, FLEET_WORKERS)?);
    Ok(())
}

/// No backup follows the revocations, so a restore can bring the credentials back.
pub(super) fn revoke(world: &mut World) -> Result<()> {
    let host = world.provider.host("guest")?;
    let name = host.name.clone();
    let token = world.operator.invite(&[&["--agent", &name], &PERMISSIONS[..]].concat())?.token;
    let agent = start_agent(&host, &token)?;
    let guest = Credential::of_agent(&name, host, agent)?;

    let host = world.provider.host("bob")?;
    let name = host.name.clone();
    let bob = Operator::log_in(host, &world.operator.invite(&["--admin", &name])?.token)?;
    let host = world.provider.host("carol")?;
    let invitation = Credential::of_invitation(bob.invite(&["--admin", &host.name])?, host);
    let bob = Credential::of_operator(&name, bob, &world.addresses()[0])?;
    world.back_up()?;

    world.revoke(guest)?;
    world.revoke(bob)?;
    // It has to end with its issuer.
    world.expect_refused(invitation);
    Ok(())
}

pub(super) fn rotate(world: &mut World) -> Result<()> {
    let key = text(&world.operator.run(&["cluster", "rotate"])?, "recovery_key")?;
    ensure!(key != world.recovery_key, "the recovery key has not changed");
    let shown = text(&world.operator.run(&["cluster", "recovery-key"])?, "recovery_key")?;
    ensure!(shown == key, "`cluster recovery-key` shows another key than `cluster rotate`");
    world.recovery_key = key;
    world.back_up()
}

/// The job that a worker holds fails once. It must not fail again at the waiting workers, which end with it.
pub(super) fn restart_pools(world: &mut World) -> Result<()> {
    let place = world.random.index(world.applications.len());
    world.applications[place].request("hold")?;
    let pools: Vec<_> =
        world.applications.iter_mut().filter_map(Application::take_workers).collect();
    pools.into_iter().try_for_each(|pool| pool.finish())?;
    world.applications.iter_mut().try_for_each(Application::start_workers)
}
