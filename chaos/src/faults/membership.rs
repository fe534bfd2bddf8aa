//! Members that are added, and members that replace others.

use super::scene::{Scene, hurting, require_work};
use super::{FaultError, Installed, UP_WITHIN, up};
use beanpole_testbed::{Cluster, PATIENCE, Random};

/// How many members a cluster grows to.
const GROWN: usize = 3;

/// A member is lost with all its data. Healing replaces it by a new one.
pub(super) fn install_replacement(
    scene: &Scene,
    cluster: &mut Cluster,
    _: &mut Random,
) -> Result<Installed, FaultError> {
    if cluster.member_count() < 2 {
        return Err(FaultError::missing("there is one member only"));
    }
    let member = scene.members[0];
    let gone = id_of(cluster, member)?;
    cluster.kill(member);
    cluster.try_lose_disk(member).map_err(FaultError::not_taken)?;
    let fault = scene.installed_until_started(format!("member {gone} is gone for good"));
    Ok(fault.mended_by(move |cluster| replace(cluster, gone, member)))
}

/// A cluster with one member gets two more. That is complete when this returns, and cannot be undone.
pub(super) fn install_growth(
    _: &Scene,
    cluster: &mut Cluster,
    _: &mut Random,
) -> Result<Installed, FaultError> {
    if cluster.member_count() != 1 {
        return Err(FaultError::missing("there is more than one member"));
    }
    while cluster.member_count() < GROWN {
        let newcomer = cluster.try_newcomer().map_err(FaultError::not_taken)?;
        cluster.add(0, newcomer).map_err(FaultError::not_taken)?;
    }
    let wait = |cluster: &mut Cluster| up::wait(cluster, &(0..GROWN).collect::<Vec<_>>());
    Ok(hurting(&[], "from one to three", |_| Ok(())).mended_by(wait))
}

/// The id of a member that serves.
///
/// # Errors
///
/// [`FaultError::Hindered`] if it does not answer.
pub(super) fn id_of(cluster: &mut Cluster, member: usize) -> Result<u64, FaultError> {
    require_work(cluster, &[member])?;
    let mut id = None;
    let said = cluster.wait_until("a member to name its id", PATIENCE, |cluster| {
        id = cluster.status(member).ok().map(|view| view.this_member).filter(|&id| id > 0);
        id.is_some()
    });
    said.map_err(FaultError::hindered)?;
    Ok(id.expect("it was waited for"))
}

/// Replaces the member with the id `gone` by a new one, and waits until that serves.
///
/// # Errors
///
/// [`FaultError::NotHealed`].
pub(super) fn replace(cluster: &mut Cluster, gone: u64, member: usize) -> Result<(), FaultError> {
    cluster.kill(member);
    let replaced = if cluster.is_created() {
        at_leader(cluster, member, |cluster, leader| cluster.invite(leader, &[]))
            .and_then(|token| cluster.join_anew(member, gone, &token))
    } else {
        cluster.begin_anew(member).and_then(|()| {
            at_leader(cluster, member, |cluster, leader| cluster.replace(leader, gone, member))
        })
    };
    replaced.map_err(FaultError::not_healed)?;
    let all = cluster.member_count();
    let in_step = cluster.wait_until("all in step", UP_WITHIN, |it| it.in_step(all));
    in_step.map_err(FaultError::not_healed)
}

/// Repeats a request until a leader other than `replaced` grants it. One that was elected a moment ago may answer
/// that it took too long.
fn at_leader<T>(
    cluster: &mut Cluster,
    replaced: usize,
    request: impl Fn(&Cluster, usize) -> Result<T, String>,
) -> Result<T, String> {
    let (mut granted, mut refusals) = (None, Vec::new());
    let waited = cluster.wait_until("a replacement", UP_WITHIN, |cluster| {
        let Some(leader) = cluster.leader_now().filter(|&it| it != replaced) else { return false };
        granted = request(cluster, leader).map_err(|why| refusals.push(why)).ok();
        granted.is_some()
    });
    waited.map_err(|why| format!("{why}: {}", refusals.join("; ")))?;
    Ok(granted.expect("it was waited for"))
}
