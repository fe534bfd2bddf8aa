//! SIGTERM: a member stops cleanly, as in a rolling restart. A leader hands over first.

use super::scene::{Scene, require_work};
use super::{FaultError, Installed, up};
use beanpole_testbed::{Cluster, PATIENCE, Random};

/// Restarts the members one after the other. All serve again when this returns.
pub(super) fn install(
    scene: &Scene,
    cluster: &mut Cluster,
    _: &mut Random,
) -> Result<Installed, FaultError> {
    require_work(cluster, &scene.members)?;
    for &member in &scene.members {
        cluster.signal(member, rustix::process::Signal::TERM);
        let ended = cluster.wait_for_end(member, PATIENCE);
        if !ended.is_some_and(|status| status.success()) {
            return Err(FaultError::not_taken(format!("member {member} ends with {ended:?}")));
        }
        up::start(cluster, &[member]);
        let all = cluster.member_count();
        let in_step = cluster.wait_until("all in step", super::UP_WITHIN, |it| it.in_step(all));
        in_step.map_err(FaultError::not_healed)?;
    }
    Ok(scene.installed_until_started("one after the other"))
}
