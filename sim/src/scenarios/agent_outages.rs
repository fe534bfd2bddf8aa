//! An agent drains, or fails fast, under load and at random moments.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anyhow::{Result, bail, ensure};
use tokio::sync::oneshot;
use tokio::try_join;

use super::clients::{holder, three};
use crate::actors::try_put;
use crate::client::id_in;
use crate::cluster::{AGENT, AgentFlags, Cluster, until};
use crate::world::{millis, network, pick, shuffle, sleep, within};

/// `--fail-after`, and the longest time that members take to stop serving, milliseconds.
const FAIL_AFTER: u64 = 3_000;
const DETECTION_MAX: u64 = 3_000;

const TUBES: [&str; 3] = ["default", "a", "b"];

/// Every started job is finished, none starts long after the signal, and every put is answered or has no effect.
pub(super) async fn a_drain_starts_no_job_twice() -> Result<()> {
    let cluster = three().await?;
    let (signal, signalled) = oneshot::channel();
    let drain = async { signalled.await.unwrap_or_default() };
    cluster.start_agent_with(AGENT, AgentFlags::DEFAULT, drain).await?;
    let (jobs, signalled_at) = (RefCell::new(BTreeSet::new()), Cell::new(u64::MAX));
    let (inserted, pace) = (Cell::new(0), pick(&[100, 2_000]));
    let produce = async {
        let mut client = cluster.client(AGENT).await?;
        while client.put("0 0 600", "x").await.is_ok() {
            inserted.set(inserted.get() + 1);
            sleep(within(0..pace)).await;
        }
        Ok(())
    };
    let work = async |reserve: &str| {
        let mut client = cluster.client(AGENT).await?;
        loop {
            let asked_at = millis();
            let Ok(reply) = client.ask(reserve).await else { return Ok(()) };
            if reply == "TIMED_OUT" && reserve != "reserve" {
                sleep(50).await;
                continue;
            }
            let job = id_in(&reply, "RESERVED")?;
            ensure!(asked_at <= signalled_at.get(), "job {job} was handed out during the drain");
            ensure!(jobs.borrow_mut().insert(job), "job {job} has started twice");
            sleep(within(0..6_000)).await;
            client.expect(&format!("delete {job}"), "DELETED").await?;
        }
    };
    let stop = async {
        sleep(within(1_000..5_000)).await;
        let (leader, kill_at) = (cluster.leader().await?, within(0..3));
        (kill_at == 0).then(|| cluster.kill(leader));
        sleep(within(0..300)).await;
        signalled_at.set(millis());
        ensure!(signal.send(()).is_ok());
        sleep(within(0..3_000)).await;
        (kill_at == 1).then(|| cluster.kill(leader));
        until("the agent exits", async || (!cluster.is_running(AGENT)).then_some(())).await?;
        ensure!(millis() - signalled_at.get() < 12_000, "the drain has outlasted its jobs");
        Ok(())
    };
    try_join!(
        produce,
        work("reserve"),
        work("reserve-with-timeout 0"),
        work("reserve-with-timeout 2"),
        stop
    )?;
    sleep(2_000).await;
    let left = jobs_by_body(&cluster).await?.remove("x").unwrap_or_default().len();
    let (done, inserted) = (jobs.borrow().len(), inserted.get());
    ensure!(
        done + left == inserted,
        "{inserted} jobs were put, {done} are done and {left} are left"
    );
    Ok(())
}

/// Such a worker runs its job in another thread, so its reserves do not mean that it has left the job.
pub(super) async fn a_drain_waits_for_a_long_job_of_a_worker_that_polls() -> Result<()> {
    let cluster = three().await?;
    let (signal, signalled) = oneshot::channel();
    let drain = async { signalled.await.unwrap_or_default() };
    cluster.start_agent_with(AGENT, AgentFlags::DEFAULT, drain).await?;
    let (mut worker, job) = holder(&cluster, AGENT, "a", 600).await?;
    ensure!(signal.send(()).is_ok());
    let end = millis() + 90_000;
    while millis() < end {
        worker.expect("reserve-with-timeout 1", "TIMED_OUT").await?;
        sleep(within(0..500)).await;
    }
    worker.expect(&format!("touch {job}"), "TOUCHED").await?;
    worker.expect(&format!("delete {job}"), "DELETED").await?;
    until("the agent exits", async || (!cluster.is_running(AGENT)).then_some(())).await
}

