//! Other processes take the memory that a member's budget counts on. A control group stands for each host.

use std::fs;
use std::thread;
use std::time::Duration;

use anyhow::{Context, Error, Result, ensure};

use super::hosts::Hosts;
use beanpole_testbed::clock::now;
use beanpole_testbed::{ClusterOptions, PATIENCE, anonymous_mib};

const HOST_MIB: u64 = 1024;
const BUDGET: &str = "800M";
pub(super) const NEIGHBOR_MIB: u64 = 832;
/// It leaves the smallest budget.
pub(super) const LARGEST_NEIGHBOR_MIB: u64 = HOST_MIB - 96;

/// Both numbers of jobs need more memory than a neighbor leaves.
const BACKLOG: usize = 40_000;
const LATER_JOBS: usize = 25_000;

/// A slow neighbor grows in so many steps, at least a second apart.
const STEPS: u64 = 26;

/// Half of the delay that puts get while a member cannot evict jobs fast enough.
const SLOWDOWN_MAX: Duration = Duration::from_millis(10);

pub(super) fn options(base: ClusterOptions) -> ClusterOptions {
    let flags = vec!["--memory".to_owned(), BUDGET.to_owned()];
    ClusterOptions { flags, memory_limit: Some(HOST_MIB << 20), ..base }
}

pub(super) fn staying(hosts: &mut Hosts, neighbor_mib: u64) -> Result<()> {
    let all: Vec<usize> = hosts.members().collect();
    kill_by_neighbors(hosts, &all, neighbor_mib)?;
    hosts.put(0, LATER_JOBS)?;
    expect_advice(hosts, 0, true)?;
    conclude(hosts, &all)
}

pub(super) fn beside_a_follower(hosts: &mut Hosts) -> Result<()> {
    let leader = hosts.cluster.leader();
    let follower = hosts.cluster.follower_beside(leader);
    let before = hosts.put_latency(leader)?;
    kill_by_neighbors(hosts, &[follower], NEIGHBOR_MIB)?;
    hosts.put(leader, LATER_JOBS)?;
    expect_advice(hosts, leader, true)?;
    let after = hosts.put_latency(leader)?;
    hosts.note(format!("a put at another member took {before:.1?} before, and takes {after:.1?}"));
    ensure!(after <= before + SLOWDOWN_MAX, "the neighbor slows down another member");
    conclude(hosts, &[follower])
}

pub(super) fn growing(hosts: &mut Hosts) -> Result<()> {
    forget_short_lives(hosts)?;
    for step in 1..=STEPS {
        hosts.set_neighbor(0, NEIGHBOR_MIB * step / STEPS)?;
        hosts.put(0, BACKLOG / STEPS as usize)?;
        thread::sleep(Duration::from_secs(1));
    }
    hosts.put(0, LATER_JOBS)?;
    expect_advice(hosts, 0, true)?;
    conclude(hosts, &[0])
}

pub(super) fn leaving(hosts: &mut Hosts) -> Result<()> {
    kill_by_neighbors(hosts, &[0], NEIGHBOR_MIB)?;
    expect_advice(hosts, 0, true)?;
    hosts.set_neighbor(0, 0)?;
    expect_advice(hosts, 0, false)?;
    hosts.put(0, LATER_JOBS)?;
    let used = used_mib(hosts, 0)?;
    ensure!(used > HOST_MIB - NEIGHBOR_MIB, "the server still uses only {used} MiB");
    conclude(hosts, &[0])
}

/// Fills the queue, has the kernel kill `victims`, and waits until they accept puts again.
fn kill_by_neighbors(hosts: &mut Hosts, victims: &[usize], neighbor_mib: u64) -> Result<()> {
    hosts.put(0, BACKLOG)?;
    // Its reply shows that the member has applied the backlog.
    victims.iter().try_for_each(|&member| hosts.put(member, 1))?;
    forget_short_lives(hosts)?;
    // The first half harms nobody, and takes time that must not count as an outage.
    victims.iter().try_for_each(|&member| hosts.set_neighbor(member, HOST_MIB / 2))?;
    let began = now();
    victims.iter().try_for_each(|&member| hosts.set_neighbor(member, neighbor_mib))?;
    for &member in victims {
        hosts.expect_puts(member, began)?;
        ensure!(hosts.exits(member) > 0, "the kernel did not kill member {}", member + 1);
    }
    Ok(())
}

/// Makes the members look as if they had run for long. Otherwise the first kill would already halve their memory.
fn forget_short_lives(hosts: &Hosts) -> Result<()> {
    let forget = |member| fs::remove_file(hosts.cluster.data(member).join("lives"));
    Ok(hosts.members().try_for_each(forget)?)
}

fn expect_advice(hosts: &mut Hosts, member: usize, is_expected: bool) -> Result<()> {
    hosts.within(PATIENCE, |it| {
        let advice = it.cluster.status(member).map_err(Error::msg)?.advisories;
        let is_shown = advice.iter().any(|it| it.kind == "low-memory");
        ensure!(is_shown == is_expected, "the advice is {advice:?}");
        Ok(())
    })
}

fn used_mib(hosts: &Hosts, member: usize) -> Result<u64> {
    anonymous_mib(hosts.cluster.pid(member)).context("the member has ended")
}

fn conclude(hosts: &mut Hosts, victims: &[usize]) -> Result<()> {
    for &member in victims {
        hosts.verify(member)?;
        ensure!(hosts.exits(member) <= 1, "member {} was killed more than once", member + 1);
        hosts.note(format!("member {} uses {} MiB", member + 1, used_mib(hosts, member)?));
    }
    Ok(())
}
