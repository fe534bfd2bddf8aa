//! The agent answers commands itself: what that saves, and what must not go wrong.

use std::rc::Rc;

use anyhow::{Context, Result, ensure};
use beanpole_protocol::admin::{LimitsRequest, Request};

use super::clients::{lead, put, roles, three};
use crate::actors::{TokensFile, Worker, web_request};
use crate::cluster::{AGENT, Cluster, Setup};
use crate::world::{millis, network, pick, sleep, within};

/// The time of a round trip on every link, milliseconds.
const ROUND_TRIP: u64 = 20;

/// The first run may move the session, and any poll may have to wait for a heartbeat that is in flight.
const RUNS: usize = 21;

/// Checks that the median run waits for `expected` round trips in a row, and not one more.
async fn count(habit: &str, expected: u64, mut run: impl AsyncFnMut() -> Result<()>) -> Result<()> {
    let mut times = Vec::new();
    for _ in 0..RUNS {
        let began = millis();
        run().await?;
        times.push(millis() - began);
    }
    times.sort_unstable();
    ensure!(
        times[RUNS / 2] / ROUND_TRIP == expected,
        "{habit} took {times:?} ms, not {expected} round trips"
    );
    Ok(())
}

/// The connections stay open, so they must follow each new leader. The client has permissions for some tubes only.
pub(super) async fn each_habit_takes_the_fewest_round_trips_whichever_member_leads() -> Result<()> {
    let file = TokensFile::new()?;
    let latency_millis = (ROUND_TRIP / 2, ROUND_TRIP / 2);
    let setup = Setup {
        tokens_file: Some(file.path()),
        latency_millis,
        fsync_millis: 0..1,
        ..Setup::of(3)
    };
    let cluster = Cluster::start(setup, 3).await?;
    cluster.start_agent(AGENT, None).await?;
    let queues = ["ops.high", "ops.mid", "ops.low"].map(str::to_owned);
    let own = ["ops.symfony".to_owned()];
    let mut producer = cluster.client(AGENT).await?;
    producer.expect("use ops.symfony", "USING").await?;
    let mut laravel = Worker::new(cluster.client(AGENT).await?);
    let mut symfony = Worker::new(cluster.client(AGENT).await?);
    for leader in cluster.members() {
        lead(&cluster, leader).await?;
        sleep(1_500).await;
        count("a put", 2, async || producer.put("0 0 600", "x").await.map(drop)).await?;
        let request = async || web_request(&cluster, AGENT, "ops.low").await.map(drop);
        count("a web request", 2, request).await?;
        for (habit, expected, has_job) in [("a Laravel job", 8, true), ("an idle round", 6, false)]
        {
            let round = async || {
                ensure!(laravel.round(&queues).await?.is_some() == has_job);
                Ok(())
            };
            count(habit, expected, round).await?;
        }
        let job = async || symfony.round(&own).await?.map(drop).context("a job is missing");
        count("a Symfony job", 4, job).await?;
    }
    Ok(())
}

async fn with_agent() -> Result<Rc<Cluster>> {
    let cluster = three().await?;
    cluster.start_agent(AGENT, None).await?;
    sleep(1_000).await;
    Ok(cluster)
}

/// The first copy of the request reaches its member only after the repeated one is done, and its session closed.
pub(super) async fn a_delayed_web_request_is_not_applied_again() -> Result<()> {
    let cluster = with_agent().await?;
    let leader = cluster.leader().await?;
    let (late, is_frozen) = (within(1_500..3_000), pick(&[false, true]));
    let is_meant = |from, to| (from, to) == (AGENT, leader);
    match is_frozen {
        true => cluster.set_frozen(leader, true),
        false => network::change(is_meant, |way| way.millis = (late, late)),
    }
    cluster.client(AGENT).await?.put("0 0 600", "x").await?;
    sleep(200).await;
    cluster.set_frozen(leader, false);
    sleep(late + 1_000).await;
    let jobs = cluster.client(AGENT).await?.stats("stats-tube default", &["total-jobs"]).await?;
    ensure!(jobs.as_deref() == Some("1"), "one put made {jobs:?} jobs");
    Ok(())
}

/// The agent has not heard of the limit when it answers.
pub(super) async fn no_job_takes_the_wrong_tube_after_a_refused_local_answer() -> Result<()> {
    let cluster = with_agent().await?;
    let leader = cluster.leader().await?;
    let limit = async |tubes| {
        let request = LimitsRequest { tubes: Some(tubes), ..LimitsRequest::default() };
        cluster.order(leader, Request::Limits(request)).await
    };
    let decoy = put(&cluster, leader, "default", "0 0 600").await?;
    put(&cluster, leader, "other", "0 0 600").await?;
    let mut client = cluster.client(AGENT).await?;
    client.expect("peek-buried", "NOT_FOUND").await?;
    network::change(|_, to| to == AGENT, |way| way.millis = (150, 150));
    limit(1).await?;
    for (command, told) in
        [("use new", "USING"), ("watch new", "WATCHING 2"), ("ignore default", "WATCHING 1")]
    {
        client.expect(command, told).await?;
    }
    for command in ["put 0 0 600 1\r\nx", "reserve-with-timeout 0"] {
        let reply = client.ask(command).await.map_err(|error| error.root_cause().to_string());
        ensure!(reply == Err("OUT_OF_MEMORY".to_owned()), "{command:?} got {reply:?}");
    }
    limit(10).await?;
    let id = client.put("0 0 600", "x").await?;
    ensure!(id == decoy + 2, "the refused put has made a job");
    client.expect("reserve-with-timeout 0", &format!("RESERVED {id} ")).await
}

/// One connection is still at a follower, and the other at the leader, which is farther from the agent.
pub(super) async fn connections_of_one_agent_see_each_other_across_members() -> Result<()> {
    let cluster = with_agent().await?;
    let [_, leader, _] = roles(&cluster).await?;
    let mut observer = cluster.client(AGENT).await?;
    observer.expect("stats-tube seen", "NOT_FOUND").await?;
    lead(&cluster, leader).await?;
    sleep(500).await;
    network::change(|from, to| (from, to) == (AGENT, leader), |way| way.millis = (100, 100));
    let (mut worker, began) = (cluster.client(AGENT).await?, millis());
    worker.expect("watch seen", "WATCHING 2").await?;
    ensure!(millis() - began < 50, "the agent has not answered itself");
    observer.expect("stats-tube seen", "OK").await
}
