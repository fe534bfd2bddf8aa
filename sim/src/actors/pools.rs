//! A pool with weights and a rate, and a tube that coalesces. Their clients use agents, so they outlive failovers.

use std::collections::BTreeSet;

use anyhow::{Context, Result, bail, ensure};

use crate::client::{Client, PATIENCE};
use crate::cluster::{AGENT, Cluster, POOL_AGENT};
use crate::world::{now, observer, pick, sleep, within};

const BURST: u64 = 2;
const SECOND_NANOS: u64 = 1_000_000_000;

/// The rounds of turns for which [`Pool::fill`] puts jobs.
const ROUNDS: u64 = 4;

/// Large enough for some jobs to be evicted.
const BODY_BYTES: usize = 900;

/// A pool of two tubes that shares its deliveries, its producer, and its only worker.
pub struct Pool {
    name: String,
    producer: Client,
    worker: Client,
    tubes: [Tube; 2],
    /// A job in a third tube, for which the worker has no permission.
    forbidden: Option<u64>,
    per_second: u64,
    /// When each job was asked for under the current rate, nanoseconds. It cannot have been delivered earlier.
    asked: Vec<u64>,
}

#[derive(Default)]
struct Tube {
    weight: u64,
    /// Priorities and ids.
    jobs: BTreeSet<(u64, u64)>,
}

impl Pool {
    /// If the cluster has tokens, the worker has a restricted one.
    pub async fn open(cluster: &Cluster, number: u32) -> Result<Self> {
        let name = format!("ops.pool.{number}");
        let (mut producer, mut forbidden) = (cluster.client(AGENT).await?, None);
        if cluster.setup.tokens_file.is_some() {
            let tube = format!("ops.forbidden.{number}");
            cluster.set_rules(&tube, &[&format!("pool={name}")]).await?;
            producer.expect(&format!("use {tube}"), "USING").await?;
            forbidden = Some(producer.put("0 0 600", "secret").await?);
        }
        let mut worker = cluster.client(forbidden.map_or(AGENT, |_| POOL_AGENT)).await?;
        worker.expect(&format!("watch {name}"), "WATCHING").await?;
        worker.expect("ignore default", "WATCHING").await?;
        let (tubes, per_second, asked) = Default::default();
        Ok(Self { name, producer, worker, tubes, forbidden, per_second, asked })
    }

    /// Changes the rules of the drained pool, and puts jobs in proportion to the weights.
    pub async fn fill(
        &mut self,
        cluster: &Cluster,
        weights: [u64; 2],
        per_second: u64,
    ) -> Result<()> {
        let (rate, burst) = (format!("rate={per_second}/s"), format!("burst={BURST}"));
        cluster.set_rules(&self.name, &[&rate, &burst, "share=deliveries"]).await?;
        if std::mem::replace(&mut self.per_second, per_second) != per_second {
            self.asked.clear();
        }
        for (index, (tube, weight)) in self.tubes.iter_mut().zip(weights).enumerate() {
            let (name, pool) = (format!("{}.{index}", self.name), format!("pool={}", self.name));
            cluster.set_rules(&name, &[&pool, &format!("weight={weight}")]).await?;
            self.producer.expect(&format!("use {name}"), "USING").await?;
            tube.weight = weight;
            for priority in (0..ROUNDS * weight).map(|_| within(0..3)) {
                let id = self
                    .producer
                    .put(&format!("{priority} 0 600"), &"x".repeat(BODY_BYTES))
                    .await?;
                tube.jobs.insert((priority, id));
            }
        }
        Ok(())
    }

    /// Checks the pool's statistics, and then finishes up to `count` jobs.
    pub async fn work(&mut self, count: usize) -> Result<()> {
        let left: usize = self.tubes.iter().map(|tube| tube.jobs.len()).sum();
        let ready = ready_in(&mut self.producer, &self.name).await?;
        let expected = left + usize::from(self.forbidden.is_some());
        ensure!(ready == expected, "the pool counts {ready} ready jobs, not {expected}");
        for _ in 0..count.min(left) {
            self.asked.push(now().0);
            // Shorter than the client's patience, so that an idle wait is not taken for a lost connection.
            self.worker.send("reserve-with-timeout 50").await?;
            let id = self.worker.reserved().await?;
            self.check_rate()?;
            self.check_turn(id)?;
            self.worker.expect(&format!("delete {id}"), "DELETED").await?;
        }
        Ok(())
    }

