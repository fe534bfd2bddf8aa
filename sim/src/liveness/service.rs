//! Judges whether a cluster serves the clients of an agent for good.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use beanpole_system::disk::Disk as _;

use super::ailments::{PACKET_BYTES, Strain};
use crate::client::{Client, is_interruption};
use crate::cluster::{AGENT, Cluster, DATA_DIR};
use crate::world::{Usage, millis, once_in, size_of, sleep, timeout};

/// The pause between two jobs, milliseconds.
const REST: u64 = 300;

/// A process that gains this much in half a span of good service is watched for as long as it goes on like that.
const GROWTH: Usage = Usage { bytes: 512 << 10, tasks: 2, sockets: 2 };

/// Bounded caches and the simulated disk stop growing before they have gained this much.
const GROWTH_MAX: Usage = Usage { bytes: 48 << 20, tasks: 24, sockets: 24 };

/// A start or a thaw adds much at once, so only growth in this many halves in a row is a fault.
const GROWING_HALVES_MIN: u64 = 4;

type Measure = fn(&Usage) -> i64;
const MEASURES: [Measure; 3] = [|it| it.bytes, |it| it.tasks, |it| it.sockets];

/// The times that follow from the delays, milliseconds.
#[derive(Clone, Copy, Debug)]
pub struct Bounds {
    /// For one command.
    pub command: u64,
    /// Until good service begins.
    pub recovery: u64,
    /// For how long it has to last.
    span: u64,
    /// Snapshots take this much longer for each run file. A sick leader may finish one before its successor sends the next.
    run_file: u64,
}

/// A producer and a worker behind the agent.
pub struct Pair {
    producer: Client,
    worker: Client,
    tube: String,
}

impl Bounds {
    pub fn under(strain: &Strain) -> Self {
        let step = strain.step_millis();
        Self {
            command: 2_500 + 5 * step,
            recovery: 15_000 + 20 * step,
            span: 10_000 + 6 * step,
            run_file: 2 * 3 * step,
        }
    }
}

impl Pair {
    pub async fn connect(cluster: &Cluster) -> Result<Self> {
        let tube = format!("ops.liveness.{}", millis());
        let (mut producer, mut worker) =
            (cluster.client(AGENT).await?, cluster.client(AGENT).await?);
        tokio::try_join!(biased; producer.enter(&tube), worker.enter(&tube))?;
        Ok(Self { producer, worker, tube })
    }

    /// Passes one job to the waiting worker, which finishes it. No step may take longer than `limit` milliseconds.
    pub async fn pass_job(&mut self, limit: u64) -> Result<()> {
        let body = "x".repeat(if once_in(4) { 2 * PACKET_BYTES } else { 10 });
        self.worker.send("reserve").await?;
        let id = within(limit, "put", self.producer.put("0 0 600", &body)).await?;
        let reserved = within(limit, "reserve", self.worker.reserved()).await?;
        ensure!(reserved == id, "the worker has got job {reserved} instead of {id}");
        within(limit, "delete", self.worker.expect(&format!("delete {id}"), "DELETED")).await?;
        let stats = format!("stats-tube {}", self.tube);
        within(limit, "read", self.producer.expect_stats(&stats, "current-jobs-reserved", 0)).await
    }
}

/// Counts a command that takes too long as an interruption.
async fn within<T>(limit: u64, what: &str, work: impl Future<Output = Result<T>>) -> Result<T> {
    let late = |_| std::io::Error::other(format!("no reply within {limit} ms"));
    let done = timeout(Duration::from_millis(limit), work).await.map_err(late);
    done.map_err(Into::into).flatten().with_context(|| format!("a {what}"))
}

/// The latest term in which one of these members has voted.
pub fn term(cluster: &Cluster, members: &[usize]) -> u64 {
    let terms = members.iter().map(|it| cluster.hosts[*it].machine.state.lock().vote.0);
    terms.max().unwrap_or(0)
}

/// Waits for a span in which every command is answered in time, no election reaches the quorum, and no process grows.
pub async fn expect_service(cluster: &Cluster, quorum: &[usize], bounds: Bounds) -> Result<()> {
    let run_files = |member: &usize| {
        let names = cluster.hosts[*member].machine.disk().list(&Path::new(DATA_DIR).join("runs"));
        names.map_or(0, |names| names.len() as u64)
    };
    let deadline = millis()
        + bounds.recovery
        + bounds.run_file * quorum.iter().map(run_files).max().unwrap_or(0);
    loop {
        match serve_for_span(cluster, quorum, bounds).await {
            Err(error) if is_interruption(&error) && millis() < deadline => {
                tracing::info!("no good service yet: {error:#}");
                sleep(REST).await;
            }
            ended => return ended.with_context(|| format!("no good service within {bounds:?}")),
        }
    }
}

async fn serve_for_span(cluster: &Cluster, quorum: &[usize], bounds: Bounds) -> Result<()> {
    let mut pair = within(bounds.command, "connection", Pair::connect(cluster)).await?;
    let (first_term, mut first) = (term(cluster, quorum), usage_of_all(cluster));
    let mut growing =
        Vec::from_iter((0..first.len()).flat_map(|place| MEASURES.map(|of| (place, of))));
    let (span_end, mut last, mut halves) = (millis() + bounds.span, first.clone(), 0);
    while millis() < span_end || !growing.is_empty() {
        let end = millis() + bounds.span / 2;
        while millis() < end {
            pair.pass_job(bounds.command).await?;
            if term(cluster, quorum) > first_term {
                bail!(std::io::Error::other(format!("an election has ended term {first_term}")));
            }
            sleep(REST).await;
        }
        let now = usage_of_all(cluster);
        halves += 1;
        if halves == 1 {
            first.clone_from(&now);
        }
        growing.retain(|(place, of)| of(&now[*place].1) - of(&last[*place].1) >= of(&GROWTH));
        for (place, of) in &growing {
            let ((machine, before), (_, after)) = (first[*place], now[*place]);
            let is_bounded =
                halves < GROWING_HALVES_MIN || of(&after) - of(&before) < of(&GROWTH_MAX);
            ensure!(is_bounded, "machine {machine} keeps growing, from {before:?} to {after:?}");
        }
        last = now;
    }
    Ok(())
}

/// Each member and the agent, with what its process holds.
pub fn usage_of_all(cluster: &Cluster) -> Vec<(usize, Usage)> {
    let of = |machine: usize| {
        // The kernel of a frozen process still accepts connections for it.
        let process = cluster.process(machine).filter(|it| !it.is_frozen());
        let mut usage = process.map(|it| *it.usage.lock()).unwrap_or_default();
        usage.bytes -= size_of(|| cluster.hosts[machine].machine.disk().kill());
        (machine, usage)
    };
    cluster.members().into_iter().chain([AGENT]).map(of).collect()
}
