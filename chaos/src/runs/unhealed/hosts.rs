//! Members with their neighbors, under a supervisor that behaves like the systemd units.

use std::collections::BTreeMap;
use std::ops::Range;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Error, Result, ensure};

use super::ledger::Ledger;
use beanpole_testbed::clock::now;
use beanpole_testbed::{Cluster, ClusterOptions, Neighbor};

/// `RestartSec` and `RestartPreventExitStatus` of the units.
const RESTART_AFTER: Duration = Duration::from_secs(1);
const FINAL_EXITS: [i32; 5] = [5, 10, 33, 34, 78];

const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// How many puts a latency is the median of.
const LATENCY_SAMPLES: usize = 201;

pub(super) struct Hosts {
    // Neighbors are dropped first, because a control group with processes cannot be removed.
    hosts: Vec<Host>,
    pub(super) cluster: Cluster,
    /// The longest time without an acknowledged put.
    resume_limit: Duration,
    ledger: Ledger,
    notes: Vec<String>,
}

#[derive(Default)]
struct Host {
    neighbor: Neighbor,
    neighbor_mib: u64,
    down_since: Option<Instant>,
    /// How often the member has ended with each status.
    exits: BTreeMap<String, u32>,
}

impl Hosts {
    pub(super) fn start(options: ClusterOptions, resume_limit: Duration) -> Result<Self> {
        let hosts = (0..options.members).map(|_| Host::default()).collect();
        let cluster = Cluster::try_start(options).map_err(Error::msg)?;
        for member in 0..cluster.member_count() {
            cluster.make_oom_victim(member).map_err(Error::msg)?;
        }
        Ok(Self { hosts, cluster, resume_limit, ledger: Ledger::default(), notes: Vec::new() })
    }

    pub(super) fn members(&self) -> Range<usize> {
        0..self.hosts.len()
    }

    /// Adds an observation to the report.
    pub(super) fn note(&mut self, text: String) {
        self.notes.push(text);
    }

    pub(super) fn report(&self) -> Vec<String> {
        let ended = (1..).zip(&self.hosts).filter(|(_, host)| !host.exits.is_empty());
        let exits = ended.map(|(id, host)| format!("exits of member {id}: {:?}", host.exits));
        self.notes.iter().cloned().chain(exits).collect()
    }

    /// How often a member has ended by itself or by the kernel's hand.
    pub(super) fn exits(&self, member: usize) -> u32 {
        self.hosts[member].exits.values().sum()
    }

    pub(super) fn set_neighbor(&mut self, member: usize, mib: u64) -> Result<()> {
        let group = self.cluster.memory_group(member).map_err(|why| Error::msg(why.to_owned()))?;
        self.hosts[member].neighbor_mib = mib;
        self.hosts[member].neighbor.hold(group, mib).map_err(Error::msg)
    }

    /// Kills a member if it runs, and starts it.
    pub(super) fn restart(&mut self, member: usize) -> Result<()> {
        self.cluster.kill(member);
        self.cluster.spawn(member);
        self.hosts[member].down_since = None;
        self.cluster.make_oom_victim(member).map_err(Error::msg)
    }

    /// Repeats `attempt` until it succeeds, and supervises the hosts meanwhile.
    pub(super) fn within<T>(
        &mut self,
        limit: Duration,
        mut attempt: impl FnMut(&mut Self) -> Result<T>,
    ) -> Result<T> {
        let deadline = now() + limit;
        loop {
            self.supervise()?;
            match attempt(self) {
                Err(_) if now() < deadline => thread::sleep(POLL_INTERVAL),
                result => return result.with_context(|| format!("after {limit:?}")),
            }
        }
    }

    /// Puts jobs at a member until `count` more are acknowledged.
    pub(super) fn put(&mut self, member: usize, count: usize) -> Result<()> {
        let wanted = self.ledger.count() + count;
        while self.ledger.count() < wanted {
            self.within(self.resume_limit, |it| {
                it.ledger.put(it.cluster.try_client(member)?, wanted - it.ledger.count())
            })
            .with_context(|| format!("member {} accepts no puts", member + 1))?;
        }
        Ok(())
    }

    /// Checks that a member accepts a put soon after a fault that began at `since`.
    pub(super) fn expect_puts(&mut self, member: usize, since: Instant) -> Result<()> {
        self.put(member, 1)?;
        let pause = now() - since;
        self.note(format!("member {} accepts a put {pause:.1?} after the fault began", member + 1));
        ensure!(pause <= self.resume_limit, "puts resumed too late");
        Ok(())
    }

    /// The median time to connect to a member and put a job.
    pub(super) fn put_latency(&mut self, member: usize) -> Result<Duration> {
        let mut times = Vec::new();
        for _ in 0..LATENCY_SAMPLES {
            let began = now();
            self.put(member, 1)?;
            times.push(now() - began);
        }
        times.sort_unstable();
        Ok(times[LATENCY_SAMPLES / 2])
    }

    /// Checks that a member has every acknowledged job.
    pub(super) fn verify(&mut self, member: usize) -> Result<()> {
        let client = self.within(self.resume_limit, |it| Ok(it.cluster.try_client(member)?))?;
        self.ledger.verify(client).with_context(|| format!("reading member {}", member + 1))?;
        self.note(format!("member {} has all {} jobs", member + 1, self.ledger.count()));
        self.supervise()
    }

    fn supervise(&mut self) -> Result<()> {
        for member in self.members() {
            self.set_neighbor(member, self.hosts[member].neighbor_mib)?;
            let Some(status) = self.cluster.wait_for_end(member, Duration::ZERO) else { continue };
            let host = &mut self.hosts[member];
            if host.down_since.is_none() {
                *host.exits.entry(status.to_string()).or_default() += 1;
            }
            let restart_at = *host.down_since.get_or_insert_with(now) + RESTART_AFTER;
            let is_final = status.code().is_some_and(|code| FINAL_EXITS.contains(&code));
            if !is_final && now() >= restart_at {
                self.restart(member)?;
            }
        }
        Ok(())
    }
}
