//! An operator transfers the leadership to another member.

use serde_json::json;

use super::scene::{Scene, hurting};
use super::{FaultError, Installed, Target, membership, up};
use beanpole_testbed::{Cluster, PATIENCE, Random};

/// Hurts nobody. If the target is a single member, it becomes the leader.
pub(super) fn install(
    scene: &Scene,
    cluster: &mut Cluster,
    random: &mut Random,
) -> Result<Installed, FaultError> {
    let leader = cluster.leader_now().ok_or_else(|| FaultError::hindered("nobody leads"))?;
    let others: Vec<usize> = (0..cluster.member_count()).filter(|&it| it != leader).collect();
    if others.is_empty() {
        return Err(FaultError::missing("there is one member only"));
    }
    let next = match scene.plan.target {
        Target::One(next) => next,
        _ => random.pick(&others),
    };
    let id = membership::id_of(cluster, next)?;
    let mut refusals = Vec::new();
    // The leader may answer that the transfer took too long. Then it is asked again.
    let led = cluster.wait_until("another leader", PATIENCE, |cluster| {
        let Some(leader) = cluster.leader_now().filter(|&leader| leader != next) else {
            return cluster.leader_now() == Some(next);
        };
        refusals.extend(cluster.change(leader, &json!({"do": "transfer", "to": id})).err());
        false
    });
    let refused = |why: String| format!("{why}: {}", refusals.join("; "));
    led.map_err(|why| FaultError::not_taken(refused(why)))?;
    let note = format!("from {leader} to {next}");
    Ok(hurting(&[], note, |_| Ok(())).mended_by(move |cluster| up::wait(cluster, &[next])))
}
