//! Workers behind an agent that do not finish a job within its TTR.

use std::thread::sleep;
use std::time::Duration;

use rustix::process::Signal;
use serde_json::Value;

use super::{set, tube};
use crate::support::{
    Agent, Client, PATIENCE, agent_before, cluster_of, now, wait_for_log, wait_until,
};

/// A worker that holds job 1, whose TTR is 1 s.
fn holder(agent: &Agent) -> Client {
    let mut worker = agent.client();
    worker.expect("put 0 0 1 1\r\nx", "INSERTED 1");
    worker.expect_prefix("reserve", "RESERVED 1 ");
    worker
}

#[test]
fn a_worker_that_hangs_loses_its_job_at_the_limit() {
    let cluster = cluster_of(1);
    set(&cluster, "default", &["overrun=2s", "max_failures=1", "dead_letter=failed"]);
    let (agent, mut other) = (agent_before(&cluster), cluster.client(0));
    let (began, mut worker) = (now(), holder(&agent));
    other.expect("watch failed", "WATCHING 2");
    other.expect_prefix("reserve", "RESERVED 1 ");
    assert!(now() - began >= Duration::from_secs(3));
    worker.expect("delete 1", "NOT_FOUND");
}

/// Yii neither deletes nor releases a job that has failed, and asks for the next one.
#[test]
fn a_retry_by_letting_the_ttr_end_is_not_delayed() {
    for reserve in ["reserve-with-timeout 0", "reserve-with-timeout 3"] {
        let cluster = cluster_of(1);
        set(&cluster, "default", &["overrun=1h"]);
        let agent = agent_before(&cluster);
        let mut worker = holder(&agent);
        let ttr_end = now() + Duration::from_millis(1100);
        wait_until("the job is retried", PATIENCE, || {
            let is_due = now() > ttr_end;
            let reply = worker.ask(reserve).unwrap();
            let is_retried = reply.starts_with("RESERVED 1 ");
            assert!(is_retried || !is_due, "{reserve} got {reply} after the TTR");
            is_retried
        });
        assert!(worker.ask("stats-job 1").unwrap().contains("timeouts: 1\n"));
    }
}

#[test]
fn a_drain_does_not_wait_for_an_overdue_job_that_was_given_up() {
    let cluster = cluster_of(1);
    set(&cluster, "default", &["overrun=1h"]);
    let agent = agent_before(&cluster);
    let mut worker = holder(&agent);
    agent.signal(Signal::TERM);
    wait_for_log(|| agent.log(), "waiting for a worker");
    // The drain's own limit is 60 s.
    wait_until("the agent exits", Duration::from_secs(30), || worker.ask("reserve").is_err());
    cluster.client(0).expect_prefix("reserve", "RESERVED 1 ");
}

#[test]
fn a_job_that_is_finished_late_has_its_run_time() {
    for rule in ["backoff=1m", "overrun=1h"] {
        let cluster = cluster_of(1);
        set(&cluster, "default", &[rule]);
        let agent = agent_before(&cluster);
        let (began, mut worker) = (now(), holder(&agent));
        sleep(Duration::from_millis(1600));
        worker.expect("delete 1", "DELETED");
        let page: Value = serde_json::from_str(&tube(&cluster, &["finished", "--json"])).unwrap();
        let ran = Duration::from_millis(page["jobs"][0]["ran_ms"].as_u64().unwrap_or(0));
        assert!((Duration::from_millis(1500)..now() - began).contains(&ran), "{rule}: {page}");
    }
}
