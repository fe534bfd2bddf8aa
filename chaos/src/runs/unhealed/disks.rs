//! The leader's disk stays bad while more jobs arrive than its memory holds, and while it restarts.
//!
//! The others must serve, and their status must show a problem. When the disk works again, the member must return
//! without a command.

use std::time::Duration;

use anyhow::{Error, Result, ensure};

use super::hosts::Hosts;
use crate::runs::bed::{MEMORY_BUDGET, MEMORY_LIMIT};
use beanpole_testbed::clock::now;
use beanpole_testbed::{BadDisk, Cluster, ClusterOptions, Defect, MemoryGroup, PATIENCE};

const DISK_BYTES: u64 = 2 << 30;

/// Enough jobs for some run files, and more than [`MEMORY_LIMIT`] holds.
const FEW_JOBS: usize = 4_000;
const MANY_JOBS: usize = 22_000;

const RETURN_WITHIN: Duration = Duration::from_secs(120);

#[derive(Clone, Copy)]
pub(super) enum DiskFault<'a> {
    Full,
    Powerless,
    Syncs(&'a BadDisk, Defect),
}

pub(super) fn options(base: ClusterOptions, bad_disk: &BadDisk) -> ClusterOptions {
    ClusterOptions {
        flags: vec!["--memory".to_owned(), MEMORY_BUDGET.to_string()],
        environment: vec![("LD_PRELOAD".to_owned(), bad_disk.library().display().to_string())],
        disk_size: Some(DISK_BYTES),
        memory_limit: Some(MEMORY_LIMIT),
        ..base
    }
}

pub(super) fn play(hosts: &mut Hosts, fault: DiskFault<'_>) -> Result<()> {
    hosts.put(0, FEW_JOBS)?;
    let victim = hosts.cluster.leader();
    let other = hosts.cluster.follower_beside(victim);
    fault.begin(&hosts.cluster, victim).map_err(Error::msg)?;
    hosts.expect_puts(other, now())?;
    // Only a member that keeps running can pile up what it cannot write.
    let ends_member = matches!(fault, DiskFault::Powerless | DiskFault::Syncs(_, Defect::Fails));
    carry_on(hosts, other, if ends_member { FEW_JOBS } else { MANY_JOBS })?;
    hosts.restart(victim)?;
    carry_on(hosts, other, FEW_JOBS)?;
    hosts.within(PATIENCE, |it| fault.end(&it.cluster, victim).map_err(Error::msg))?;
    let repaired = now();
    hosts.within(RETURN_WITHIN, |it| {
        ensure!(it.cluster.in_step(it.members().len()), "member {} has not returned", victim + 1);
        Ok(())
    })?;
    hosts.put(victim, 1)?;
    hosts.note(format!("member {} serves {:.1?} after its disk", victim + 1, now() - repaired));
    hosts.verify(victim)?;
    let groups = hosts.members().flat_map(|member| hosts.cluster.memory_group(member));
    let kills: u64 = groups.map(MemoryGroup::oom_kills).sum();
    ensure!(kills == 0, "members exceeded their budget: {kills} OOM kills");
    for healthy in hosts.members().filter(|member| *member != victim) {
        ensure!(hosts.exits(healthy) == 0, "member {} has ended on a good disk", healthy + 1);
    }
    Ok(())
}

/// Puts jobs at a healthy member, and checks that its status shows a problem.
fn carry_on(hosts: &mut Hosts, member: usize, jobs: usize) -> Result<()> {
    let began = now();
    hosts.put(member, jobs)?;
    let (time, latency) = (now() - began, hosts.put_latency(member)?);
    hosts.note(format!("{jobs} puts take {time:.1?}, and then a single one {latency:.1?}"));
    let problems = hosts.within(PATIENCE, |it| {
        it.put(member, 1)?;
        let problems = it.cluster.problems(member).map_err(Error::msg)?;
        ensure!(!problems.is_empty(), "the status shows no problem");
        Ok(problems)
    })?;
    for problem in problems {
        hosts.note(format!("problem {}: {}", problem.kind, problem.text));
    }
    Ok(())
}

impl DiskFault<'_> {
    fn begin(self, cluster: &Cluster, member: usize) -> Result<(), String> {
        match self {
            Self::Full => cluster.disk(member)?.keep_full(),
            Self::Powerless => cluster.disk(member)?.shut_down(),
            Self::Syncs(disk, defect) => {
                disk.begin(defect, &cluster.data(member)).map_err(|it| it.to_string())
            }
        }
    }

    fn end(self, cluster: &Cluster, member: usize) -> Result<(), String> {
        match self {
            Self::Full => cluster.disk(member)?.drain(),
            Self::Powerless => cluster.disk(member)?.mount_again(),
            Self::Syncs(disk, defect) => disk.end(defect).map_err(|it| it.to_string()),
        }
    }
}
