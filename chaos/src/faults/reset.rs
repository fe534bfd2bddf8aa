//! Connections of clients and members are reset. Both ends get an error at once.

use std::thread;
use std::time::Duration;

use super::scene::Scene;
use super::{FaultError, Installed};
use beanpole_testbed::{Cluster, Random};

/// How often connections are reset: those that were opened again are reset, too.
const TIMES: u32 = 3;
const PAUSE: Duration = Duration::from_millis(200);

pub(super) fn install(
    scene: &Scene,
    cluster: &mut Cluster,
    _: &mut Random,
) -> Result<Installed, FaultError> {
    for time in 0..TIMES {
        if time > 0 {
            thread::sleep(PAUSE);
        }
        for &member in &scene.members {
            cluster.reset(member).map_err(FaultError::not_taken)?;
        }
    }
    Ok(scene.installed_until_started("its clients' connections too"))
}
