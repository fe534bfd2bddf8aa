//! Faults of memory and disks that stay while the members have to cope with them, also across restarts.
//!
//! `memory` and `disks` have the scenarios. `hosts` supervises the members, and `ledger` knows which jobs must exist.

mod disks;
mod hosts;
mod ledger;
mod memory;

use std::fs;
use std::io::Write;
use std::path::Path;
use std::time::Duration;

use anyhow::{Error, Result};
use clap::ValueEnum;

use crate::check::Verdict;
use crate::faults::{Kind, probe};
use beanpole_testbed::{BadDisk, ClusterOptions, Defect};
use disks::DiskFault;
use hosts::Hosts;

/// A fault that stays.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Scenario {
    /// A neighbor takes most of a single server's memory, and keeps it after the OOM kill.
    OomSingle,
    /// The same on all three members at once.
    OomAll,
    /// The same on one follower, which must not slow the others down.
    OomFollower,
    /// The neighbor leaves only as much as the smallest budget.
    OomSmallest,
    /// The neighbor grows slowly while jobs arrive.
    OomGrowing,
    /// The neighbor leaves again, and the server uses its budget again.
    OomLeaving,
    /// The leader's disk is full.
    FullDisk,
    /// Every fsync of the leader fails.
    FailedSync,
    /// Every fsync of the leader hangs.
    HungDisk,
    /// Every fsync of the leader takes 500 ms.
    SlowDisk,
    /// The leader's disk loses power, and its host keeps running.
    PowerLoss,
}

/// Runs each scenario with new members of `program`, and writes their logs to `logs`.
///
/// # Errors
///
/// The members do not start, or the output cannot be written.
pub fn unhealed(
    scenarios: &[Scenario],
    program: &Path,
    resume_limit: Duration,
    logs: &Path,
    out: &mut dyn Write,
) -> Result<Verdict> {
    if let Err(why) = probe(Kind::OomKill).and_then(|()| probe(Kind::PowerLoss)) {
        writeln!(out, "skipped, which is no pass: {why}")?;
        return Ok(Verdict::Skipped);
    }
    fs::create_dir_all(logs)?;
    let bad_disk = BadDisk::build().map_err(Error::msg)?;
    let mut verdict = Verdict::Passed;
    for scenario in scenarios {
        let value = scenario.to_possible_value().expect("no scenario is hidden");
        let name = value.get_name();
        let mut hosts = Hosts::start(scenario.options(program, &bad_disk), resume_limit)?;
        let outcome = scenario.play(&mut hosts, &bad_disk);
        for member in hosts.members() {
            fs::write(logs.join(format!("{name}-{}.log", member + 1)), hosts.cluster.log(member))?;
        }
        match outcome {
            Ok(()) => writeln!(out, "passed {name}")?,
            Err(why) => {
                verdict = Verdict::Failed;
                writeln!(out, "FAILED {name}: {why:#}")?;
            }
        }
        for line in hosts.report() {
            writeln!(out, "    {line}")?;
        }
    }
    Ok(verdict)
}

impl Scenario {
    fn options(self, program: &Path, bad_disk: &BadDisk) -> ClusterOptions {
        let base = ClusterOptions { segment_size: None, ..ClusterOptions::of(program.to_owned()) };
        match self {
            Self::OomSingle | Self::OomSmallest | Self::OomGrowing | Self::OomLeaving => {
                memory::options(ClusterOptions { members: 1, ..base })
            }
            Self::OomAll | Self::OomFollower => memory::options(base),
            Self::FullDisk
            | Self::FailedSync
            | Self::HungDisk
            | Self::SlowDisk
            | Self::PowerLoss => disks::options(base, bad_disk),
        }
    }

    fn play(self, hosts: &mut Hosts, bad_disk: &BadDisk) -> Result<()> {
        match self {
            Self::OomSingle | Self::OomAll => memory::staying(hosts, memory::NEIGHBOR_MIB),
            Self::OomSmallest => memory::staying(hosts, memory::LARGEST_NEIGHBOR_MIB),
            Self::OomFollower => memory::beside_a_follower(hosts),
            Self::OomGrowing => memory::growing(hosts),
            Self::OomLeaving => memory::leaving(hosts),
            Self::FullDisk => disks::play(hosts, DiskFault::Full),
            Self::FailedSync => disks::play(hosts, DiskFault::Syncs(bad_disk, Defect::Fails)),
            Self::HungDisk => disks::play(hosts, DiskFault::Syncs(bad_disk, Defect::Hangs)),
            Self::SlowDisk => disks::play(
                hosts,
                DiskFault::Syncs(bad_disk, Defect::Slow(Duration::from_millis(500))),
            ),
            Self::PowerLoss => disks::play(hosts, DiskFault::Powerless),
        }
    }
}
