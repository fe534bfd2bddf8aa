//! A follower is restarted from an old snapshot of its machine, or a clone of it is started.

use std::thread;
use std::time::Duration;

use super::scene::{Scene, require_work};
use super::{FaultError, Installed, UP_WITHIN, membership};
use crate::history::{Audit, Topic};
use crate::testbed::{Cluster, Random};

/// How many applied entries a rollback takes from the member, at least.
const ENTRIES_LOST: u64 = 50;
/// How long the cluster may take to report a rollback.
const REPORTED_WITHIN: Duration = Duration::from_secs(15);
/// How long a clone runs before the fault counts as installed, so that it has contacted the leader.
const CLONE_RUNS: Duration = Duration::from_secs(1);

/// A log must advise `replace`, and healing follows that advice.
pub(super) fn install_rollback(
    scene: &Scene,
    cluster: &mut Cluster,
    _: &mut Random,
) -> Result<Installed, FaultError> {
    let member = scene.members[0];
    let id = membership::id_of(cluster, member)?;
    let snapshot = cluster.snapshot(member).map_err(FaultError::not_taken)?;
    let mut first = None;
    let advanced = cluster.wait_until("entries after the snapshot", UP_WITHIN, |cluster| {
        let applied = cluster.status(member).ok().and_then(|status| status.applied);
        applied.is_some_and(|it| it.index >= *first.get_or_insert(it.index) + ENTRIES_LOST)
    });
    advanced.map_err(FaultError::not_taken)?;
    let advice = |cluster: &Cluster| cluster.log(member).matches("replace").count();
    let before = advice(cluster);
    cluster.roll_back(member, &snapshot).map_err(FaultError::not_taken)?;
    let reported =
        cluster.wait_until("a log line with `replace`", REPORTED_WITHIN, |it| advice(it) > before);
    let mut fault = scene.installed_until_started("started from an old copy of its directory");
    fault.audits.push(Audit::new(Topic::Safeguards, "a rollback is reported", reported.err()));
    Ok(fault.mended_by(move |cluster| membership::replace(cluster, id, member)))
}

/// The clone must not serve, and the original must keep its clients.
pub(super) fn install_clone(
    scene: &Scene,
    cluster: &mut Cluster,
    _: &mut Random,
) -> Result<Installed, FaultError> {
    let (member, all) = (scene.members[0], cluster.member_count());
    require_work(cluster, &[member])?;
    let snapshot = cluster.snapshot(member).map_err(FaultError::not_taken)?;
    let caught_up = cluster.wait_until("the original to catch up", UP_WITHIN, |it| it.in_step(all));
    caught_up.map_err(FaultError::not_taken)?;
    let mut client = cluster.client(member);
    let mut clone = cluster.start_clone(member, snapshot).map_err(FaultError::not_taken)?;
    let started = cluster.wait_until("the clone to start", UP_WITHIN, |_| {
        clone.has_exited() || clone.phase().is_some()
    });
    started.map_err(FaultError::not_taken)?;
    thread::sleep(CLONE_RUNS);
    let note = format!("the clone logs: {}", clone.log().lines().last().unwrap_or_default());
    Ok(scene.installed_until_started(note).audited_by(move |cluster| {
        let problem = if clone.phase().as_deref() == Some("serving") {
            Some("the clone serves clients")
        } else if cluster.is_at_work(member) && client.ask("list-tube-used").is_err() {
            Some("the original disconnected a client")
        } else {
            None
        };
        Audit::new(Topic::Safeguards, "a clone is rejected", problem.map(str::to_owned))
    }))
}
