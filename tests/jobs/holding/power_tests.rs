//! An agent's host and the leader lose power together, so no member sees the agent's connection fall silent.

use std::ops::Range;
use std::thread;
use std::time::Duration;

use rustix::process::Signal;

use crate::support::{
    Agent, Cluster, ClusterOptions, PATIENCE, alone, cluster_options, left_out, now, tube_command,
    wait_until,
};

#[test]
#[ignore = "release: long"]
fn the_sessions_of_an_agent_that_dies_with_the_leader_end_like_those_of_any_silent_agent() {
    // An overloaded leader extends the leases of its sessions.
    let _alone = alone();
    // A session lasts for 5 s of its member's silence, and then for its lease.
    thread::scope(|scope| {
        scope.spawn(|| play(None, 25, 25..36));
        scope.spawn(|| play(None, 2, 10..25));
        scope.spawn(|| play(Some("--lease=3"), 600, 3..15));
    });
}

/// The job must return within `seconds` of its reservation, although its tube has `overrun`.
fn play(flag: Option<&str>, ttr: u64, seconds: Range<u64>) {
    let mut cluster =
        match Cluster::start_with(ClusterOptions { has_cables: true, ..cluster_options() }) {
            Ok(cluster) => cluster,
            Err(why) => return left_out(&format!("a leader that loses power: {why}")),
        };
    let leader = cluster.leader();
    let mut set = tube_command(&cluster.data(leader), &["set", "*", "overrun=10m"]);
    beanpole_testbed::run(&mut set).expect("the rule is valid");
    let scratch = tempfile::tempdir().expect("a temporary directory can be made");
    let (flags, log) = (Vec::from_iter(flag.map(str::to_owned)), scratch.path().join("log"));
    let agent = Agent::with_flags(cluster.program(), &[cluster.address(leader)], &flags, &log);
    let agent = agent.expect("it starts");
    let (mut worker, mut producer) = (agent.client(), agent.client());
    producer.expect(&format!("put 0 0 {ttr} 1\r\nx"), "INSERTED 1");
    let began = now();
    worker.expect_prefix("reserve", "RESERVED 1 ");

    agent.signal(Signal::STOP);
    cluster.isolate(leader);
    cluster.kill(leader);

    let mut other = cluster.client((leader + 1) % 3);
    other.send(b"reserve\r\n").expect("it is connected");
    let reply = other.reply(Duration::from_secs(seconds.end));
    let returned = (now() - began).as_secs();
    println!("{flag:?}, a TTR of {ttr} s: the job returns at {returned} s");
    assert!(reply.is_some_and(|it| it.starts_with(b"RESERVED 1 ")), "{flag:?}, {ttr}");
    assert!(seconds.contains(&returned), "{flag:?}, {ttr}: {returned} s");
    wait_until("only this session is left", PATIENCE, || {
        other.ask("stats-tube default").expect("a reply").contains("current-using: 1\n")
    });
}
