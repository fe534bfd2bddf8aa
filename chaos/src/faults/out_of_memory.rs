//! The kernel kills a member because its control group has reached the memory limit. Another process of the
//! group uses up the free memory, and the member is set to be killed first.

use super::scene::{Scene, require_work};
use super::{FaultError, Installed};
use beanpole_testbed::{Cluster, PATIENCE, Random};

pub(super) fn install(
    scene: &Scene,
    cluster: &mut Cluster,
    _: &mut Random,
) -> Result<Installed, FaultError> {
    let member = scene.members[0];
    let group = cluster.memory_group(member).map_err(FaultError::missing)?;
    let before = group.oom_kills();
    require_work(cluster, &[member])?;
    let glutton = cluster.exhaust_memory(member).map_err(FaultError::not_taken)?;
    let ended = cluster.wait_for_end(member, PATIENCE);
    drop(glutton);
    let kills = cluster.memory_group(member).map_err(FaultError::not_taken)?.oom_kills() - before;
    if ended.is_none() || kills == 0 {
        return Err(FaultError::not_taken(format!("{kills} processes were killed: {ended:?}")));
    }
    // The process has ended already. `kill` waits for its exit status.
    cluster.kill(member);
    let note = format!("oom: the kernel killed it ({kills} processes of its group)");
    Ok(scene.installed_until_started(note))
}
