//! A follower is restarted from an old snapshot of its machine, or a clone of it is started.

use std::time::Duration;

use super::scene::{Scene, require_work};
use super::{FaultError, Installed, UP_WITHIN, membership};
use crate::history::{Audit, Topic};
use beanpole_testbed::{Cluster, Random};

/// How many applied entries a rollback takes from the member, at least.
const ENTRIES_LOST: u64 = 50;
/// How long the cluster may take to report a rollback or a clone.
const REPORTED_WITHIN: Duration = Duration::from_secs(15);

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

/// The clone must exit and name the cause, and the original must keep its clients.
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
    let exited = cluster.wait_until("the clone to exit", REPORTED_WITHIN, |_| clone.has_exited());
    let log = clone.log();
    let unexplained =
        (!log.contains("is a clone")).then(|| format!("it logs another cause: {log}"));
    let mut fault = scene.installed_until_started("a copy is started at another IP address");
    fault.audits.push(Audit::new(
        Topic::Safeguards,
        "a clone is rejected",
        exited.err().or(unexplained),
    ));
    Ok(fault.audited_by(move |cluster| {
        // A clone that was not rejected has run until now.
        drop(clone);
        let reply = cluster.is_at_work(member).then(|| client.ask("list-tube-used"));
        let problem = reply.and_then(Result::err).map(|error| error.to_string());
        Audit::new(Topic::Safeguards, "the original of a clone keeps its clients", problem)
    }))
}
