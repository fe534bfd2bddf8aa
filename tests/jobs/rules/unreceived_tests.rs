//! A job counts as attempted or failed only if a worker can have received it.

use std::thread;
use std::time::Duration;

use rustix::process::Signal;

use super::set;
use crate::support::{Client, Cluster, PATIENCE, agent_before, cluster_of};

/// The waiting workers of a pool.
const WAITERS: usize = 7;

/// Long enough for an agent to take a `reserve` for blocked, and for a reply to reach its socket.
const MOMENT: Duration = Duration::from_millis(100);

/// A body that takes a library several reads.
const LARGE: &[u8] = &[b'x'; 30_000];

/// The values of `keys` in the reply to a `stats` command; empty if member 0 does not answer.
fn stats(cluster: &Cluster, command: &str, keys: &[&str]) -> String {
    let text = cluster.try_client(0).and_then(|mut it| it.ask(command)).unwrap_or_default();
    let value = |key: &&str| text.lines().find_map(|it| it.strip_prefix(key)?.strip_prefix(": "));
    keys.iter().filter_map(value).collect::<Vec<_>>().join(" ")
}

fn wait_for_stat(cluster: &mut Cluster, key: &str, value: usize) {
    cluster.wait_for(key, PATIENCE, |it| stats(it, "stats", &[key]) == value.to_string());
}

/// State, attempts and failures of job 1, once no worker is left.
fn outcome(cluster: &mut Cluster) -> String {
    wait_for_stat(cluster, "current-workers", 0);
    stats(cluster, "stats-job 1", &["state", "reserves", "timeouts"])
}

fn wait(cluster: &mut Cluster, mut workers: Vec<Client>) -> Vec<Client> {
    workers.iter_mut().for_each(|it| it.send(b"reserve\r\n").expect("it reads"));
    wait_for_stat(cluster, "current-waiting", workers.len());
    assert!(workers[0].is_silent_for(MOMENT));
    workers
}

/// One worker holds job 1, and the others wait.
fn pool(cluster: &mut Cluster, mut workers: Vec<Client>, body: &[u8]) -> (Client, Vec<Client>) {
    set(cluster, "default", &["max_failures=3"]);
    let mut holder = workers.pop().expect("there are several");
    assert_eq!(holder.put("0 0 600", body).expect("a reply"), "INSERTED 1");
    holder.expect_prefix("reserve", "RESERVED 1 ");
    (holder, wait(cluster, workers))
}

#[test]
fn a_pool_that_stops_at_once_fails_only_the_job_that_it_held() {
    let mut cluster = cluster_of(1);
    let workers = (0..=WAITERS).map(|_| cluster.client(0)).collect();
    let (holder, waiters) = pool(&mut cluster, workers, b"x");
    // The server then finds all sockets closed, and the holder's first.
    cluster.freeze(0);
    drop(holder);
    drop(waiters);
    cluster.thaw(0);
    assert_eq!(outcome(&mut cluster), "ready 1 1");
}

#[test]
fn waiters_that_die_without_reading_a_job_do_not_fail_it() {
    for via_agent in [false, true] {
        let mut cluster = cluster_of(1);
        let agent = via_agent.then(|| agent_before(&cluster));
        let connect = || agent.as_ref().map_or_else(|| cluster.client(0), |it| it.client());
        let workers = vec![connect(), connect()];
        let (holder, waiters) = pool(&mut cluster, workers, LARGE);
        drop(holder);
        let job = |it: &mut Cluster| stats(it, "stats-job 1", &["reserves"]) == "2";
        cluster.wait_for("the handover", PATIENCE, job);
        // A disconnect that crosses the reply counts as a failure.
        thread::sleep(MOMENT);
        drop(waiters);
        assert_eq!(outcome(&mut cluster), "ready 1 1", "via an agent: {via_agent}");
    }
}

