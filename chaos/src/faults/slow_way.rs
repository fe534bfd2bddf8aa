//! Bad networks between members: with a long delay, little bandwidth, or packet loss.

use std::time::Duration;

use super::scene::Scene;
use super::{FaultError, Installed};
use beanpole_testbed::{Cluster, Random, Way};

/// Additional delays of each packet, milliseconds: from the next room to the other side of the earth, where an
/// answer takes longer than an election.
const DELAYS_MS: [u64; 5] = [1, 10, 30, 75, 150];
/// Bandwidths, bytes per second.
const RATES: [u32; 3] = [10_000_000, 2_000_000, 500_000];
/// Parts of packets that are lost, percent.
const LOSSES: [u8; 3] = [2, 10, 30];

pub(super) fn install_delay(
    scene: &Scene,
    cluster: &mut Cluster,
    random: &mut Random,
) -> Result<Installed, FaultError> {
    let delay = Duration::from_millis(random.pick(&DELAYS_MS));
    let way = Way { delay, jitter: delay / 2, ..Way::default() };
    install(scene, cluster, way, format!("{} ms, and up to half as much more", delay.as_millis()))
}

pub(super) fn install_narrowness(
    scene: &Scene,
    cluster: &mut Cluster,
    random: &mut Random,
) -> Result<Installed, FaultError> {
    let (delay, rate) = (random.pick(&DELAYS_MS), random.pick(&RATES));
    let way =
        Way { delay: Duration::from_millis(delay), bytes_per_second: Some(rate), ..Way::default() };
    install(scene, cluster, way, format!("{} kB/s, {delay} ms", rate / 1000))
}

pub(super) fn install_loss(
    scene: &Scene,
    cluster: &mut Cluster,
    random: &mut Random,
) -> Result<Installed, FaultError> {
    let lost_percent = random.pick(&LOSSES);
    install(scene, cluster, Way { lost_percent, ..Way::default() }, format!("{lost_percent} %"))
}

fn install(
    scene: &Scene,
    cluster: &mut Cluster,
    way: Way,
    note: String,
) -> Result<Installed, FaultError> {
    if !cluster.has_cables() {
        return Err(FaultError::missing("members have no cables"));
    }
    if cluster.is_worsened() {
        return Err(FaultError::missing("ways are long or bad already"));
    }
    if let Err(why) = cluster.worsen(&scene.members, way) {
        cluster.better().map_err(FaultError::not_healed)?;
        return Err(FaultError::not_taken(why));
    }
    Ok(scene.installed(note, |cluster| cluster.better().map_err(FaultError::not_healed)))
}
