//! A power failure: everything that was not synced is lost. If several members fail together, all are frozen
//! first, so that none of them notices the end of another.

use std::thread;
use std::time::Duration;

use super::scene::{Scene, require_work};
use super::{FaultError, Installed};
use beanpole_testbed::{Cluster, Random, SyncFault};

/// Under load, writes overlap within this time after the disk has become slow.
const OVERLAPS_WITHIN: Duration = Duration::from_secs(5);
/// The time that later writes get to overtake the held one.
const OVERTAKEN_AFTER: Duration = Duration::from_millis(150);

/// One of the log's overlapping writes never reaches the disk, later ones do, and the power fails. It needs
/// concurrent clients.
pub(super) fn install_torn_write(
    scene: &Scene,
    cluster: &mut Cluster,
    random: &mut Random,
) -> Result<Installed, FaultError> {
    let member = scene.members[0];
    scene.require_disks(cluster)?;
    require_work(cluster, &scene.members)?;
    cluster.spoil_syncs(member, SyncFault::HoldsWrite).map_err(FaultError::hindered)?;
    let held = cluster.wait_until("writes to overlap", OVERLAPS_WITHIN, |cluster| {
        cluster.has_spoilt_a_sync(member)
    });
    if let Err(why) = held {
        cluster.release_syncs(member);
        return Err(FaultError::hindered(why));
    }
    thread::sleep(OVERTAKEN_AFTER);
    install(scene, cluster, random)
}

pub(super) fn install(
    scene: &Scene,
    cluster: &mut Cluster,
    _: &mut Random,
) -> Result<Installed, FaultError> {
    scene.require_disks(cluster)?;
    for &member in &scene.members {
        if cluster.is_running(member) {
            cluster.freeze(member);
        }
    }
    let mut down = Ok(());
    for &member in &scene.members {
        down = down.and_then(|()| cluster.disk(member)?.shut_down());
        cluster.kill(member);
    }
    down.map_err(FaultError::not_taken)?;
    for &member in &scene.members {
        let mounted = cluster.disk(member).and_then(|disk| disk.mount_again());
        mounted.map_err(FaultError::not_taken)?;
    }
    Ok(scene.installed_until_started("without power"))
}