/// The tube and the first word of the reply of each put, by its body.
type Puts = RefCell<BTreeMap<String, (&'static str, String)>>;

/// Also: puts are answered promptly, connections stay open, and each job is in its connection's tube.
pub(super) async fn a_refused_put_never_appears() -> Result<()> {
    let cluster = three().await?;
    let fail_after = Some(Duration::from_millis(FAIL_AFTER));
    let flags = AgentFlags { fail_after, ..AgentFlags::DEFAULT };
    cluster.start_agent_with(AGENT, flags, std::future::pending()).await?;
    let (puts, is_over) = (Puts::default(), Cell::new(false));
    let produce = async |name: &str, uses_in: u64, reconnects_in: u64| {
        let (mut client, mut tube) = (cluster.client(AGENT).await?, "default");
        for number in 0.. {
            let (is_last, began) = (is_over.get(), millis());
            if within(0..reconnects_in) == 0 {
                (client, tube) = (cluster.client(AGENT).await?, "default");
            }
            if number == 0 || within(0..uses_in) == 0 {
                tube = pick(&TUBES);
                client.expect(&format!("use {tube}"), "USING").await?;
            }
            let body = format!("{name}-{number}");
            let reply = try_put(&mut client, &body).await?;
            ensure!(
                millis() - began < FAIL_AFTER + DETECTION_MAX,
                "{body} has waited too long for {reply}"
            );
            ensure!(!is_last || reply == "INSERTED", "{body} got {reply} after the outage");
            sleep(within(0..if reply == "INSERTED" { 60 } else { 600 })).await;
            puts.borrow_mut().insert(body, (tube, reply));
            if is_last {
                break;
            }
        }
        Ok(())
    };
    let outages = async {
        for _ in 0..2 {
            sleep(within(0..1_500)).await;
            outage(&cluster).await?;
        }
        is_over.set(true);
        Ok(())
    };
    try_join!(
        produce("lasting", u64::MAX, u64::MAX),
        produce("changing", 2, u64::MAX),
        produce("web", 1, 1),
        outages
    )?;
    let mut jobs = jobs_by_body(&cluster).await?;
    ensure!(puts.borrow().values().any(|(_, reply)| reply == "DRAINING"), "no put was refused");
    for (body, (tube, reply)) in puts.take() {
        match (reply.as_str(), &jobs.remove(&body).unwrap_or_default()[..]) {
            ("DRAINING" | "INTERNAL_ERROR", []) => {}
            ("INSERTED" | "INTERNAL_ERROR", [found]) if *found == tube => {}
            (_, found) => {
                bail!("{body} for the tube {tube} got {reply}, and has jobs in {found:?}")
            }
        }
    }
    Ok(())
}

/// Takes away two or all members, or the agent's way to them, which makes its sessions lapse.
async fn outage(cluster: &Cluster) -> Result<()> {
    let mut victims = cluster.members();
    shuffle(&mut victims);
    victims.truncate(pick(&[2, 3]));
    let (kind, length) = (within(0..3), pick(&[8_000, 15_000, 75_000]));
    match kind {
        0 => victims.iter().for_each(|it| cluster.kill(*it)),
        1 => victims.iter().for_each(|it| cluster.set_frozen(*it, true)),
        _ => cut_off_agent(cluster),
    }
    sleep(length).await;
    match kind {
        0 => victims.iter().for_each(|it| cluster.spawn(*it)),
        1 => victims.iter().for_each(|it| cluster.set_frozen(*it, false)),
        _ => network::heal(),
    }
    cluster.until_all_serve().await?;
    sleep(5_000).await;
    Ok(())
}

fn cut_off_agent(cluster: &Cluster) {
    let is_meant =
        |from: usize, to: usize| from.max(to) == AGENT && from.min(to) < cluster.setup.members;
    network::change(is_meant, |way| way.is_cut = true);
}

/// `--lease` alone closes nothing, because it does not run while the whole cluster is down. A producer notices nothing.
pub(super) async fn a_worker_with_a_lease_is_disconnected_after_a_minute_without_a_member()
-> Result<()> {
    let cluster = three().await?;
    let flags = AgentFlags { lease: Some(10), ..AgentFlags::PATIENT };
    cluster.start_agent_with(AGENT, flags, std::future::pending()).await?;
    let (mut worker, mut producer) = (cluster.client(AGENT).await?, cluster.client(AGENT).await?);
    producer.expect("use a", "USING").await?;
    producer.put("0 0 600", "x").await?;
    worker.expect("watch a", "WATCHING").await?;
    worker.expect("reserve", "RESERVED").await?;
    cut_off_agent(&cluster);
    sleep(59_000).await;
    worker.expect_silence(1_000).await?;
    worker.expect_end(10_000).await?;
    network::heal();
    sleep(5_000).await;
    producer.put("0 0 600", "x").await?;
    let jobs = jobs_by_body(&cluster).await?;
    ensure!(jobs.get("x").is_some_and(|it| *it == ["a", "a"]), "the ready jobs are {jobs:?}");
    Ok(())
}

/// Reserves all ready jobs, and returns their tubes.
async fn jobs_by_body(cluster: &Cluster) -> Result<BTreeMap<String, Vec<&'static str>>> {
    let (mut client, mut jobs) =
        (cluster.client(cluster.leader().await?).await?, BTreeMap::<_, Vec<_>>::new());
    for tube in TUBES {
        client.expect(&format!("watch {tube}"), "WATCHING").await?;
        loop {
            client.send("reserve-with-timeout 1").await?;
            match client.reply_with_body().await? {
                (line, _) if line == "TIMED_OUT" => break,
                (_, body) => jobs.entry(String::from_utf8(body)?).or_default().push(tube),
            }
        }
    }
    Ok(jobs)
}
