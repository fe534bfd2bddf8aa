//! Starts members, and waits until they serve.

use std::thread;
use std::time::Duration;

use rustix::process::Signal;

use super::FaultError;
use beanpole_testbed::Cluster;

/// The longest time from the start of a member until it serves. Debug builds on a busy machine need long to
/// replay their log.
pub const UP_WITHIN: Duration = Duration::from_secs(30);

/// A process that ends by itself is gone within this time.
const ENDS_WITHIN: Duration = Duration::from_secs(1);

/// Starts those of these members that do not run, without waiting for them.
pub(super) fn start(cluster: &mut Cluster, members: &[usize]) {
    for &member in members {
        if !cluster.is_running(member) {
            cluster.spawn(member);
        }
    }
}

/// Waits until these members serve.
///
/// # Errors
///
/// [`FaultError::NotHealed`], with the last lines of their logs.
pub(super) fn wait(cluster: &mut Cluster, members: &[usize]) -> Result<(), FaultError> {
    let mut waited_for = members.to_vec();
    let serve = |cluster: &mut Cluster| {
        waited_for.retain(|&member| !cluster.serves(member));
        waited_for.is_empty()
    };
    let up = cluster.wait_until("members to serve", UP_WITHIN, serve);
    up.map_err(|why| FaultError::not_healed(format!("{why}\n{}", cluster.logs())))
}

/// Sends SIGHUP to those of these members that work, and waits until each has logged a line about `files`.
pub(super) fn reload(
    cluster: &mut Cluster,
    members: &[usize],
    files: &str,
) -> Result<(), FaultError> {
    for &member in members {
        if !cluster.is_at_work(member) {
            continue;
        }
        let mentions = |cluster: &Cluster| cluster.log(member).matches(files).count();
        let before = mentions(cluster);
        cluster.signal(member, Signal::HUP);
        let what = format!("member {member} to log that it has reloaded its {files}");
        cluster
            .wait_until(&what, UP_WITHIN, |it| mentions(it) > before)
            .map_err(FaultError::not_taken)?;
    }
    Ok(())
}

/// Undoes all faults that can be undone, and starts members that are down.
pub(super) fn recover(cluster: &mut Cluster) -> Result<(), FaultError> {
    let all: Vec<usize> = (0..cluster.member_count()).collect();
    cluster.mend().map_err(FaultError::not_healed)?;
    for &member in &all {
        cluster.release_syncs(member);
        cluster.thaw_if_frozen(member);
        if cluster.has_clocks() {
            cluster.set_clock(member, 0).map_err(FaultError::not_healed)?;
        }
        if let Ok(disk) = cluster.disk(member) {
            disk.drain().map_err(FaultError::not_healed)?;
        }
    }
    start(cluster, &all);
    // Members that were about to end did not look down before.
    thread::sleep(ENDS_WITHIN);
    start(cluster, &all);
    wait(cluster, &all)
}
