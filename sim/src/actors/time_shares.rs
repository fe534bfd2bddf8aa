//! A pool with fewer workers than busy tubes, whose jobs take very different times.

use std::cell::RefCell;
use std::collections::BTreeMap;

use anyhow::{Context, Result, ensure};
use futures_util::future::try_join_all;

use super::slow_jobs::{DEPOSIT, put, watcher};
use crate::client::id_in;
use crate::cluster::{Cluster, until};
use crate::world::{millis, observer, sleep};

/// The weight of each tube, and the time of each of its jobs in milliseconds.
const TUBES: [(u64, u64); 5] = [(1, 100), (1, 1_000), (1, 2_000), (2, 500), (3, 1_500)];
const LONGEST_JOB: u64 = 2_000;

/// The time for which shares are compared. A pool that ignores times or weights is then far beyond the tolerance.
const SPAN: u64 = 90_000;

/// The tube of each job that is ready.
type Ready = RefCell<BTreeMap<u64, usize>>;

/// Tubes that always have a job must get the same time of the workers for their weights, whatever `meanwhile` does.
pub async fn share_time(
    cluster: &Cluster,
    workers: usize,
    meanwhile: impl AsyncFn() -> Result<()>,
) -> Result<()> {
    let (pool, ready) = (format!("ops.timed.{}", millis()), Ready::default());
    let name = |tube: usize| format!("{pool}.{tube}");
    cluster.set_rules(&format!("{pool}.*"), &[&format!("pool={pool}")]).await?;
    let mut producer = watcher(cluster, &pool).await?;
    for (tube, (weight, _)) in TUBES.into_iter().enumerate() {
        // The tube inherits its pool.
        cluster.set_rules(&name(tube), &[&format!("weight={weight}")]).await?;
        for _ in 0..=workers {
            let id = put(&mut producer, &name(tube), 600).await?;
            ready.borrow_mut().insert(id, tube);
        }
    }
    let (end, had) = (millis() + SPAN, RefCell::new([0; TUBES.len()]));
    let work = async |_| {
        let mut worker = watcher(cluster, &pool).await?;
        while millis() < end {
            let id = id_in(&worker.ask("reserve").await?, "RESERVED")?;
            let tube = take(&ready, id).await?;
            let (began, (_, lasts)) = (millis(), TUBES[tube]);
            let next = put(&mut worker, &name(tube), 600).await?;
            ready.borrow_mut().insert(next, tube);
            sleep((began + lasts).saturating_sub(millis())).await;
            worker.expect(&format!("delete {id}"), "DELETED").await?;
            had.borrow_mut()[tube] += millis() - began;
        }
        anyhow::Ok(())
    };
    tokio::try_join!(biased; try_join_all((0..workers).map(work)), meanwhile())?;
    let shares: Vec<u64> = had.take().iter().zip(TUBES).map(|(had, it)| had / it.0).collect();
    let tolerance = workers as u64 * DEPOSIT + 2 * LONGEST_JOB;
    ensure!(
        shares.iter().all(|one| shares.iter().all(|other| one.abs_diff(*other) <= tolerance)),
        "for their weights, tubes had {shares:?} ms of {workers} workers, which differ by over {tolerance}"
    );
    tracing::info!("for their weights, tubes had {shares:?} ms");
    observer::count("time shared evenly");
    Ok(())
}

/// The tube of a job that was reserved. The reply to its put may still be on its way to another worker.
async fn take(ready: &Ready, id: u64) -> Result<usize> {
    let tube = until("the reply to a put", async || ready.borrow_mut().remove(&id)).await;
    tube.with_context(|| format!("job {id} is unknown, or was delivered twice"))
}
