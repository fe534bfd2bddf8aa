//! SIGKILL: a process ends at once. Everything that it wrote stays on its disk, synced or not.

use super::scene::Scene;
use super::{FaultError, Installed};
use beanpole_testbed::{Cluster, Random};

/// The members stay down until this is healed.
pub(super) fn install(
    scene: &Scene,
    cluster: &mut Cluster,
    _: &mut Random,
) -> Result<Installed, FaultError> {
    end(scene, cluster);
    Ok(scene.installed_until_started("killed"))
}

/// The members are started again at once.
pub(super) fn install_restart(
    scene: &Scene,
    cluster: &mut Cluster,
    _: &mut Random,
) -> Result<Installed, FaultError> {
    end(scene, cluster);
    for &member in &scene.members {
        cluster.spawn(member);
    }
    Ok(scene.installed_until_started("killed and started"))
}

fn end(scene: &Scene, cluster: &mut Cluster) {
    for &member in &scene.members {
        cluster.kill(member);
    }
}
