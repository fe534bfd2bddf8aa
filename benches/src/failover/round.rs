//! Runs one round: starts the load, installs the fault, measures the gap, heals the fault, and accounts for
//! all jobs.

use std::{thread, time::Duration};

use beanpole_chaos::summary::{Verdict, longest_gap};
use beanpole_chaos::workload::{Load, Traffic};
use beanpole_testbed::Cluster;

use super::fault::{Fault, Role};

/// How long the load runs before the fault, to measure the gaps without one.
const BEFORE: Duration = Duration::from_millis(700);
/// How long the fault lasts: longer than the aim, and than the time until jobs of the lost member's clients
/// are ready again.
const LOST_FOR: Duration = Duration::from_millis(2500);
/// How long the load runs after all three members are in step again.
const AFTER: Duration = Duration::from_millis(300);
/// With fewer writes before the fault, the gaps mean nothing.
const WRITES_BEFORE_MIN: u64 = 50;

/// The result of a round.
#[derive(Clone, Debug)]
pub(crate) struct Outcome {
    /// The longest time without an acknowledged write: before the fault, during it, and after it.
    pub(crate) gap_before: Duration,
    pub(crate) gap: Duration,
    pub(crate) gap_healing: Duration,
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
    fault: Fault,
    role: Role,
    number: u32,
) -> Result<Outcome, String> {
    cluster.wait_in_step();
    let leader = cluster.leader();
    let lost = match role {
        Role::Leader => leader,
        Role::Follower => cluster.follower_beside(leader),
    };
    let load = Load::on(cluster.addresses_without(lost));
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
    let history = traffic.finish(cluster.address((lost + 1) % cluster.member_count()))?;
    Ok(Outcome {
        gap_before: longest_gap(&history, begun, struck),
        gap: longest_gap(&history, struck, healed),
        gap_healing: longest_gap(&history, healed, ended),
        rate,
        verdict: Verdict::of(&history),
    })
}