    /// Finishes all jobs, and checks that the worker gets no other.
    pub async fn drain(&mut self) -> Result<()> {
        self.work(usize::MAX).await?;
        if self.forbidden.is_some() {
            sleep(1_000 / self.per_second).await;
            self.worker.expect("reserve-with-timeout 0", "TIMED_OUT").await?;
            observer::count("forbidden job withheld");
        }
        Ok(())
    }

    fn check_rate(&self) -> Result<()> {
        let (end, rate) = (now().0, self.per_second);
        for (start, count) in self.asked.iter().rev().zip(1..) {
            let nanos = end - start;
            let allowed = BURST + rate * nanos / SECOND_NANOS;
            ensure!(count <= allowed, "{count} deliveries in {nanos} ns at {rate}/s");
            if count == allowed && count > BURST {
                observer::count("rate limit reached");
            }
        }
        Ok(())
    }

    fn check_turn(&mut self, id: u64) -> Result<()> {
        ensure!(Some(id) != self.forbidden, "the worker got job {id} without a permission");
        let tube = self.tubes.iter_mut().find(|it| it.jobs.first().is_some_and(|job| job.1 == id));
        tube.with_context(|| format!("job {id} is not the first of its tube"))?.jobs.pop_first();
        let [(left_a, weight_a), (left_b, weight_b)] =
            self.tubes.each_ref().map(|tube| (tube.jobs.len() as u64, tube.weight));
        ensure!(
            (left_a * weight_b).abs_diff(left_b * weight_a) <= weight_a * weight_b,
            "a tube is over a round ahead: {left_a}:{left_b} jobs are left at weights {weight_a}:{weight_b}"
        );
        Ok(())
    }
}

pub(super) async fn round(cluster: &Cluster, round: u32) -> Result<()> {
    let mut pool = Pool::open(cluster, round).await?;
    for weights in [[1, pick(&[1, 3])], [2, 1]] {
        pool.fill(cluster, weights, pick(&[10, 25])).await?;
        pool.drain().await?;
    }
    Ok(())
}

/// Puts are coalesced with a ready job but not with a reserved one, and dead letters are never merged.
pub async fn coalesce(
    cluster: &Cluster,
    round: u32,
    meanwhile: impl AsyncFn() -> Result<()>,
) -> Result<()> {
    let (tube, failed) = (format!("ops.once.{round}"), format!("ops.once.{round}.failed"));
    for tube in [&tube, &failed] {
        cluster.set_rules(tube, &["coalesce=true"]).await?;
    }
    let mut client = cluster.client(AGENT).await?;
    client.expect(&format!("use {tube}"), "USING").await?;
    let running = client.put("0 0 600", "first").await?;
    client.expect(&format!("reserve-job {running}"), "RESERVED").await?;
    let later = client.put("0 3000 600", "later").await?;
    meanwhile().await?;
    ensure!(client.put("0 3000 600", "again").await? == later, "job {later} was due in time");
    let ready = client.put("0 0 600", "change").await?;
    ensure!(running < later && later < ready, "a put was lost: {running}, {later}, {ready}");
    meanwhile().await?;
    ensure!(client.put("0 0 600", "again").await? == ready, "job {ready} was ready");
    client.expect(&format!("release {running} 0 0"), "RELEASED").await?;
    cluster.set_rules(&tube, &["expire=1s", &format!("dead_letter={failed}")]).await?;
    let deadline = now().after(PATIENCE);
    while now() < deadline {
        sleep(300).await;
        if ready_in(&mut client, &tube).await? == 0 {
            let count = ready_in(&mut client, &failed).await?;
            ensure!(count == 2, "{count} of 2 jobs have reached the dead-letter tube");
            return Ok(());
        }
    }
    bail!("the jobs of {tube} never expired")
}

async fn ready_in(client: &mut Client, tube: &str) -> Result<usize> {
    let ready = client.stats(&format!("stats-tube {tube}"), &["current-jobs-ready"]).await?;
    Ok(ready.with_context(|| format!("{tube} does not exist"))?.parse()?)
}
