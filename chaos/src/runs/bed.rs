//! Chooses the options of the members: what the faults of a run need, and no more.

use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result};

use crate::faults::Kind;
use beanpole_testbed::{ClusterOptions, MemoryGroup, Way};

use super::Live;

/// The memory budget of each member, and the limit of its control group, bytes.
pub(super) const MEMORY_BUDGET: u64 = 96 << 20;
pub(super) const MEMORY_LIMIT: u64 = 160 << 20;
/// The size of each member's disk, if it has one of its own.
const DISK_BYTES: u64 = 1 << 30;
/// With fewer ops between checkpoints, even a run of minutes has checkpoints and snapshots.
const CHECKPOINT_OPS: &str = "3000";

/// The options of the cluster.
pub(super) fn options(live: &Live) -> ClusterOptions {
    let any = |kinds: &[Kind]| live.kinds.iter().any(|kind| kinds.contains(kind));
    let of_ways = [
        Kind::CutOneWay,
        Kind::CutTwoWays,
        Kind::Refuse,
        Kind::Isolate,
        Kind::CutPattern,
        Kind::Delay,
        Kind::SlowLine,
        Kind::Loss,
    ];
    let members = if live.kinds.contains(&Kind::Grow) { 1 } else { live.members };
    let planted = live.planted.iter().map(|bug| ("BEANPOLE_PLANTED".to_owned(), bug.clone()));
    // `cluster create` and `join` have no flag for the budget, and its default in the control group is too small.
    let budget = ("BEANPOLE_MEMORY".to_owned(), MEMORY_BUDGET.to_string());
    let flags = ["--memory", &format!("{MEMORY_BUDGET}"), "--checkpoint-ops-max", CHECKPOINT_OPS];
    let is_production = live.setup.is_production();
    ClusterOptions {
        is_created: live.setup.is_created(),
        is_production,
        members,
        flags: flags.map(str::to_owned).to_vec(),
        environment: planted.chain(live.setup.is_created().then_some(budget)).collect(),
        disk_size: any(&[Kind::PowerLoss, Kind::TornWrite, Kind::FullDisk]).then_some(DISK_BYTES),
        settings: live.settings.clone(),
        has_cables: is_production || any(&of_ways) || !live.distance.is_zero(),
        distance: Way::of_round_trip(live.distance),
        has_tls: live.has_tls,
        has_clocks: any(&[Kind::ClockJump]),
        memory_limit: MemoryGroup::create(MEMORY_LIMIT).is_ok().then_some(MEMORY_LIMIT),
        ..ClusterOptions::of(live.program.clone())
    }
}

/// The version that the server prints.
pub(super) fn version(program: &Path) -> Result<String> {
    let output = Command::new(program).arg("--version").output();
    let output = output.with_context(|| format!("{} cannot be started", program.display()))?;
    Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned())
}
