//! An idle cluster and its agent seldom wake up.

use std::fs;
use std::thread;
use std::time::Duration;

use crate::support::{agent_before, alone, cluster_of, now};

/// A member needs ten heartbeats or their answers, and some housekeeping. One that ticked every 20 ms would exceed this.
const MEMBER_WAKEUPS_MAX: f64 = 65.0;

/// Four pings a second on the worker's trunk, a few on the others, and some housekeeping.
const AGENT_WAKEUPS_MAX: f64 = 30.0;

/// How often the main thread has gone to sleep.
fn sleeps(pid: u32) -> f64 {
    let status = fs::read_to_string(format!("/proc/{pid}/status")).expect("it runs");
    let count = status.lines().find_map(|line| line.strip_prefix("voluntary_ctxt_switches:"));
    count.expect("Linux counts them").trim().parse().expect("a number")
}

#[test]
#[ignore = "release: long"]
fn members_and_agents_rest_also_after_a_failover() {
    let _alone = alone();
    let mut cluster = cluster_of(3);
    let agent = agent_before(&cluster);
    let mut worker = agent.client();
    worker.send(b"reserve\r\n").expect("it reads");
    for when in ["after the start", "after a failover"] {
        thread::sleep(Duration::from_secs(3));
        let pids = [cluster.pid(0), cluster.pid(1), cluster.pid(2), agent.pid()];
        let (before, began) = (pids.map(sleeps), now());
        thread::sleep(Duration::from_secs(4));
        let seconds = (now() - began).as_secs_f64();
        let rates = [0, 1, 2, 3].map(|at| (sleeps(pids[at]) - before[at]) / seconds);
        eprintln!("wakeups per second of the members and the agent {when}: {rates:.0?}");
        assert!(rates[..3].iter().all(|rate| *rate < MEMBER_WAKEUPS_MAX), "{when}: {rates:?}");
        assert!(rates[3] < AGENT_WAKEUPS_MAX, "{when}: {rates:?}");
        let leader = cluster.leader();
        cluster.kill(leader);
        cluster.restart(leader);
        cluster.wait_in_step();
    }
}