#[test]
fn a_job_that_kills_each_waiter_is_buried() {
    for via_agent in [false, true] {
        let mut cluster = cluster_of(1);
        let agent = via_agent.then(|| agent_before(&cluster));
        let connect = || agent.as_ref().map_or_else(|| cluster.client(0), |it| it.client());
        let workers = vec![connect(), connect(), connect()];
        let (holder, waiters) = pool(&mut cluster, workers, b"x");
        drop(holder);
        thread::scope(|scope| {
            for mut waiter in waiters {
                scope.spawn(move || {
                    assert_eq!(waiter.reply_line().expect("a job"), "RESERVED 1 1\r\nx")
                });
            }
        });
        assert_eq!(outcome(&mut cluster), "buried 3 3", "via an agent: {via_agent}");
    }
}

#[test]
fn a_large_job_that_no_worker_reads_to_its_end_fails() {
    for via_agent in [false, true] {
        let mut cluster = cluster_of(1);
        set(&cluster, "default", &["max_failures=1"]);
        let agent = via_agent.then(|| agent_before(&cluster));
        let worker = agent.as_ref().map_or_else(|| cluster.client(0), |it| it.client());
        let mut worker = wait(&mut cluster, vec![worker]).remove(0);
        assert_eq!(cluster.client(0).put("0 0 600", LARGE).expect("a reply"), "INSERTED 1");
        assert!(worker.receive_at_least(1, PATIENCE));
        worker.reset().unwrap();
        assert_eq!(outcome(&mut cluster), "buried 1 1", "via an agent: {via_agent}");
    }
}

#[test]
fn a_poll_that_is_given_up_during_an_outage_is_no_attempt() {
    let mut cluster = cluster_of(2);
    let mut worker = cluster.client(0);
    assert_eq!(worker.put("0 0 600", b"x").expect("a reply"), "INSERTED 1");
    cluster.freeze(1);
    worker.send(b"reserve-with-timeout 0\r\n").unwrap();
    assert!(worker.is_silent_for(MOMENT * 10));
    drop(worker);
    thread::sleep(MOMENT);
    cluster.thaw(1);
    wait_for_stat(&mut cluster, "cmd-reserve-with-timeout", 1);
    assert_eq!(outcome(&mut cluster), "ready 0 0");
}

#[test]
fn workers_that_give_up_during_an_outage_do_not_fail_a_job() {
    let mut cluster = cluster_of(1);
    set(&cluster, "default", &["max_failures=3"]);
    let agents: Vec<_> = (0..4).map(|_| agent_before(&cluster)).collect();
    let workers = wait(&mut cluster, agents.iter().map(|it| it.client()).collect());
    // Agents then resume their sessions after the job has become ready.
    agents.iter().for_each(|agent| agent.signal(Signal::STOP));
    cluster.kill(0);
    drop(workers);
    cluster.restart(0);
    assert_eq!(cluster.client(0).put("0 0 600", b"x").expect("a reply"), "INSERTED 1");
    agents.iter().for_each(|agent| agent.signal(Signal::CONT));
    // The only watcher left is the connection that asks.
    let has_ended =
        |it: &mut Cluster| stats(it, "stats-tube default", &["current-watching"]) == "1";
    cluster.wait_for("the end of the sessions", PATIENCE, has_ended);
    assert_eq!(outcome(&mut cluster), "ready 0 0");
}

#[test]
fn a_job_that_comes_due_during_a_restart_is_not_handed_to_a_lost_waiter() {
    let mut cluster = cluster_of(1);
    let workers = vec![cluster.client(0)];
    let _workers = wait(&mut cluster, workers);
    assert_eq!(cluster.client(0).put("0 2 600", b"x").expect("a reply"), "INSERTED 1");
    cluster.kill(0);
    thread::sleep(Duration::from_secs(2));
    cluster.restart(0);
    assert_eq!(outcome(&mut cluster), "ready 0 0");
}
