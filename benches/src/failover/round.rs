//! Runs one round: starts the load, installs the fault, measures the waits, heals the fault, and accounts for
//! all jobs.

use std::{net::SocketAddr, thread, time::Duration};

use beanpole_chaos::summary::{Verdict, longest_gap, slowest_write};
use beanpole_chaos::workload::{Load, Traffic};
use beanpole_testbed::Cluster;

use super::fault::{Fault, Role};

/// How long the load runs before the fault, to measure the waits without one.
const BEFORE: Duration = Duration::from_millis(700);
/// How long the fault lasts: longer than the time until the leader counts the member as dead.
const LOST_FOR: Duration = Duration::from_millis(2500);
/// How long the load runs after all three members are in step again.
const AFTER: Duration = Duration::from_millis(300);
/// The longest time for which the agent waits before it dials a member that has returned.
const REDIAL_MAX: Duration = Duration::from_secs(3);
/// With fewer writes before the fault, the waits mean nothing.
const WRITES_BEFORE_MIN: u64 = 50;

/// The result of a round.
#[derive(Clone, Debug)]
pub(crate) struct Outcome {
    /// The slowest put or delete: before the fault, during it, and after it.
    pub(crate) wait_before: Duration,
    pub(crate) wait: Duration,
    pub(crate) wait_healing: Duration,
    /// Acknowledged writes per second before the fault.
    pub(crate) rate: f64,
    pub(crate) verdict: Verdict,
}

/// Runs one round, from three members in step to three members in step.
///
/// # Errors
///
/// What this machine lacks, or why the cluster did not recover.
pub(crate) fn run(
    cluster: &mut Cluster,
    agent: SocketAddr,
    (fault, role): (Fault, Role),
    number: u32,
) -> Result<Outcome, String> {
    cluster.wait_in_step();
    thread::sleep(REDIAL_MAX.saturating_sub(BEFORE + AFTER));
    let leader = cluster.leader();
    let lost = match role {
        Role::Leader => leader,
        Role::Follower => cluster.follower_beside(leader),
    };
    let load = Load::on(vec![agent]);
    let traffic = Traffic::start(&load);
    traffic.wait_for_writes(WRITES_BEFORE_MIN, LOST_FOR)?;
    let (begun, writes) = (traffic.now(), traffic.writes());
    thread::sleep(BEFORE);
    let struck = traffic.now();
    let rate = (traffic.writes() - writes) as f64 / struck.since(begun).as_secs_f64();
    fault.strike(cluster, lost, number)?;
    thread::sleep(LOST_FOR);
    let healed = traffic.now();
    fault.heal(cluster, lost);
    thread::sleep(AFTER);
    let ended = traffic.now();
    let history = traffic.finish(agent)?;
    Ok(Outcome {
        wait_before: slowest_write(&history, begun, struck),
        // A command that outlasts the fault shows only as a gap.
        wait: slowest_write(&history, struck, healed).max(longest_gap(&history, struck, healed)),
        wait_healing: slowest_write(&history, healed, ended),
        rate,
        verdict: Verdict::of(&history),
    })
}
